"""A call that waits ends when its token expires, although the token's record is still there."""

import asyncio
import time

import grpc
import pytest

from rostra.common.model.access import MANAGEMENT_POLICY, Link, SetAccess, Token
from rostra.common.model.catalog import Registration, Service
from rostra.common.model.proto import service_to_proto
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.model.virtual_nodes import virtual_node
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.v1.agentless_pb2 import GetVirtualNodeRequest
from rostra.v1.agentless_pb2_grpc import AgentlessServiceStub
from rostra.v1.keys_pb2 import WatchKeysRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.sessions_pb2 import ElectRequest, ListSessionsRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.virtual_time import skip
from tests.support.waiting import until

from ..conftest import stop
from ..guarded import settings, start
from ..helpers import ID_1, ID_2
from ..serving.callers import watch

SECRET = ID_2


@pytest.fixture
async def world(tmp_path):
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


async def drain(call):
    while await call.read() is not grpc.aio.EOF:
        pass


async def election(world):
    call = SessionServiceStub(world.channel).Elect()
    await call.write(ElectRequest(key=b"leader", session={"node": "n1", "ttl": "1h"}))
    await drain(call)


async def keys(world):
    await drain(KeyValueServiceStub(world.channel).WatchKeys(WatchKeysRequest(key=b"app/x")))


async def instances(world):
    await drain(watch(world, SECRET))


async def blocking_query(world):
    options = {"wait_index": world.role.driver.state.applied_index}
    await SessionServiceStub(world.channel).ListSessions(ListSessionsRequest(options=options))


async def agentless_service(world):
    service = Service("web", "web")
    await world.role.writes.write(Registration(virtual_node("10.0.0.5"), service=service))
    known = service_to_proto(service)
    for _ in range(2):  # the first response has the service as it is stored
        request = GetVirtualNodeRequest(client_address="10.0.0.5", wait_for_service={"known": known, "timeout_ms": 600_000})
        known = (await AgentlessServiceStub(world.channel).GetVirtualNode(request)).wait_for_service.service


@pytest.mark.parametrize("call", [election, keys, instances, blocking_query, agentless_service])
async def test_a_call_ends_when_its_token_expires(call, world, monkeypatch):
    loop = asyncio.get_running_loop()
    ahead_ns = time.time_ns() + 3600 * 10**9  # the log's clock lags, so the leader removes no token
    world.role.access.clock_ns = lambda: ahead_ns + round(loop.time() * 1e9)
    token = Token(ID_1, SECRET, policies=(Link(MANAGEMENT_POLICY),), expiration_time_ns=world.role.access.clock_ns() + 35 * 10**9)
    await world.role.writes.write(SetAccess(token, create=True))
    is_parked, changed = asyncio.Event(), world.role.driver.publications.changed

    def note_wait(topics):
        if ACCESS_TOPIC in topics and TOKEN.get() == SECRET:
            is_parked.set()
        return changed(topics)

    monkeypatch.setattr(world.role.driver.publications, "changed", note_wait)
    with acting_for(SECRET):
        waiting = asyncio.create_task(call(world))
    try:
        await until(is_parked.is_set)
        await skip(36)
        await until(waiting.done, 2)
    finally:
        waiting.cancel()
    assert waiting.exception().code() is grpc.StatusCode.PERMISSION_DENIED
    store = world.role.driver.state.store
    assert store.access.tokens.get(ID_1).is_expired(world.role.access.clock_ns())
    await world.until(lambda: not list(store.keys.locks.between(b"", None)))
