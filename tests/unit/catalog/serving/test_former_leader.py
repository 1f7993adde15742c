"""A follower stops waiting for a leader that hangs as soon as another server leads, if the call is safe to repeat."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from rostra.common.model.access import SetSecrets
from rostra.common.model.admission import ClusterSecrets
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.role_clients.secrets import SecretsClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import Timeout, Unavailable
from rostra.v1 import sessions_pb2
from tests.support.virtual_time import in_virtual_time

from ..conftest import World, stop
from ..guarded import SESSION

RESPONSES = {
    "RenewSession": sessions_pb2.RenewSessionResponse(session={"id": SESSION}),
    "RenewSessions": sessions_pb2.RenewSessionsResponse(),
}


class Server(InProcessChannel):
    """Another server. If it hangs, a call to it ends only when it is cancelled, or with ``times_out`` after its timeout."""

    times_out = False

    def __init__(self, *, hangs: bool) -> None:
        super().__init__(Handlers())
        self.called: list[str] = []
        self._hangs = hangs

    def unary_unary(self, method: str, *_: Any, **__: Any) -> Any:
        name = method.rpartition("/")[2]

        async def call(request: Any, *, timeout: float, **_: Any) -> Any:
            self.called.append(name)
            if self.times_out:
                await asyncio.sleep(timeout)
                raise Timeout("the server did not answer in time")
            if self._hangs:
                await asyncio.Event().wait()
            return RESPONSES[name]

        return call


class Follower(World):
    """Its leader is ``former``, which hangs."""

    def __init__(self) -> None:
        super().__init__()
        self.former, self.successor = Server(hangs=True), Server(hangs=False)
        self.consensus.leader, self.consensus.leader_address = "former", "former:8300"
        self.connect_elsewhere = lambda address, datacenter: self.former if address == "former:8300" else self.successor

    async def call_across_an_election[T](self, method: str, call: Awaitable[T]) -> T:
        """Elects ``successor`` once ``method`` has reached the former leader, and returns the result of the call."""
        waiting = asyncio.ensure_future(call)
        await self.until(lambda: method in self.former.called)
        self.consensus.leader, self.consensus.leader_address = "successor", "successor:8300"
        self.consensus.lead(2)
        await self.until(waiting.done)
        return await waiting


@pytest.fixture
async def follower() -> AsyncIterator[Follower]:
    world = Follower()
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.ready)
    yield world
    await stop(world.task)


@pytest.mark.parametrize(
    ("method", "renew"),
    [
        pytest.param("RenewSession", lambda world: world.sessions.renew(SESSION), id="one"),
        pytest.param("RenewSessions", lambda world: world.sessions.renew_all([SESSION]), id="several"),
        pytest.param("RenewSessions", lambda world: world.role.session_renewals.renew(SESSION), id="of an application"),
    ],
)
async def test_a_renewal_moves_to_the_new_leader(follower: Follower, method: str, renew: Callable[[World], Awaitable[Any]]) -> None:
    await follower.call_across_an_election(method, renew(follower))
    assert follower.successor.called == [method]


@pytest.mark.parametrize(
    ("method", "call"),
    [
        ("GetAutopilot", lambda channel: CatalogClient(channel).get_autopilot()),
        ("FetchMaintenanceOrders", lambda channel: MaintenanceClient(channel).fetch("n2")),
        ("ReportMaintenance", lambda channel: MaintenanceClient(channel).report("n2", b"order", "")),
    ],
)
async def test_a_call_that_its_client_retries_fails(follower: Follower, method: str, call: Callable[[Any], Awaitable[Any]]) -> None:
    with pytest.raises(Unavailable, match="another server has become leader"):
        await follower.call_across_an_election(method, call(follower.channel))


async def test_a_read_of_the_secrets_fails(follower: Follower) -> None:
    follower.consensus.do(SetSecrets(ClusterSecrets("a", "k", (b"g",), "consul.")))
    with pytest.raises(Unavailable, match="another server has become leader"):
        await follower.call_across_an_election("GetSecrets", SecretsClient(follower.channel).status())


async def test_the_heartbeat_of_a_replica_is_reported_as_missed(follower: Follower) -> None:
    recording = follower.role.stream_servicer.heartbeats.record("r1", is_disconnected=False)
    assert await follower.call_across_an_election("TrackReplicas", recording) is False


@in_virtual_time
async def test_a_renewal_at_a_hung_leader_fails_within_the_hold_time() -> None:
    world, clock = Follower(), asyncio.get_running_loop().time
    world.former.times_out = True
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.ready)
    started = clock()
    with pytest.raises(Timeout):
        await SessionClient(world.channel).renew(SESSION)
    assert clock() - started == pytest.approx(HOLD_S, abs=0.25)
    await stop(world.task)
