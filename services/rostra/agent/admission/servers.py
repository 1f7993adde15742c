"""Finds admission ports without gossip, for a node that has no gossip key or an old one, and asks one after the other."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import chain
from typing import TypeVar

from rostra.agent.admission.exchange import Referred
from rostra.common.model.addresses import host_port
from rostra.common.programs.look_ups import LookUp
from rostra.config import Settings
from rostra.config.layouts.node_key import on_tcp
from rostra.errors import BadRequest, Unavailable
from rostra.gossip.auto_join.finder import Finder
from rostra.gossip.joining import FOUND_JOINS, resolve
from rostra.gossip.wire.address import Address

Result = TypeVar("Result")


class NoAnswer(Unavailable):
    """No server has answered. ``reasons`` has the error of each that was asked."""

    def __init__(self, reasons: Sequence[Unavailable]) -> None:
        super().__init__("; ".join(sorted(map(str, reasons))) or "no address of a server was found")
        self.reasons = reasons


async def first_response(addresses: Iterable[str], ask: Callable[[str], Awaitable[Result]]) -> Result:
    """Asks each address once, until a server answers or refuses permanently. Raises ``PermissionDenied`` or ``NoAnswer``.
    Only the referrals of ``addresses`` themselves are followed."""
    reasons: list[Unavailable] = []
    given = list(addresses)
    waiting = given[::-1]
    asked: set[str] = set()
    while waiting:
        if (address := waiting.pop()) in asked:
            continue
        asked.add(address)
        try:
            return await ask(address)
        except Unavailable as error:
            if isinstance(error, Referred) and error.ports and address in given:
                waiting += error.ports
            else:
                reasons.append(error)
    raise NoAnswer(reasons)


async def fastest_response(addresses: Iterable[str], ask: Callable[[str], Awaitable[Result]]) -> Result:
    """Like ``first_response``, but asks all addresses concurrently, so that silent ones delay no other."""
    attempts = [asyncio.create_task(first_response([each], ask), name="admission: search") for each in dict.fromkeys(addresses)]
    reasons: list[Unavailable] = []
    try:
        for attempt in asyncio.as_completed(attempts):
            try:
                return await attempt
            except NoAnswer as failure:
                reasons += failure.reasons
    finally:
        for task in attempts:
            task.cancel()
        await asyncio.gather(*attempts, return_exceptions=True)
    raise NoAnswer(reasons)


async def admission_addresses(settings: Settings, known: Sequence[str] = ()) -> list[str]:
    """The ``known`` admission ports, and then those of the hosts of ``-join`` and ``-retry-join``, each once. Each call resolves the names
    and runs the look-ups again, and leaves out those that fail. The entries to join name gossip ports, so this node's own
    ``ports.admission`` is taken instead. The hosts of a replica's ``-servers`` come first: it is admitted at each start, also when the
    servers that its invitation names are long gone."""
    port = settings.ports.admission
    groups = (settings.roles.servers, known, (*settings.join.start_join, *settings.join.retry_join))
    servers, first, joined = await asyncio.gather(*(_all_of(entries, port) for entries in groups))
    ports = sorted({each.port for each in first}) or [port]
    named = [host_port(each.host, number) for each in servers for number in ports]
    return list(dict.fromkeys([*named, *map(str, first), *(host_port(each.host, port) for each in joined)]))


async def own_ports(settings: Settings) -> list[str]:
    """The admission port of this server's catalog, if that has another host."""
    listeners = on_tcp(settings.roles.catalog) if settings.admission.node_key else ()
    port = settings.ports.admission
    return [host_port(each.host, port) for each in await _all_of(listeners, port)]


async def _all_of(entries: Sequence[str], port: int) -> list[Address]:
    return list(chain.from_iterable(await asyncio.gather(*(_addresses(entry, port) for entry in entries))))


async def _addresses(entry: str, port: int) -> list[Address]:
    try:
        if isinstance(entry, LookUp):
            found = await Finder(entry, "lan").find()
            return await _all_of(random.sample(found, min(len(found), FOUND_JOINS)), port)
        return await resolve(entry, port)
    except (BadRequest, Unavailable):
        return []
