"""Tracks the datacenter's servers and member names from this node's gossip, so that certificate renewal knows where to send requests."""

import asyncio
from contextlib import suppress

from rostra.agent.admission.keys import FILE_POLL_INTERVAL_S
from rostra.common.model.admission import Issuer, issuer_of
from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.servers import is_server
from rostra.common.role_clients.gossip import GossipClient, MemberEvent, Members
from rostra.errors import RostraError


class GossipView:
    """The members as gossip last reported them. ``follow`` keeps it up to date."""

    def __init__(self, datacenter: str) -> None:
        self.servers: dict[str, Member] = {}
        """The servers by name, in any state."""
        self.members: set[str] = set()
        """The names of servers and clients."""
        self.changed = asyncio.Event()
        """Set when a server has changed. The consumer clears it."""
        self.is_lost = False
        """Whether the watch on gossip has broken, and no new watch has delivered the members yet."""
        self._datacenter = datacenter

    @property
    def live_servers(self) -> list[Member]:
        """The servers that are alive."""
        return [each for each in self.servers.values() if each.status is MemberStatus.ALIVE]

    @property
    def failed_count(self) -> int:
        """The number of servers that have failed."""
        return sum(each.status is MemberStatus.FAILED for each in self.servers.values())

    @property
    def issuers(self) -> list[Issuer]:
        """The live servers that issue certificates."""
        return [issuer for each in self.live_servers if (issuer := issuer_of(each))]

    async def follow(self, gossip: GossipClient) -> None:
        """Watches the members until cancelled, and reconnects after errors."""
        while True:
            with suppress(RostraError):  # gossip is starting or stopping, or its process is unreachable
                async for event in gossip.watch_members():
                    self.apply(event)
            if self.servers and not self.is_lost:
                self.changed.set()
            self.is_lost = True
            await asyncio.sleep(FILE_POLL_INTERVAL_S)

    def apply(self, event: MemberEvent) -> None:
        if isinstance(event, Members):
            self.is_lost = False
            self.members = {each.name for each in event.members}
            self.servers = {each.name: each for each in event.members if is_server(each.tags, self._datacenter)}
            self.changed.set()
        elif isinstance(event, MemberChange):
            member = event.member
            (self.members.add if member.status is MemberStatus.ALIVE else self.members.discard)(member.name)
            if event.kind is not MemberChangeKind.REAPED and is_server(member.tags, self._datacenter):
                self.servers[member.name] = member
                self.changed.set()
            elif self.servers.pop(member.name, None) is not None:
                self.changed.set()
