"""A method may return its response already encoded."""

import pytest

from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.v1 import catalog_pb2, catalog_pb2_grpc

NODES = catalog_pb2.ListNodesResponse(nodes=[{"name": "a"}])
PART = catalog_pb2.WatchServiceInstancesResponse(more=True)


class Encoding(catalog_pb2_grpc.CatalogServiceServicer):
    async def ListNodes(self, request, context):  # noqa: N802
        return NODES.SerializeToString()

    async def WatchServiceInstances(self, request, context):  # noqa: N802
        yield PART.SerializeToString()
        yield b""
        yield PART


@pytest.fixture
def handlers():
    handlers = Handlers()
    handlers.add(catalog_pb2_grpc.add_CatalogServiceServicer_to_server, Encoding())
    return handlers


@pytest.mark.parametrize("verify", [False, True])
async def test_a_caller_in_the_process_gets_messages(handlers, verify):
    channel, request = InProcessChannel(handlers, verify=verify), catalog_pb2.WatchServiceInstancesRequest()
    stub = catalog_pb2_grpc.CatalogServiceStub(channel)
    assert await stub.ListNodes(catalog_pb2.ListNodesRequest()) == NODES
    for parts in (stub.WatchServiceInstances(request), channel.stream_inline("/rostra.v1.CatalogService/WatchServiceInstances", request)):
        assert [part.more async for part in parts] == [True, False, True]


def test_a_socket_gets_the_same_bytes(handlers):
    serialize = handlers.methods["/rostra.v1.CatalogService/ListNodes"].response_serializer
    encoded = serialize(NODES)
    assert catalog_pb2.ListNodesResponse.FromString(encoded) == NODES
    assert serialize(encoded) is encoded
