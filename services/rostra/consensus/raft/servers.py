"""Tracks the servers of this datacenter in gossip. Raft needs their addresses, and bootstrap needs to know which of them are waiting for a
cluster."""

import asyncio
import random
from collections.abc import AsyncIterator, Sequence
from typing import Final, Protocol

from msgspec import Struct

from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberChange, MemberStatus
from rostra.common.model.servers import CLUSTER_TAG, DEV_JOIN_TAG, EXPECT_TAG, is_server, server_address
from rostra.common.role_clients.gossip import MemberEvent, Members
from rostra.errors import RostraError

RETRY_S: Final = (0.05, 0.5)


class Server(Struct, frozen=True, order=True):
    """A server according to its gossip tags.

    ``expect`` is its ``-bootstrap-expect``, or 0. ``cluster`` is the ID of its cluster, or empty. ``is_joining_dev`` is true for a ``-dev``
    server that was started with join addresses.
    """

    node_id: str
    name: str
    address: str
    expect: int
    cluster: str = ""
    is_joining_dev: bool = False


class MemberWatch(Protocol):
    """The part of the gossip client that is needed here."""

    def watch_members(self, pool: str = "lan") -> AsyncIterator[MemberEvent]: ...


class AddressKeeper(Protocol):
    """The store for the servers' addresses. ``peers.AddressBook`` implements it."""

    def learn(self, node_id: str, addresses: Sequence[str]) -> None: ...


class Servers:
    """The alive servers of this datacenter. While gossip is unavailable, the last known list is kept."""

    def __init__(self, gossip: MemberWatch, identity: Identity, book: AddressKeeper, rng: random.Random) -> None:
        self._gossip = gossip
        self._identity = identity
        self._book = book
        self._rng = rng
        self._alive: dict[str, Member] = {}
        self.is_current = False
        """Whether gossip has sent its member list, and is still connected."""

    def alive(self) -> Sequence[Member]:
        """The alive servers, including this one."""
        return list(self._alive.values())

    def others(self) -> Sequence[Server]:
        """The other alive servers, one for each node ID, in order of node ID."""
        by_id = {member.tags["id"]: member for member in self._alive.values()}
        return sorted(
            Server(
                node_id,
                member.name,
                server_address(member),
                number_in(member, EXPECT_TAG),
                member.tags.get(CLUSTER_TAG, ""),
                is_joining_dev=DEV_JOIN_TAG in member.tags,
            )
            for node_id, member in by_id.items()
            if node_id != self._identity.id
        )

    def node_ids(self) -> Sequence[str]:
        """The node IDs of the alive servers."""
        return [member.tags["id"] for member in self._alive.values()]

    def duplicate(self) -> Member | None:
        """An alive server that has this node's ID but another name."""
        own = self._identity
        return next((member for member in self._alive.values() if member.tags["id"] == own.id and member.name != own.name), None)

    async def run(self) -> None:
        """Follows gossip until cancelled, also across restarts of gossip."""
        while True:
            try:
                async for event in self._gossip.watch_members("lan"):
                    self._apply_event(event)
            except RostraError:
                pass  # gossip is not available: the last known servers stay
            self.is_current = False
            await asyncio.sleep(self._rng.uniform(*RETRY_S))

    def _apply_event(self, event: MemberEvent) -> None:
        if isinstance(event, Members):
            self.is_current = True
            self._alive.clear()
            for member in event.members:
                self._update_member(member)
        elif isinstance(event, MemberChange):
            self._update_member(event.member)

    def _update_member(self, member: Member) -> None:
        if not is_server(member.tags, self._identity.datacenter) or not member.tags.get("id"):
            self._alive.pop(member.name, None)  # a server may return as a client
            return
        if member.status is MemberStatus.ALIVE:
            self._alive[member.name] = member
        else:
            self._alive.pop(member.name, None)
        node_id = member.tags["id"]
        addresses = [server_address(each) for each in self._alive.values() if each.tags["id"] == node_id]
        if addresses:
            self._book.learn(node_id, addresses)


def number_in(member: Member, tag: str) -> int:
    """Returns the value of a numeric tag, or 0 if it is missing or malformed."""
    text = member.tags.get(tag, "")
    return int(text) if text.isdecimal() else 0
