"""New sessions while the views have left the server's own catalog."""

import pytest

from rostra.common.model.identity import Identity
from rostra.gateway.grpc_port.home_channel import HomeChannel
from rostra.gateway.grpc_port.home_sessions import CREATE_SESSION, HomeSessions
from rostra.v1.sessions_pb2 import CreateSessionRequest, Session
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream
from rostra.views.outages import OutageRule


class EchoingCatalog:
    def unary_unary(self, path):
        return self._echo

    async def _echo(self, request):
        return request


async def sent_in_fallback(request, catalog_node=""):
    home = Home(Upstream("home", None))
    home.node = catalog_node
    home.use(Upstream("other", EchoingCatalog()), Reason.ENDED)
    channel = HomeChannel(home, lambda: None, OutageRule(lambda: True, None), "dc1")
    return await HomeSessions(channel, home, Identity("own", "id", "dc1")).unary_unary(CREATE_SESSION)(request)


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
async def test_a_session_gets_the_node_of_the_configured_catalog(given, datacenter, catalog_node, sent):
    request = CreateSessionRequest(header={"datacenter": datacenter}, session=given).SerializeToString()
    assert CreateSessionRequest.FromString(await sent_in_fallback(request, catalog_node)).session == sent


async def test_the_catalog_gets_an_invalid_request_unchanged():
    assert await sent_in_fallback(b"\xff") == b"\xff"
