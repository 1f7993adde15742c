"""Real catalogs of two datacenters in one event loop, for tests in virtual time. ``west`` copies the tokens of ``east``.

Each catalog has a fake consensus of its own. So a test decides which servers have a leader, and which of them get a write.
"""

import asyncio
import contextlib
from collections import Counter

from msgspec.structs import replace

from rostra.catalog.authorization.access_control import AccessSettings, ReplicaSettings
from rostra.common.access.rules import read_rules
from rostra.common.model.access import MANAGEMENT_POLICY, AccessKind, Link, RemoveAccess, SetAccess, Token
from rostra.common.model.members import Member, MemberStatus
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.wrapping import behaviour_of, with_behaviour
from rostra.v1 import gossip_pb2
from tests.support.virtual_time import never_stand_still

from .conftest import World, stop
from .fake_consensus_servicer import IDENTITY
from .fake_gossip_servicer import FakeGossip, member_to_proto

COPYING = Token("10000000-0000-0000-0000-000000000000", "aaaaaaaa-0000-0000-0000-000000000000", policies=(Link(MANAGEMENT_POLICY),))
OTHER = Token("20000000-0000-0000-0000-000000000000", "bbbbbbbb-0000-0000-0000-000000000000", policies=(Link(MANAGEMENT_POLICY),))


class Server(World):
    """Other servers reach it through ``listener``, which passes nothing on while the server hangs. ``open`` counts its calls by method."""

    def __init__(self, datacenter, number, replica, pool, connect) -> None:
        super().__init__(AccessSettings(check_rules=lambda text: read_rules(text).warnings, initial_management="root", replica=replica))
        self.name, self.host = f"{datacenter}-{number}", f"10.0.{int(datacenter == 'west')}.{number}"
        self.address = f"{self.host}:8300"
        self.identity = replace(IDENTITY, name=self.name, datacenter=datacenter)
        self.connect_elsewhere, self.gossip.wan = connect, pool
        self.listener = Handlers()
        self.open = Counter()
        self.runs = asyncio.Event()
        self.runs.set()
        tags = {"role": "rostra", "dc": datacenter, "port": "8300"}
        self.member = Member(f"{self.name}.{datacenter}", self.host, 8302, tags, MemberStatus.ALIVE, 1)
        pool.change(self.member)

        async def list_members(request, context):
            return gossip_pb2.ListMembersResponse(members=map(member_to_proto, pool.members.values()), settled=True)

        async def list_coordinates(request, context):
            return gossip_pb2.ListCoordinatesResponse()

        for method, response in (("ListMembers", list_members), ("ListCoordinates", list_coordinates)):
            path = f"/rostra.v1.GossipService/{method}"
            self.handlers.methods[path] = with_behaviour(self.handlers.methods[path], response, None)

    async def begin(self, *, leads=True) -> None:
        self.start(InProcessChannel(self.handlers), hold_s=HOLD_S, identity=self.identity)
        self.listener.methods.update({path: self._behind_listener(path, handler) for path, handler in self.handlers.methods.items()})
        await self.until(lambda: self.role.ready)
        self.consensus.lead(1, here=leads)
        if leads:
            await self.until(lambda: self.role.access.caller_now("root") is not None)

    def _behind_listener(self, path, handler):
        behaviour, name = behaviour_of(handler), path.rpartition("/")[2]

        async def unary(request, context):
            await self.runs.wait()
            response = await behaviour(request, context)
            await self.runs.wait()
            return response

        async def stream(request, context):
            self.open[name] += 1
            try:
                await self.runs.wait()
                async with contextlib.aclosing(behaviour(request, context)) as messages:
                    async for message in messages:
                        await self.runs.wait()
                        yield message
            finally:
                self.open[name] -= 1

        return with_behaviour(handler, unary, stream)

    def hang(self) -> None:
        self.runs.clear()

    def lose_leader(self) -> None:
        self.consensus.lead(0)

    def lose_log(self) -> None:
        """Its consensus hangs in a process of its own: the catalog still reports a leader, but nothing is confirmed."""
        self.consensus.deaf = True

    def recover(self) -> None:
        self.runs.set()
        self.consensus.deaf = False
        self.consensus.lead(self.consensus.term + 1, here=True)

    def knows(self, token) -> bool:
        return self.role.access.caller_now(token.secret_id) is not None


class Datacenters:
    """``west[0]`` leads; further servers there follow it. ``connections`` counts the channels that were made, by address."""

    def __init__(self, east, west) -> None:
        self.pool, self.copying_secret = FakeGossip(), COPYING.secret_id
        self.connections = Counter()
        replica = ReplicaSettings("east", True, lambda: self.copying_secret)
        self.east = [Server("east", number, None, self.pool, self._connect) for number in range(1, east + 1)]
        self.west = [Server("west", number, replica, self.pool, self._connect) for number in range(1, west + 1)]

    def _connect(self, address, datacenter):
        self.connections[address] += 1
        server = next((each for each in self.east if each.address == address), self.west[0])
        return InProcessChannel(server.listener)

    def write(self, command, *, but=None) -> None:
        """Commits a command in east. The server ``but`` is cut off, and misses it."""
        for server in self.east:
            if server is not but:
                server.consensus.do(command)

    def delete(self, token, *, but=None) -> None:
        self.write(RemoveAccess(AccessKind.TOKEN, token.accessor_id), but=but)

    @property
    def source(self):
        """The server of east that sends the copies."""
        (server,) = (each for each in self.east if each.open["WatchAclRecords"])
        return server


@contextlib.asynccontextmanager
async def two_datacenters(east=3, west=1):
    never_stand_still()
    both = Datacenters(east, west)
    try:
        for server in both.east:
            await server.begin()
        for token in (COPYING, OTHER):
            both.write(SetAccess(token, create=True))
        for server in both.west:
            await server.begin(leads=server is both.west[0])
        await both.west[0].until(lambda: both.west[0].role.replica.status.last_success_ns)
        yield both
    finally:
        for server in (*both.west, *both.east):
            if hasattr(server, "task"):
                await stop(server.task)
                await server.role.stop()
