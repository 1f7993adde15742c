"""Which forwarded calls end when the views leave the server's own catalog."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from rostra.common.model.identity import Identity
from rostra.gateway.grpc_port.home_channel import HomeChannel
from rostra.gateway.grpc_port.home_sessions import CREATE_SESSION, ELECT
from rostra.v1.sessions_pb2 import CreateSessionRequest, ElectRequest, ElectResponse, RenewSessionResponse, Session
from rostra.views.failover import Reason
from rostra.views.home import Home
from rostra.views.upstreams import Upstream
from tests.support.virtual_time import in_virtual_time

IDENTITY = Identity("own", "id", "dc1")
FAULTS = {Reason.BEHIND, Reason.SILENT}
ENDED_BY = {"Watch": FAULTS, "RegisterProgram": FAULTS, "Elect": {Reason.SILENT}, "RestoreSnapshot": (), "StreamTransaction": ()}


@pytest.mark.parametrize("reason", Reason)
@pytest.mark.parametrize("method", ENDED_BY)
@in_virtual_time
async def test_a_stream_ends_only_if_its_client_is_better_off_elsewhere(method, reason):
    slow = SimpleNamespace(read=lambda: asyncio.sleep(8, b"response"))
    home = Home(Upstream("home", SimpleNamespace(stream_stream=lambda path: lambda: slow)))
    stream = HomeChannel(home, lambda: None, IDENTITY).stream_stream(f"/rostra.v1.SessionService/{method}")()
    asyncio.get_running_loop().call_later(4, home.use, Upstream("other", None), reason)
    (outcome,) = await asyncio.gather(stream.read(), return_exceptions=True)
    if reason in ENDED_BY[method]:
        assert outcome.code() is grpc.StatusCode.UNAVAILABLE
    else:
        assert outcome == b"response"


class Catalog:
    """Grants one election, and responds to nothing between the two times of ``stall``."""

    def __init__(self, stall=(0, 0), ends_in_s=30):
        self.stall, self.ends_in_s = stall, ends_in_s
        self.requests, self.expires_at, self.began = [], 0, asyncio.get_running_loop().time()
        self.responses = asyncio.Queue()
        self.responses.put_nowait(ElectResponse(leads=True, session="session").SerializeToString())

    @property
    def now(self):
        return asyncio.get_running_loop().time() - self.began

    async def _write(self, request):
        self.requests.append(request)

    def stream_stream(self, path):
        return lambda: SimpleNamespace(read=self.responses.get, write=self._write, cancel=lambda: None)

    def unary_unary(self, path):
        async def call(request, timeout=None):
            self.requests.append(request)
            await asyncio.sleep(self.stall[1] - self.now if self.stall[0] <= self.now else 0)
            self.expires_at = self.now + self.ends_in_s
            return RenewSessionResponse(ends_in_ms=self.ends_in_s * 1000).SerializeToString()

        return call


async def loses(catalog, *, moves):
    """Returns whether an election with a TTL of 15 s ends within five minutes."""
    home = Home(Upstream("home", catalog))
    stream = HomeChannel(home, lambda: None, IDENTITY).stream_stream(ELECT)()
    await stream.write(ElectRequest(key=b"key").SerializeToString())
    await stream.read()
    if moves:
        asyncio.get_running_loop().call_later(catalog.stall[0] + 4, home.use, Upstream("other", None), Reason.SILENT)
    (outcome,) = await asyncio.gather(asyncio.wait_for(stream.read(), 300), return_exceptions=True)
    stream.cancel()
    return not isinstance(outcome, TimeoutError)


@pytest.mark.parametrize("began", [0.1, 4.9, 5.1, 100])
@in_virtual_time
async def test_an_election_outlasts_a_stall_of_its_ttl_and_any_without_another_server(began):
    assert not await loses(Catalog((began, began + 15)), moves=True)
    catalog = Catalog((began, began + 200))
    assert not await loses(catalog, moves=False)
    probes = len(catalog.requests)
    await asyncio.sleep(60)
    assert len(catalog.requests) == probes, "the probes end with the stream"


@pytest.mark.parametrize("multiplier", [1, 2, 10])
@pytest.mark.parametrize("began", [0.1, 4.9, 5.1, 100])
@in_virtual_time
async def test_an_election_at_a_hung_catalog_ends_before_its_session(began, multiplier):
    catalog = Catalog((began, 999), 15 * multiplier)
    assert await loses(catalog, moves=True)
    assert catalog.now < min(catalog.expires_at, began + 23)


@pytest.mark.parametrize(
    ("given", "datacenter", "catalog_node", "sent"),
    [
        (Session(), "", "", Session(node="own", node_checks=["serfHealth"])),
        (Session(node_checks=["disk"]), "DC1", "other", Session(node="other", node_checks=["serfHealth", "disk"])),
        (Session(node_checks=["serfHealth"]), "", "own", Session(node="own", node_checks=["serfHealth"])),
        (Session(node="named"), "", "own", Session(node="named")),
        (Session(), "dc2", "own", Session()),
    ],
)
@in_virtual_time
async def test_a_fallback_gives_a_session_the_node_of_the_configured_catalog(given, datacenter, catalog_node, sent):
    home, other = Home(Upstream("home", None)), Catalog()
    home.node = catalog_node
    home.use(Upstream("other", other), Reason.ENDED)
    channel, fields = HomeChannel(home, lambda: None, IDENTITY), {"header": {"datacenter": datacenter}, "session": given}
    await channel.unary_unary(CREATE_SESSION)(CreateSessionRequest(**fields).SerializeToString())
    await channel.stream_stream(ELECT)().write(ElectRequest(**fields).SerializeToString())
    assert [CreateSessionRequest.FromString(other.requests[0]).session, ElectRequest.FromString(other.requests[1]).session] == [sent] * 2


@in_virtual_time
async def test_the_catalog_gets_an_invalid_request_unchanged():
    home, other = Home(Upstream("home", None)), Catalog()
    home.use(Upstream("other", other), Reason.ENDED)
    channel = HomeChannel(home, lambda: None, IDENTITY)
    await channel.unary_unary(CREATE_SESSION)(b"\xff")
    for request in (b"\xff", ElectRequest(session=Session(node="named", ttl="soon")).SerializeToString()):
        await channel.stream_stream(ELECT)().write(request)
    assert other.requests == [b"\xff", b"\xff", request]
