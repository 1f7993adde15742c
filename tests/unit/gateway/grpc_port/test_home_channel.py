"""Which forwarded calls end when the views leave the server's own catalog."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from rostra.errors import NoLeader
from rostra.gateway.grpc_port.home_channel import HomeChannel
from rostra.v1.common_pb2 import CONSISTENCY_STALE
from rostra.v1.sessions_pb2 import ListSessionsRequest
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream
from rostra.views.outages import OutageRule
from tests.support.virtual_time import in_virtual_time

FAULTS = {Reason.BEHIND, Reason.SILENT}
ENDED_BY = {"Watch": FAULTS, "RegisterProgram": FAULTS, "RestoreSnapshot": (), "StreamTransaction": ()}


@pytest.mark.parametrize("reason", Reason)
@pytest.mark.parametrize("method", ENDED_BY)
@in_virtual_time
async def test_a_stream_ends_only_if_its_client_is_better_off_elsewhere(method, reason):
    slow = SimpleNamespace(read=lambda: asyncio.sleep(8, b"response"))
    home = Home(Upstream("home", SimpleNamespace(stream_stream=lambda path: lambda: slow)))
    stream = HomeChannel(home, lambda: None, None, "dc1").stream_stream(f"/rostra.v1.Service/{method}")()
    asyncio.get_running_loop().call_later(4, home.use, Upstream("other", None), reason)
    (outcome,) = await asyncio.gather(stream.read(), return_exceptions=True)
    if reason in ENDED_BY[method]:
        assert outcome.code() is grpc.StatusCode.UNAVAILABLE
    else:
        assert outcome == b"response"


@pytest.mark.parametrize(
    ("fields", "fails"),
    [
        ({"options": {"wait_index": 5}}, True),
        ({"options": {"wait_index": 5}, "header": {"datacenter": "DC1"}}, True),
        ({"options": {"wait_index": 5}, "header": {"datacenter": "dc2"}}, False),
        ({"options": {"wait_index": 5, "consistency": CONSISTENCY_STALE}}, False),
    ],
)
@in_virtual_time
async def test_a_blocking_read_at_a_hung_catalog_fails_in_an_outage(fields, fails):
    async def confirm():
        await asyncio.sleep(7)
        raise NoLeader

    hung = SimpleNamespace(unary_unary=lambda path: lambda request: asyncio.sleep(300, b"response"))
    rule = OutageRule(lambda: False, confirm)
    running = asyncio.create_task(rule.run())
    call = HomeChannel(Home(Upstream("home", hung)), lambda: None, rule, "dc1").unary_unary("/rostra.v1.SessionService/ListSessions")
    (outcome,) = await asyncio.gather(call(ListSessionsRequest(**fields).SerializeToString()), return_exceptions=True)
    running.cancel()
    assert (outcome.details() if fails else outcome) == ("No cluster leader" if fails else b"response")
