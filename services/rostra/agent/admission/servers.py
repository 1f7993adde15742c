"""Finds admission ports without gossip, for a node that has no gossip key or an old one."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from itertools import chain

from rostra.agent.config import Settings
from rostra.common.model.addresses import host_port
from rostra.common.programs.look_ups import LookUp
from rostra.errors import BadRequest, Unavailable
from rostra.gossip.auto_join.finder import Finder
from rostra.gossip.joining import FOUND_JOINS, resolve


async def admission_addresses(settings: Settings) -> list[str]:
    """The admission ports of the hosts of ``-join`` and ``-retry-join``, each once. Each call resolves the names and runs the look-ups
    again, and leaves out those that fail. These entries name gossip ports, so the port is this node's own ``ports.admission``."""
    found = await _hosts_of((*settings.join.start_join, *settings.join.retry_join))
    return [host_port(host, settings.ports.admission) for host in dict.fromkeys(found)]


async def _hosts_of(entries: Sequence[str]) -> list[str]:
    return list(chain.from_iterable(await asyncio.gather(*map(_hosts, entries))))


async def _hosts(entry: str) -> list[str]:
    try:
        if isinstance(entry, LookUp):
            found = await Finder(entry, "lan").find()
            return await _hosts_of(random.sample(found, min(len(found), FOUND_JOINS)))
        return [address.host for address in await resolve(entry, 1)]
    except (BadRequest, Unavailable):
        return []
