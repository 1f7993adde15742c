"""Gives the sessions of gRPC clients the lock delay and the check that they would have over HTTP.

The catalog cannot do this, because the HTTP API uses the same method for a session that explicitly has neither.
"""

from typing import Any

import grpc
from google.protobuf.message import DecodeError

from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.proto_keys import session_from_proto
from rostra.common.model.sessions import DEFAULT_LOCK_DELAY_NS, has_ttl
from rostra.common.rpc.handlers import SMALL_REQUEST_BYTES, Handlers
from rostra.gateway.grpc_port.home_sessions import CREATE_SESSION
from rostra.v1.sessions_pb2 import CreateSessionRequest


def with_session_defaults(handlers: Handlers) -> Handlers:
    """Returns the same methods. ``CreateSession`` receives its requests with the defaults filled in."""
    handler: Any = handlers.methods.get(CREATE_SESSION)
    if handler is None:
        return handlers
    decode = handler.request_deserializer or bytes
    method = grpc.unary_unary_rpc_method_handler(handler.unary_unary, lambda data: decode(_completed(data)), handler.response_serializer)
    return Handlers({**handlers.methods, CREATE_SESSION: method})


def _completed(data: bytes) -> bytes:
    if len(data) > SMALL_REQUEST_BYTES:  # decoding it could block the event loop
        return data
    try:
        request = CreateSessionRequest.FromString(data)
    except DecodeError:  # the catalog reports it
        return data
    session = request.session
    session.lock_delay_ns = session.lock_delay_ns or DEFAULT_LOCK_DELAY_NS
    can_end = session.node_checks or session.service_checks or session.checks or has_ttl(session_from_proto(session))
    if session.node and not can_end:  # a session without a node gets the check together with its node
        session.node_checks.append(SERF_HEALTH)
    return request.SerializeToString()
