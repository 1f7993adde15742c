"""A stand-in for gossip. Agents that know each other's addresses and share their keys see each other at once."""

import time

from msgspec.structs import replace

from rostra.common.model.known_peers import KnownPeers
from rostra.common.model.members import Member, MemberStatus
from rostra.errors import Unavailable
from rostra.gossip.storage import PoolStorage
from rostra.v1 import gossip_pb2 as pb
from tests.unit.catalog.fake_gossip_servicer import FakeGossip, member_to_proto

PORT = 8301
FAILS_AFTER_S = 2.0


class Gossip(FakeGossip):
    """The gossip role of one agent. It keeps its keys and its peers in the files of the real one."""

    def __init__(self, machine, tags, retry_join):
        super().__init__()
        self.machine = machine
        self.tags = tags
        self._storage = PoolStorage(machine.data / "gossip", "lan")
        self.keys = self._storage.load_keys()
        self._peers = set(self._storage.load_peers().addresses)
        self.hosts = {each.partition(":")[0] for each in (*retry_join, *self._peers)}
        """Where it searches for members."""
        self._silent_since = {}
        self._itself = None
        self.see([self])

    @property
    def itself(self):
        if self._itself is None or self._itself.tags != self.tags:
            self._itself = Member(self.machine.name, self.machine.address, PORT, dict(self.tags), MemberStatus.ALIVE, incarnation=1)
        return self._itself

    def hears(self, other):
        return self.machine.reaches(other.machine) and self.keys[0] in other.keys and other.keys[0] in self.keys

    def see(self, pool):
        """Takes the agents that are in one pool with this one."""
        alive = {each.machine.name: each.itself for each in (*pool, self)}
        for name, member in alive.items():
            self._silent_since.pop(name, None)
            if self.members.get(name) is not member:
                self.change(member)
                self._remember(member.address)
        for name, member in tuple(self.members.items()):
            is_silent = name not in alive and member.status is MemberStatus.ALIVE
            if is_silent and time.monotonic() - self._silent_since.setdefault(name, time.monotonic()) >= FAILS_AFTER_S:
                self.change(replace(member, status=MemberStatus.FAILED))

    def _remember(self, host):
        self.hosts.add(host)
        if f"{host}:{PORT}" not in self._peers:
            self._peers.add(f"{host}:{PORT}")
            self._storage.save_peers(KnownPeers(tuple(sorted(self._peers))))

    async def SetTags(self, request, context):
        self.tags = {name: value for name, value in self.tags.items() if name not in request.remove} | dict(request.set)
        self.machine.site.tick_soon()
        return pb.SetTagsResponse(tags=self.tags)

    async def SetKeys(self, request, context):
        if tuple(request.keys) != self.keys:
            self.keys = tuple(request.keys)
            self._storage.save_keys(self.keys)
            self.machine.site.tick_soon()
        return pb.SetKeysResponse()

    async def Join(self, request, context):
        hosts = {each.partition(":")[0] for each in request.addresses}
        if not (heard := {host for host in hosts if (agent := self.machine.site.agent_at(host)) and self.hears(agent.gossip)}):
            raise Unavailable("no address answers")
        self.hosts |= heard
        return pb.JoinResponse(joined=len(heard))

    async def ForceLeave(self, request, context):
        """A member that runs refutes it."""
        for agent in self.machine.site.agents():
            member = agent.gossip.members.get(request.name)
            if member is not None and member.status is not MemberStatus.LEFT and self.hears(agent.gossip):
                agent.gossip.change(replace(member, status=MemberStatus.LEFT))
        return pb.ForceLeaveResponse()

    async def ReportMissing(self, request, context):
        self.hosts |= {each.address for each in request.sought}
        return await super().ReportMissing(request, context)

    async def ListMembers(self, request, context):
        return pb.ListMembersResponse(members=[member_to_proto(each) for _, each in sorted(self.members.items())], settled=True)

    async def ListCoordinates(self, request, context):
        return pb.ListCoordinatesResponse()

    async def GetStatus(self, request, context):
        return pb.GetStatusResponse()

    async def _wake(self):
        """It never hangs."""


def spread(everybody):
    """Shows each agent the members of its pool."""
    rest = list(everybody)
    while rest:
        pool = [rest.pop(0)]
        for one in pool:
            met = [each for each in rest if (each.machine.address in one.hosts or one.machine.address in each.hosts) and one.hears(each)]
            pool += met
            rest = [each for each in rest if each not in met]
        for one in pool:
            one.see(pool)
