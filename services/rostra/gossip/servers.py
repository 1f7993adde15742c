"""Finds the servers among the gossip members: logs them, queries whether they know a member, and joins them to the WAN pool
(docs/design/gossip-wire.md, section 16.1).

Only members with rostra's tags count as servers. A Consul server in the pool is treated like any other member.
"""

import asyncio
import contextlib
import logging
import random
from collections.abc import Sequence
from typing import Final

from rostra.common.model.addresses import host_port
from rostra.common.model.members import Member, MemberChange, MemberStatus
from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE, WAN_PORT_TAG, is_server, port_in, server_address
from rostra.errors import Resync
from rostra.gossip.feed import FeedSubscription
from rostra.gossip.network_faults import other_source
from rostra.gossip.pool import Pool
from rostra.gossip.serf.conflict import known_member
from rostra.gossip.serf.queries import QueryRequest, QueryResponded
from rostra.gossip.serf.query_responses import CONFLICT_QUERY
from rostra.gossip.wire import limits
from rostra.gossip.wire.filters import TagFilter
from rostra.version import is_too_old, too_old_message

log = logging.getLogger("rostra.gossip")

_FLOOD_INTERVAL_S: Final = 60.0
_QUERY_TIMEOUT_S: Final = 2.0


async def report_servers(pool: Pool) -> None:
    """Logs each server when it appears, for operators. Runs until cancelled."""
    known: set[str] = set()
    while True:
        watch = pool.watch()
        with watch.changes:
            try:
                for member in watch.snapshot:
                    _report(pool, member, known)
                async for change in watch.changes:
                    _report(pool, change.member, known)
            # This reader was too slow and missed changes: watch again.
            except Resync:
                continue


def _report(pool: Pool, member: Member, known: set[str]) -> None:
    datacenter = member.tags.get("dc", "")
    if member.status is not MemberStatus.ALIVE:
        known.discard(member.name)
    elif member.name not in known and is_server(member.tags, datacenter):
        known.add(member.name)
        where = {"server": member.name, "address": server_address(member), "datacenter": datacenter}
        log.info("adding %s server", pool.config.pool.upper(), extra=where)
        if is_too_old(build := member.tags.get("build", "")):
            log.warning("this server is too old", extra={"reason": too_old_message(f"server {member.name}", build)})
        if source := other_source(pool.config.bind_host, member.address):  # gRPC cannot choose the source address
            about = {**where, "from": source, "bind": pool.config.bind_host}
            log.warning("calls to this server do not come from the bind address: its firewall must admit both addresses", extra=about)


async def is_known_to_servers(pool: Pool, name: str) -> bool:
    """Whether another alive server knows a member of this name. It uses Serf's name conflict query, which returns exactly that."""
    servers = (member for member in pool.members() if member.status is MemberStatus.ALIVE and member.tags.get(ROLE_TAG) == SERVER_ROLE)
    silent = {server.name for server in servers} - {pool.name}
    if not silent or len(name.encode()) > limits.NAME_BYTES:
        return False
    only_servers = TagFilter(tag=ROLE_TAG, expression=f"^{SERVER_ROLE}$")
    async for response in pool.query(QueryRequest(CONFLICT_QUERY, name.encode(), (only_servers,), timeout_s=_QUERY_TIMEOUT_S)):
        if isinstance(response, QueryResponded) and known_member(response.payload) is not None:
            return True
        silent.discard(response.responder)
        if not silent:
            break
    return False


async def flood_join(lan: Pool, wan: Pool, datacenter: str, rng: random.Random) -> None:
    """Joins every server of the LAN pool that is missing in the WAN pool, when it appears and once a minute. So an operator needs to join
    only one server of each datacenter. Runs until cancelled."""
    while True:
        watch = lan.watch()
        with watch.changes:
            try:
                while True:
                    await _join_missing(lan, wan, datacenter)
                    await _next_server(watch.changes, datacenter, _FLOOD_INTERVAL_S * rng.uniform(0.9, 1.1))
            # This reader was too slow and missed changes: watch again.
            except Resync:
                continue


async def _next_server(changes: FeedSubscription[MemberChange], datacenter: str, at_most_s: float) -> None:
    """Waits until a server has appeared or changed, but at most ``at_most_s``."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(at_most_s):
            async for change in changes:
                if change.member.status is MemberStatus.ALIVE and is_server(change.member.tags, datacenter):
                    return


async def _join_missing(lan: Pool, wan: Pool, datacenter: str) -> None:
    addresses = missing_in_wan(lan.members(), wan.members(), datacenter)
    for result in await wan.join(addresses):
        if result.error:
            log.info("failed to join server to the WAN pool", extra={"address": result.address, "reason": result.error})


def missing_in_wan(lan: Sequence[Member], wan: Sequence[Member], datacenter: str) -> list[str]:
    """Returns the WAN addresses of the alive servers of the LAN pool that are not alive in the WAN pool."""
    in_wan = {member.name for member in wan if member.status is MemberStatus.ALIVE}
    return [
        host_port(member.address, member.tags[WAN_PORT_TAG])
        for member in lan
        if member.status is MemberStatus.ALIVE
        and is_server(member.tags, datacenter)
        and port_in(member.tags, WAN_PORT_TAG)
        and f"{member.name}.{datacenter}" not in in_wan
    ]
