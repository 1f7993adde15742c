"""Keeps the default node of new sessions while a server's gateway has failed over from its own (*home*) catalog to another server
(docs/design/views.md#a-servers-own-services). ``Home`` tracks which catalog is in use."""

from typing import Any, Final

from google.protobuf.message import DecodeError
from grpc import aio

from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.identity import Identity
from rostra.v1.sessions_pb2 import CreateSessionRequest
from rostra.views.failover.home import Home

CREATE_SESSION: Final = "/rostra.v1.SessionService/CreateSession"


class HomeSessions:
    """Wraps the channel to the catalog, for ``forward``. It changes only the method that depends on the server that receives it."""

    def __init__(self, channel: aio.Channel, home: Home, identity: Identity) -> None:
        self.unary_stream = channel.unary_stream
        self.stream_stream = channel.stream_stream
        self._channel = channel
        self._home = home
        self._identity = identity

    def unary_unary(self, path: str) -> Any:
        call: Any = self._channel.unary_unary(path)
        if path == CREATE_SESSION:
            return lambda request, **options: call(self._with_node(request), **options)
        return call

    def _with_node(self, data: bytes) -> bytes:
        """Returns the request as the home catalog would complete it: a session without a node belongs to its server."""
        try:
            request = CreateSessionRequest.FromString(data)
        except DecodeError:  # the catalog reports it
            return data
        if request.session.node or request.header.datacenter.lower() not in ("", self._identity.datacenter.lower()):
            return data
        request.session.node = self._home.node or self._identity.name
        if SERF_HEALTH not in request.session.node_checks:
            request.session.node_checks.insert(0, SERF_HEALTH)
        return request.SerializeToString()
