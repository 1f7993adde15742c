"""``Elect`` at the gRPC port of a client agent, whose candidate runs in that agent."""

import asyncio
from contextlib import asynccontextmanager

import grpc
import pytest
from grpc import aio

from rostra.catalog.serving.key_reads import get_keys
from rostra.common.model.access import AccessKind, Link, Policy, RemoveAccess, SetAccess, Token
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, Registration
from rostra.common.model.identity import Identity
from rostra.common.model.sessions import DestroySession
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import NoPath, RateLimited
from rostra.gateway.grpc_port.elections import GatewayElections
from rostra.v1.sessions_pb2 import SESSION_BEHAVIOR_DELETE, SESSION_BEHAVIOR_RELEASE, ElectRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.virtual_time import in_virtual_time

from .expectations import SMALL, slices_never_end  # noqa: F401
from .site import site_with

pytestmark = pytest.mark.ci

POLICY, ACCESSOR, SECRET = (f"{letter * 8}-1111-4000-8000-000000000000" for letter in "abc")
KEY_RULE, SESSION_RULE = 'key "leader" { policy = "write" }', 'session "client" { policy = "write" }'
SECOND_NS = 10**9


def now():
    return asyncio.get_running_loop().time()


def no_path(datacenter):
    raise NoPath


class Stream:
    """``reported`` has each response with its time, and ``ended`` is the status of the stream."""

    def __init__(self, channel, **fields):
        self.reported, self.ended = [], None
        self.call = SessionServiceStub(channel).Elect()
        self._task = asyncio.create_task(self._listen(ElectRequest(key=b"leader", **fields)))

    async def _listen(self, request):
        try:
            await self.call.write(request)
            async for response in self.call:
                self.reported.append((response, now()))
            self.ended = grpc.StatusCode.OK
        except aio.AioRpcError as error:
            self.ended = error.code()

    @property
    def leads(self):
        return self.ended is None and self.reported[-1][0].leads


class Client:
    def __init__(self, site, agent):
        self.site, self.agent, self.streams = site, agent, []
        self.store = site.catalog.driver.state.store
        self.elections = GatewayElections(Identity("client", "", "dc1"), agent.hub, agent.servers, no_path, None)
        self.elections.add_to(handlers := Handlers())
        self._channel = InProcessChannel(handlers)

    async def elect(self, **fields):
        TOKEN.set(SECRET)
        self.streams.append(Stream(self._channel, **fields))
        await asyncio.sleep(1)
        return self.streams[-1]

    async def grant(self, *rules, create=False):
        self.site.log.do(SetAccess(Policy(POLICY, "elect", rules="\n".join(rules)), create=create))
        await asyncio.sleep(1)

    @property
    def holder(self):
        return next(iter(get_keys(self.site.catalog.driver.state, [b"leader"]))).record.session

    def sessions(self):
        return [each for each in self.store.sessions.values() if each.node == "client"]


@asynccontextmanager
async def client_at(directory):
    async with site_with(directory, 5, SMALL) as site, site.agent("client") as agent:
        site.log.do(
            Registration(Node("client", "127.0.0.9"), checks=(Check("client", SERF_HEALTH, "gossip", status=HealthStatus.PASSING),))
        )
        client = Client(site, agent)
        await client.grant(KEY_RULE, SESSION_RULE, create=True)
        site.log.do(SetAccess(Token(ACCESSOR, SECRET, policies=(Link(POLICY),)), create=True))
        yield client
        await client.elections.stop()
        await asyncio.sleep(10)


@in_virtual_time
async def test_the_session_belongs_to_the_agent_and_the_next_candidate_follows_at_once(tmp_path):
    async with client_at(tmp_path) as client:
        one, two = await client.elect(value=b"one"), await client.elect(value=b"two")
        assert [each.node_checks for each in client.sessions()] == [(SERF_HEALTH,)] * 2
        assert (one.leads, two.leads, two.reported[-1][0].leader_value) == (True, False, b"one")
        await one.call.done_writing()
        await asyncio.sleep(1)
        assert (one.ended, two.leads, len(client.sessions())) == (grpc.StatusCode.OK, True, 1)
        assert two.reported[-1][0].lock_index == client.store.keys.get(b"leader").modify_index


@pytest.mark.parametrize("session", [None, {"ttl": "15s"}, {"ttl": "1h"}])
@in_virtual_time
async def test_a_leader_does_not_notice_a_raft_election_or_a_lost_server(tmp_path, session):
    async with client_at(tmp_path) as client:
        stream = await client.elect(session=session)
        before = len(stream.reported)
        for term in (2, 3, 4):
            client.site.log.lead(0)
            client.agent.tap.is_cut = term == 3
            await asyncio.sleep(6)
            client.agent.tap.is_cut = False
            client.site.log.lead(term, here=True)
            await asyncio.sleep(21)
        assert (stream.leads, len(stream.reported)) == (True, before)


@pytest.mark.parametrize(
    ("session", "earliest_rival_s"), [(None, 15), ({"ttl": "1h"}, 19), ({"ttl": "1h", "lock_delay_ns": SECOND_NS}, 5), ({"ttl": "10s"}, 10)]
)
@in_virtual_time
async def test_a_partitioned_leader_steps_down_before_its_ttl_or_gossip_can_free_the_key(tmp_path, session, earliest_rival_s):
    async with client_at(tmp_path) as client:
        stream = await client.elect(session=session)
        assert stream.leads
        client.agent.tap.is_cut = True
        await asyncio.sleep(earliest_rival_s)
        assert (stream.leads, stream.ended) == (False, None)
        client.agent.tap.is_cut = False


@pytest.mark.parametrize("behavior", [SESSION_BEHAVIOR_RELEASE, SESSION_BEHAVIOR_DELETE])
@pytest.mark.parametrize(("lock_delay_ns", "is_delayed"), [(0, True), (1, False), (30 * SECOND_NS, True)])
@in_virtual_time
async def test_a_broken_stream_causes_a_lock_delay_unless_the_client_has_declined_it(tmp_path, lock_delay_ns, is_delayed, behavior):
    async with client_at(tmp_path) as client:
        one, two = await client.elect(session={"lock_delay_ns": lock_delay_ns, "behavior": behavior}), await client.elect()
        one.call.cancel()
        await asyncio.sleep(1)
        assert (two.leads, len(client.sessions())) == (not is_delayed, 1)


@in_virtual_time
async def test_a_destroyed_session_ends_the_stream_of_the_leader_at_once(tmp_path):
    async with client_at(tmp_path) as client:
        stream = await client.elect(session={"ttl": "1h"})
        client.site.log.do(DestroySession(stream.reported[-1][0].session))
        await asyncio.sleep(1)
        assert (stream.reported[-1][0].leads, stream.ended) == (False, grpc.StatusCode.FAILED_PRECONDITION)


@pytest.mark.parametrize("rules", [(), (KEY_RULE,), (SESSION_RULE, 'key "leader" { policy = "read" }')])
@in_virtual_time
async def test_a_token_needs_both_permissions_from_the_start_to_the_end(tmp_path, rules):
    async with client_at(tmp_path) as client:
        leader = await client.elect(session={"ttl": "1h"})
        await client.grant(*rules)
        assert (leader.reported[-1][0].leads, leader.ended) == (False, grpc.StatusCode.PERMISSION_DENIED)
        await asyncio.sleep(1)
        before = client.sessions()
        assert ((await client.elect()).ended, client.sessions()) == (grpc.StatusCode.PERMISSION_DENIED, before)


@in_virtual_time
async def test_a_deleted_token_ends_the_stream(tmp_path):
    async with client_at(tmp_path) as client:
        stream = await client.elect(session={"ttl": "1h"})
        client.site.log.do(RemoveAccess(AccessKind.TOKEN, ACCESSOR))
        await asyncio.sleep(1)
        assert (stream.reported[-1][0].leads, stream.ended) == (False, grpc.StatusCode.PERMISSION_DENIED)


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"session": {"ttl": "soon"}}, grpc.StatusCode.INVALID_ARGUMENT),
        ({"value": bytes(600_000)}, grpc.StatusCode.INVALID_ARGUMENT),
        ({"header": {"datacenter": "nowhere"}}, grpc.StatusCode.UNAVAILABLE),
    ],
)
@in_virtual_time
async def test_an_invalid_request_leaves_no_session(tmp_path, fields, code):
    async with client_at(tmp_path) as client:
        assert ((await client.elect(**fields)).ended, client.sessions()) == (code, [])


@in_virtual_time
async def test_a_stopping_agent_releases_the_lock_after_a_second_and_refuses_new_streams(tmp_path):
    async with client_at(tmp_path) as client:
        stream = await client.elect()
        stopping = asyncio.create_task(client.elections.stop())
        await asyncio.sleep(0.9)
        assert (stream.leads, client.holder) == (False, stream.reported[-1][0].session)
        await stopping
        assert (client.sessions(), client.store.keys.locks.delay_end(b"leader")) == ([], 0)
        assert (await client.elect()).ended is grpc.StatusCode.UNAVAILABLE
        assert (stream.reported[-1][0].leads, stream.ended) == (False, grpc.StatusCode.UNAVAILABLE)


@in_virtual_time
async def test_a_waiter_writes_once_during_a_lock_delay(tmp_path):
    async with client_at(tmp_path) as client:
        one, two = await client.elect(), await client.elect()
        one.call.cancel()
        await asyncio.sleep(1)
        before = len(client.site.log.proposals)
        await asyncio.sleep(10)
        assert (two.leads, len(client.site.log.proposals) - before <= 1) == (False, True)


@in_virtual_time
async def test_a_resignation_outlasts_a_rate_limit(tmp_path, monkeypatch):
    async def refuse(command):
        raise RateLimited("try later")

    async with client_at(tmp_path) as client:
        one, two = await client.elect(), await client.elect()
        with monkeypatch.context() as patch:
            patch.setattr(client.agent.hub.writer, "write", refuse)
            await one.call.done_writing()
            await asyncio.sleep(3)
        await asyncio.sleep(1)
        assert (two.leads, len(client.sessions())) == (True, 1)
