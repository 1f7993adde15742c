"""``near`` in the lists of gRPC. tests/unit/agent/paths compares the order with that of HTTP."""

import grpc
import pytest
from grpc import aio

from rostra.common.model.coordinates import Coordinate
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.handlers import Handlers
from rostra.errors import Unavailable
from rostra.gateway.grpc_port.near_agent import REQUESTS, with_near_agent

from ..conftest import stop
from ..guarded import settings, start, token
from .paging import RULES, ask, entries

LISTS = [("ListNodes", {}), ("ListServiceInstances", {"service": "web"}), ("ListChecks", {"service": "web"})]


@pytest.fixture
async def world(tmp_path):
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


@pytest.mark.parametrize(("name", "fields"), LISTS)
async def test_sorted_needs_a_visible_origin_with_a_coordinate(world, monkeypatch, name, fields):
    async def of_members(*_):
        return {"hidden": Coordinate()}

    async def unavailable(*_):
        raise Unavailable("gossip is down")

    limited = await token(world, RULES)
    monkeypatch.setattr(GossipClient, "list_coordinates", of_members)
    for near in ("n1", "", "unknown", "hidden"):
        assert (await ask(world, name, limited, near=near, **fields)).sorted == (near == "n1")
    monkeypatch.setattr(GossipClient, "list_coordinates", unavailable)
    response = await ask(world, name, near="n1", **fields)
    assert (len(entries(response)), response.sorted) == (1, False)


@pytest.mark.ci
@pytest.mark.parametrize(("name", "fields"), LISTS)
async def test_pages_by_distance_are_refused_before_the_read_blocks(world, name, fields):
    with pytest.raises(aio.AioRpcError, match='"paged" cannot be set with "near"') as refused:
        await ask(world, name, near="n1", paged=True, options={"wait_index": 10**9}, **fields)
    assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT


@pytest.mark.parametrize("path", REQUESTS)
def test_a_forwarded_request_names_the_agent_that_received_it(path):
    request, forwarded = REQUESTS[path], Handlers({path: grpc.unary_unary_rpc_method_handler(print)})
    read = with_near_agent(forwarded, "client-1").methods[path].request_deserializer
    own = request(near="_agent").SerializeToString()
    assert request.FromString(read(own)).near == "client-1"
    for other in (request(near="n2", after=own.decode()).SerializeToString(), own + b"\xff"):
        assert read(other) == other
