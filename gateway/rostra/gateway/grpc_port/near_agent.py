"""Resolves ``near = "_agent"`` at the gRPC port, because the catalog that serves a list does not know which agent received the request."""

from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError

from rostra.common.rpc.handlers import SMALL_REQUEST_BYTES, Handlers
from rostra.v1 import catalog_pb2

REQUESTS: Final = {
    "/rostra.v1.CatalogService/ListNodes": catalog_pb2.ListNodesRequest,
    "/rostra.v1.CatalogService/ListServiceInstances": catalog_pb2.ListServiceInstancesRequest,
    "/rostra.v1.CatalogService/ListChecks": catalog_pb2.ListChecksRequest,
}
AGENT: Final = "_agent"


def with_near_agent(handlers: Handlers, node: str) -> Handlers:
    """Returns the same methods. In requests for lists, ``node`` replaces "_agent"."""
    return Handlers({path: _resolving(each, REQUESTS[path], node) if path in REQUESTS else each for path, each in handlers.methods.items()})


def _resolving(handler: Any, request: Any, node: str) -> grpc.RpcMethodHandler[Any, Any]:
    decode = handler.request_deserializer or bytes
    placeholder, resolved = request(near=AGENT).SerializeToString(), request(near=node).SerializeToString()

    def names_agent(data: bytes) -> bool:
        try:
            return len(data) <= SMALL_REQUEST_BYTES and placeholder in data and request.FromString(data).near == AGENT
        except DecodeError:  # the catalog reports it
            return False

    def read(data: bytes) -> Any:
        return decode(data + resolved if names_agent(data) else data)  # the last value of a field takes effect

    return grpc.unary_unary_rpc_method_handler(handler.unary_unary, read, handler.response_serializer)
