"""Logs the refused registrations and heartbeats of the gRPC port."""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

import grpc
from google.protobuf.message import DecodeError
from grpc import aio

from rostra.common.rpc.caller import peer_address
from rostra.common.rpc.handlers import Handlers, undecoded
from rostra.common.rpc.wrapping import with_behaviour
from rostra.gateway.refusal_log import HEARTBEAT, REGISTRATION, RefusalLog
from rostra.v1 import agent_pb2, catalog_pb2


def _service_ids(request: agent_pb2.RegisterServiceRequest) -> dict[str, str]:
    return {"service": request.service.id or request.service.name}


def _check_ids(request: agent_pb2.RegisterCheckRequest) -> dict[str, str]:
    return {"service": request.check.service_id, "check": request.check.check_id or request.check.name}


def _heartbeat_ids(request: agent_pb2.UpdateTtlRequest) -> dict[str, str]:
    return {"check": request.check_id}


def _catalog_ids(request: catalog_pb2.RegisterRequest) -> dict[str, str]:
    registration = request.registration
    return {"node": registration.node.name, "service": registration.service.id or registration.service.name}


class _Method(NamedTuple):
    event: str
    request_type: Any
    ids_of: Callable[[Any], dict[str, str]]


METHODS: Final = {
    "/rostra.v1.AgentService/RegisterService": _Method(REGISTRATION, agent_pb2.RegisterServiceRequest, _service_ids),
    "/rostra.v1.AgentService/RegisterCheck": _Method(REGISTRATION, agent_pb2.RegisterCheckRequest, _check_ids),
    "/rostra.v1.AgentService/UpdateTtl": _Method(HEARTBEAT, agent_pb2.UpdateTtlRequest, _heartbeat_ids),
    "/rostra.v1.CatalogService/Register": _Method(REGISTRATION, catalog_pb2.RegisterRequest, _catalog_ids),
}


def with_refusal_log(handlers: Handlers, log: RefusalLog) -> Handlers:
    """Returns the same methods. Those in ``METHODS`` log each call that fails."""
    return Handlers({path: _logging(each, METHODS[path], log) if path in METHODS else each for path, each in handlers.methods.items()})


def _logging(handler: Any, method: _Method, log: RefusalLog) -> grpc.RpcMethodHandler[Any, Any]:
    async def unary(request: Any, context: Any) -> Any:
        data = undecoded(request)  # read it first: a method that decodes its own request consumes the bytes
        try:
            return await handler.unary_unary(request, context)
        except aio.AbortError:
            if not log.is_limit_reached(method.event):
                ids = method.ids_of(request) if data is None else _decoded_ids(method, data)
                log.write(method.event, ids, _host_of(context), context.code().name, context.details())
            raise

    return with_behaviour(handler, unary, None)


def _decoded_ids(method: _Method, data: bytes) -> dict[str, str]:
    try:
        return method.ids_of(method.request_type.FromString(data))
    except DecodeError:
        return {}


def _host_of(context: Any) -> str:
    """Returns the client's address without its port, which differs for each connection. Empty for a unix socket."""
    peer = peer_address(context)
    return "" if peer.startswith("unix") else peer.rpartition(":")[0].strip("[]")
