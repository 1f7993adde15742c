"""Tracks the other servers in this node's LAN gossip pool. The etcd backend uses this to detect partitions and servers of other
clusters."""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Collection
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.loop.back_off import BackOff
from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.servers import is_server, server_address
from rostra.common.role_clients.gossip import LAN, GossipStatus, MemberEvent, Members
from rostra.consensus.service.fitness import ISOLATION_PROBES
from rostra.errors import RostraError


class Gossip(Protocol):
    """The part of the gossip client that is needed here."""

    def watch_members(self) -> AsyncIterator[MemberEvent]: ...

    async def get_status(self, timeout_s: float) -> GossipStatus: ...


class PoolState(Struct, frozen=True):
    """The LAN pool, as this node sees it."""

    alive: Collection[str] = ()
    """The node IDs of the alive servers."""
    left: Collection[str] = ()
    """The node IDs of the servers that have left the pool. Such a server holds its lease until it has stopped."""
    met: Collection[str] = ()
    """The node IDs and the addresses of all servers that were in the pool, also of failed ones."""
    is_isolated: bool = False
    """Whether no member responds to this node's probes, so that it will soon consider all of them failed."""
    has_majority: bool = False
    """Whether more members are alive than failed."""
    is_joining: bool = False
    """Whether this node has addresses to join, and none of them has responded yet."""
    stays_out: bool | None = None
    """Whether this node stays out of the pool after ``rostra leave``; None until gossip has responded."""


class Pool:
    """Follows gossip while ``run`` is running. While gossip is unavailable, the last known state is kept."""

    def __init__(self, gossip: Gossip, datacenter: str, rng: random.Random, *, has_addresses: bool) -> None:
        self.changed = asyncio.Event()
        """Set when a server has changed."""
        self.pool_state = PoolState(is_joining=has_addresses)
        self._gossip = gossip
        self._datacenter = datacenter
        self._has_addresses = has_addresses
        self._back_off = BackOff(rng)
        self._servers: dict[str, Member] = {}

    async def refresh(self, timeout_s: float) -> None:
        """Queries gossip for the fields of ``pool_state`` that member events do not carry."""
        with contextlib.suppress(RostraError):
            status = await self._gossip.get_status(timeout_s)
            if (pool := status.pools.get(LAN)) is not None:
                self.pool_state = replace(
                    self.pool_state,
                    is_isolated=int(pool.stats.get("unanswered_probes", 0)) >= ISOLATION_PROBES,
                    has_majority=2 * int(pool.stats.get("failed", 0)) < int(pool.stats.get("members", 0)) - int(pool.stats.get("left", 0)),
                    is_joining=self._has_addresses and not pool.settled,
                    stays_out=status.stays_out,
                )

    async def run(self) -> None:
        """Runs until cancelled."""
        while True:
            with contextlib.suppress(RostraError):
                async for event in self._gossip.watch_members():
                    self._back_off.reset()
                    self._apply_event(event)
            await asyncio.sleep(self._back_off.next_delay_s())

    def _apply_event(self, event: MemberEvent) -> None:
        if isinstance(event, Members):
            self._servers = {member.name: member for member in event.members if self._is_gossiped_server(member)}
        elif not isinstance(event, MemberChange):
            return
        elif event.kind is not MemberChangeKind.REAPED and self._is_gossiped_server(event.member):
            self._servers[event.member.name] = event.member
        elif self._servers.pop(event.member.name, None) is None:
            return
        servers = self._servers.values()
        self.pool_state = replace(
            self.pool_state,
            alive={each.tags.get("id", "") for each in servers if each.status in (MemberStatus.ALIVE, MemberStatus.LEAVING)},
            left={each.tags.get("id", "") for each in servers if each.status is MemberStatus.LEFT},
            met={name for each in servers for name in (each.tags.get("id", ""), server_address(each))},
        )
        self.changed.set()

    def _is_gossiped_server(self, member: Member) -> bool:
        """Whether the member is a server of this datacenter that gossip itself has seen. A member that is known only from the catalog
        (``is_recalled``) may belong to any cluster that has written to this log."""
        return is_server(member.tags, self._datacenter) and not member.is_recalled
