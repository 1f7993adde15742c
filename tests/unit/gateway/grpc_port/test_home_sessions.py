"""Sessions and elections while the views leave the server's own catalog."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from rostra.common.model.identity import Identity
from rostra.common.rpc.status import rpc_from_error
from rostra.errors import NoLeader, PermissionDenied, UnknownToken
from rostra.gateway.grpc_port.election_watchdog import GET_KEYS
from rostra.gateway.grpc_port.home_channel import HomeChannel
from rostra.gateway.grpc_port.home_sessions import CREATE_SESSION, ELECT, HomeSessions
from rostra.v1.keys_pb2 import GetKeysResponse
from rostra.v1.sessions_pb2 import CreateSessionRequest, ElectRequest, ElectResponse, RenewSessionResponse, Session
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream
from tests.support.virtual_time import in_virtual_time

LEADS, WAITS = (ElectResponse(leads=leads, session="session").SerializeToString() for leads in (True, False))
DEFAULT = ElectRequest(key=b"key").SerializeToString()


class Catalog:
    """Has one election, and renews nothing between the two times of ``stall``. ``holder`` is the key's session, or an error."""

    def __init__(self, stall=(0, 0), ends_in_s=30, response=LEADS):
        self.stall, self.ends_in_s, self.response, self.holder = stall, ends_in_s, response, "session"
        self.requests, self.expires_at, self.began = [], 0, asyncio.get_running_loop().time()
        self.responses, self.changes = asyncio.Queue(), asyncio.Queue()

    @property
    def now(self):
        return asyncio.get_running_loop().time() - self.began

    def set_holder(self, holder):
        self.holder = holder
        self.changes.put_nowait(b"")

    async def _write(self, request):
        self.requests.append(request)
        if self.response:
            self.responses.put_nowait(self.response)

    def stream_stream(self, path):
        return lambda: SimpleNamespace(read=self.responses.get, write=self._write, cancel=lambda: None)

    def unary_stream(self, path):
        self.changes.put_nowait(b"")
        return lambda request: SimpleNamespace(read=self.changes.get, cancel=lambda: None)

    def unary_unary(self, path):
        return self._get if path == GET_KEYS else self._renew

    async def _get(self, request, timeout):
        if isinstance(self.holder, Exception):
            raise rpc_from_error(self.holder)
        return GetKeysResponse(results=[{"record": {"session": self.holder}}]).SerializeToString()

    async def _renew(self, request, timeout=None):
        self.requests.append(request)
        await asyncio.sleep(self.stall[1] - self.now if self.stall[0] <= self.now else 0)
        self.expires_at = self.now + self.ends_in_s
        return RenewSessionResponse(ends_in_ms=self.ends_in_s * 1000).SerializeToString()


def channel_to(home):
    channel = HomeChannel(home, lambda: None)
    return HomeSessions(channel, channel.admit_stream, home, Identity("own", "id", "dc1"))


async def ends(home, request=DEFAULT, within_s=300):
    """Returns whether an election ends. Its TTL is 15 s."""
    stream = channel_to(home).stream_stream(ELECT)()
    writing = asyncio.create_task(stream.write(request))
    try:
        async with asyncio.timeout(within_s):
            async for _ in stream:
                pass
    except TimeoutError:
        return False
    except grpc.RpcError as error:
        return error.code() is grpc.StatusCode.UNAVAILABLE
    finally:
        stream.cancel()
        await writing


def home_of(catalog, other=None, reason=Reason.SILENT):
    """The views move to ``other`` 4 s after the stall has begun."""
    home = Home(Upstream("home", catalog))
    if other is not None:
        asyncio.get_running_loop().call_later(catalog.stall[0] + 4, home.use, Upstream("other", other), reason)
    return home


@pytest.mark.parametrize("began", [0.1, 4.9, 5.1, 100])
@in_virtual_time
async def test_an_election_outlasts_a_stall_of_its_ttl_and_any_without_another_server(began):
    assert not await ends(home_of(Catalog((began, began + 15)), Catalog()))
    catalog = Catalog((began, began + 200))
    assert not await ends(home_of(catalog))
    probes = len(catalog.requests)
    await asyncio.sleep(60)
    assert len(catalog.requests) == probes, "the probes end with the stream"


@pytest.mark.parametrize("multiplier", [1, 2, 10])
@pytest.mark.parametrize("began", [0.1, 4.9, 5.1, 100])
@in_virtual_time
async def test_an_election_at_a_hung_catalog_ends_before_its_session(began, multiplier):
    catalog = Catalog((began, 999), 15 * multiplier)
    assert await ends(home_of(catalog, Catalog()))
    assert catalog.now < min(catalog.expires_at, began + 23)


@pytest.mark.parametrize(("freed_at", "ended_at"), [(2, 5.25), (9, 9.25)])
@pytest.mark.parametrize("holder", ["", "another", UnknownToken(), PermissionDenied("Permission denied")])
@in_virtual_time
async def test_a_leader_learns_from_the_other_server_that_its_lock_is_lost(holder, freed_at, ended_at):
    catalog, other = Catalog((1, 999)), Catalog()
    other.holder = NoLeader()
    asyncio.get_running_loop().call_later(freed_at, other.set_holder, holder)
    assert await ends(home_of(catalog, other))
    assert catalog.now == pytest.approx(ended_at, abs=0.3)


@pytest.mark.parametrize("first", [LEADS, WAITS], ids=["notified", "waiting"])
@in_virtual_time
async def test_a_candidate_that_knows_that_it_does_not_lead_keeps_its_stream(first):
    catalog, other = Catalog(response=first), Catalog()
    asyncio.get_running_loop().call_later(9, other.set_holder, "another")
    asyncio.get_running_loop().call_later(9.1, catalog.responses.put_nowait, WAITS)
    assert not await ends(home_of(catalog, other, Reason.CHOICE))


@pytest.mark.parametrize("reason", Reason)
@in_virtual_time
async def test_an_election_without_a_response_ends_when_the_views_leave_a_silent_catalog(reason):
    assert await ends(home_of(Catalog(response=None), Catalog(), reason)) is (reason is Reason.SILENT)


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
async def test_a_session_gets_the_node_of_the_configured_catalog(given, datacenter, catalog_node, sent):
    home, other = home_of(None), Catalog()
    home.node = catalog_node
    home.use(Upstream("other", other), Reason.ENDED)
    fields = {"header": {"datacenter": datacenter}, "session": given}
    await channel_to(home).unary_unary(CREATE_SESSION)(CreateSessionRequest(**fields).SerializeToString())
    await ends(home, ElectRequest(**fields).SerializeToString(), 1)
    assert [CreateSessionRequest.FromString(other.requests[0]).session, ElectRequest.FromString(other.requests[1]).session] == [sent] * 2


@in_virtual_time
async def test_the_catalog_gets_an_invalid_request_unchanged():
    home = home_of(catalog := Catalog(response=None))
    await channel_to(home).unary_unary(CREATE_SESSION)(b"\xff")
    await ends(home, b"\xff", 1)
    assert catalog.requests == [b"\xff"] * 2
