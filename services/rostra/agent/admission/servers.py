"""Finds the admission ports of the servers without gossip, and tries them until one responds.

An admission port is where a server admits nodes and renews their credentials. A node that has no gossip key, or an outdated one, can find
these ports only through its settings and its invitation.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import chain

from rostra.agent.admission.exchange import Referred
from rostra.common.model.addresses import host_port
from rostra.common.programs.look_ups import LookUp
from rostra.config import Settings
from rostra.config.layouts.node_key import tcp_addresses
from rostra.errors import BadRequest, Unavailable
from rostra.gossip.auto_join.finder import Finder
from rostra.gossip.joining import MAX_AUTO_JOIN_ADDRESSES, resolve
from rostra.gossip.wire.address import Address


class NoAnswer(Unavailable):
    """No server has responded. ``reasons`` has the error of each address that was tried."""

    def __init__(self, reasons: Sequence[Unavailable]) -> None:
        super().__init__("; ".join(sorted(map(str, reasons))) or "no server address found")
        self.reasons = reasons


async def first_response[Result](addresses: Iterable[str], send_to: Callable[[str], Awaitable[Result]]) -> Result:
    """Calls ``send_to`` for one address after another, and returns the first response. Each address is tried once.

    A redirect (``Referred``) is followed only if it comes from one of ``addresses``. Raises ``PermissionDenied`` if a server refuses
    permanently, and ``NoAnswer`` if none responds.
    """
    reasons: list[Unavailable] = []
    given = list(addresses)
    remaining = given[::-1]
    tried: set[str] = set()
    while remaining:
        if (address := remaining.pop()) in tried:
            continue
        tried.add(address)
        try:
            return await send_to(address)
        except Unavailable as error:
            if isinstance(error, Referred) and error.ports and address in given:
                remaining += error.ports
            else:
                reasons.append(error)
    raise NoAnswer(reasons)


async def fastest_response[Result](addresses: Iterable[str], send_to: Callable[[str], Awaitable[Result]]) -> Result:
    """Like ``first_response``, but tries all addresses concurrently, so that unresponsive ones do not delay the others."""
    attempts = [asyncio.create_task(first_response([each], send_to), name="admission: search") for each in dict.fromkeys(addresses)]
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
    """Returns the admission ports to try, without duplicates: the ``known`` ones, then the hosts of ``-join`` and ``-retry-join``.

    Each call resolves the names and runs the discovery lookups again, and skips those that fail. Join addresses name gossip ports, so this
    node's own ``ports.admission`` is used with their hosts.

    For a replica (DNS or gateway without a node), the hosts of ``-servers`` come first. A replica is admitted at every start, even if the
    servers in its invitation are long gone.
    """
    port = settings.ports.admission
    groups = (settings.roles.servers, known, (*settings.join.start_join, *settings.join.retry_join))
    servers, first, joined = await asyncio.gather(*(_resolve_all(entries, port) for entries in groups))
    ports = sorted({each.port for each in first}) or [port]
    named = [host_port(each.host, number) for each in servers for number in ports]
    return list(dict.fromkeys([*named, *map(str, first), *(host_port(each.host, port) for each in joined)]))


async def own_catalog_ports(settings: Settings) -> list[str]:
    """Returns the admission ports of this server's own catalog, if that runs on another host."""
    listeners = tcp_addresses(settings.roles.catalog) if settings.admission.node_key else ()
    port = settings.ports.admission
    return [host_port(each.host, port) for each in await _resolve_all(listeners, port)]


async def _resolve_all(entries: Sequence[str], port: int) -> list[Address]:
    return list(chain.from_iterable(await asyncio.gather(*(_resolve(entry, port) for entry in entries))))


async def _resolve(entry: str, port: int) -> list[Address]:
    try:
        if isinstance(entry, LookUp):
            found = await Finder(entry, "lan").find()
            return await _resolve_all(random.sample(found, min(len(found), MAX_AUTO_JOIN_ADDRESSES)), port)
        return await resolve(entry, port)
    except BadRequest, Unavailable:
        return []
