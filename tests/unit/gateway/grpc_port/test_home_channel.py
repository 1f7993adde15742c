"""Which forwarded calls end when the views leave the server's own catalog."""

import asyncio
from types import SimpleNamespace

import grpc
import pytest

from rostra.gateway.grpc_port.home_channel import HomeChannel
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream
from tests.support.virtual_time import in_virtual_time

FAULTS = {Reason.BEHIND, Reason.SILENT}
ENDED_BY = {"Watch": FAULTS, "RegisterProgram": FAULTS, "RestoreSnapshot": (), "StreamTransaction": ()}


@pytest.mark.parametrize("reason", Reason)
@pytest.mark.parametrize("method", ENDED_BY)
@in_virtual_time
async def test_a_stream_ends_only_if_its_client_is_better_off_elsewhere(method, reason):
    slow = SimpleNamespace(read=lambda: asyncio.sleep(8, b"response"))
    home = Home(Upstream("home", SimpleNamespace(stream_stream=lambda path: lambda: slow)))
    stream = HomeChannel(home, lambda: None).stream_stream(f"/rostra.v1.Service/{method}")()
    asyncio.get_running_loop().call_later(4, home.use, Upstream("other", None), reason)
    (outcome,) = await asyncio.gather(stream.read(), return_exceptions=True)
    if reason in ENDED_BY[method]:
        assert outcome.code() is grpc.StatusCode.UNAVAILABLE
    else:
        assert outcome == b"response"
