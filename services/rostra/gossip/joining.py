"""Parses and resolves the addresses for joining a gossip pool, and retries a join until it succeeds."""

import asyncio
import logging
import random
import socket
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.model.addresses import without_node_name
from rostra.common.model.servers import FIRST_START_S
from rostra.common.programs.look_ups import LookUp
from rostra.errors import BadRequest, Unavailable
from rostra.gossip.auto_join.finder import Finder
from rostra.gossip.wire.address import Address

_log = logging.getLogger("rostra.gossip")

FIRST_RETRY_S: Final = 1.0
ONLY_ITSELF: Final = "the address points to this node itself"
REFUSED: Final = "Connection refused"
MAX_AUTO_JOIN_ADDRESSES: Final = 16
"""The most addresses from an auto-join lookup that are tried in one attempt. A cloud tag may match thousands of machines."""


class JoinResult(Struct, frozen=True):
    """The result for one address. ``error`` is empty if a member at this address was joined."""

    address: str
    error: str = ""


def split(text: str, default_port: int) -> tuple[str, int]:
    """Splits ``host``, ``host:port``, ``[v6]:port`` or a bare IPv6 address into host and port."""
    host, port = text.strip(), ""
    if host.startswith("["):
        host, closed, rest = host[1:].partition("]")
        if not closed or (rest and not rest.startswith(":")):
            raise BadRequest(f"invalid address {text!r}", field="address")
        port = rest[1:]
    elif host.count(":") == 1:
        host, _, port = host.partition(":")
    if not host or (port and not (port.isascii() and port.isdigit() and 0 < int(port) < 65536)):
        raise BadRequest(f"invalid address {text!r}", field="address")
    return host, int(port) if port else default_port


async def resolve(text: str, default_port: int) -> list[Address]:
    """Resolves ``[NAME/]HOST[:PORT]`` to all its addresses. Raises ``BadRequest`` if there is none."""
    host, port = split(without_node_name(text), default_port)
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise BadRequest(f"cannot resolve {host}: {getattr(error, 'strerror', None) or error}", field="address") from None
    return list(dict.fromkeys(Address.parse(str(where[4][0]), port) for where in found))


class RetryJoin(Struct, frozen=True):
    """The settings for retrying the initial join until one of ``addresses`` responds.

    The join gives up after the time that ``attempts`` attempts would take at intervals of ``interval_s``, and the pool then stops with an
    error. With 0 attempts it never gives up. An auto-join entry (``LookUp``), which gets addresses from a cloud provider or a command, is
    evaluated at each attempt.
    """

    addresses: Sequence[str] = ()
    interval_s: float = 30.0
    attempts: int = 0
    may_stay_alone: bool = False
    """This member is the only expected server, so addresses that all lead to itself do not count as a failure."""
    awaits_others: bool = False
    """The servers may start in any order, so a refused connection is expected during the first minute (``FIRST_START_S``), and causes no
    warning."""


async def join_once(
    addresses: Sequence[str], join: Callable[[Sequence[str]], Awaitable[list[JoinResult]]], pool: str, rng: random.Random
) -> str:
    """Runs the auto-join lookups, and joins all addresses. Returns an empty string if any join succeeded, and the errors otherwise."""

    async def join_found(finder: Finder) -> list[JoinResult]:
        try:
            found = await finder.find()
        except Unavailable as error:
            return [JoinResult(str(finder.look_up), str(error))]
        return await join(rng.sample(found, min(len(found), MAX_AUTO_JOIN_ADDRESSES)))

    finders = [Finder(address, pool) for address in addresses if isinstance(address, LookUp)]
    async with asyncio.TaskGroup() as tasks:  # a slow look-up does not delay the other addresses
        searches = [tasks.create_task(join_found(finder), name="gossip: auto-join") for finder in finders]
        results = await join([address for address in addresses if not isinstance(address, LookUp)])
    results += [result for search in searches for result in search.result()]
    if any(not result.error for result in results):
        return ""
    return describe_failures(results) or "no addresses to join"


def describe_failures(results: Sequence[JoinResult]) -> str:
    """Lists each error once. A member may be configured both with and without its port."""
    return "; ".join(dict.fromkeys(map(_describe_failure, results)))


def _describe_failure(result: JoinResult) -> str:
    """Returns the error with the address once. A connection error already starts with the resolved address."""
    has_address = result.error.startswith((f"{result.address}:", f"[{result.address}]:"))
    return result.error if has_address else f"{result.address}: {result.error}"


async def join_with_retries(
    retry: RetryJoin,
    join: Callable[[Sequence[str]], Awaitable[list[JoinResult]]],
    pool: str,
    rng: random.Random,
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    on_attempt: Callable[[bool], None] = lambda succeeded: None,
) -> None:
    """Retries until one address is joined, with exponential backoff up to ``interval_s``. Jitter keeps a fleet that starts at the same time
    from also retrying at the same time. The short early intervals add attempts: they do not shorten the total time before giving up."""
    attempt, waited_s, pause_s = 0, 0.0, min(FIRST_RETRY_S, retry.interval_s)
    clock = asyncio.get_running_loop().time
    quiet_until = clock() + (FIRST_START_S if retry.awaits_others else 0.0)
    while True:
        attempt += 1
        problems = await join_once(retry.addresses, join, pool, rng)
        on_attempt(not problems)
        if not problems:
            _log.info("joined", extra={"pool": pool, "attempt": attempt})
            return
        if retry.attempts and waited_s >= retry.interval_s * (retry.attempts - 1):
            raise Unavailable(f"failed to join the {pool.upper()} pool after {attempt} attempts: {problems}")
        pause = pause_s * rng.uniform(0.75, 1.25)
        is_expected = retry.may_stay_alone and all(each.endswith(ONLY_ITSELF) for each in problems.split("; "))
        level = logging.DEBUG if is_expected else logging.WARNING  # it keeps trying, because a name may get more addresses
        if clock() < quiet_until and all(each.endswith((ONLY_ITSELF, REFUSED)) for each in problems.split("; ")):
            level = logging.INFO
        _log.log(level, "join failed", extra={"pool": pool, "attempt": attempt, "retry_in_s": round(pause, 1), "error": problems})
        await sleep(pause)
        waited_s += pause_s
        pause_s = min(pause_s * 2, retry.interval_s)
