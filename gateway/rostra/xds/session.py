"""The protocol of one stream: "state of the world" (https://www.envoyproxy.io/docs/envoy/latest/api-docs/xds_protocol).

A client subscribes to names of a type. It acknowledges each response with a request that has the response's nonce, and an error if it
rejects the response. The caller sends ``next_response()`` until it is None, each time something has changed.
"""

from collections.abc import Set
from typing import Final

from google.protobuf.any_pb2 import Any
from msgspec import Struct

from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse, ResourceError, ResourceName, Status
from rostra.errors import BadRequest
from rostra.xds.messages import cluster, listener
from rostra.xds.names import Names
from rostra.xds.resources import CLUSTER, ENDPOINTS, LISTENER, Endpoints

MAX_NAMES: Final = 256
"""Maximum number of names of one type on a stream. gRPC clients open a stream for each name that they dial."""

_PERMISSION_DENIED: Final = 7  # the status code of gRPC
_NOTHING: Final[frozenset[str]] = frozenset()


class _Subscription(Struct):
    """What the client wants of one type. ``nonce`` is that of the last response, and ``is_due`` says whether a response with all names must
    be sent."""

    names: frozenset[str] = _NOTHING
    nonce: str = ""
    is_due: bool = False


class Session:
    """The protocol state of one stream. ``zone`` is the client's zone, or empty if unknown."""

    __slots__ = ("_due", "_last_nonce", "_names", "_subscriptions", "zone")

    def __init__(self, names: Names) -> None:
        self.zone = ""
        self._names = names
        self._subscriptions: dict[str, _Subscription] = {}
        self._due: dict[str, Endpoints] = {}
        """The endpoints that have not been sent yet, by name."""
        self._last_nonce = 0

    @property
    def watched(self) -> Set[str]:
        """The names whose endpoints the client wants."""
        found = self._subscriptions.get(ENDPOINTS)
        return found.names if found is not None else _NOTHING

    @property
    def dialed(self) -> Set[str]:
        """The names of all types. A client requests the endpoints of a name only after it has its listener and its cluster."""
        return _NOTHING.union(*(found.names for found in self._subscriptions.values()))

    def receive(self, request: DiscoveryRequest) -> bool:
        """Processes a request. Returns whether a response may be due or ``watched`` has changed. Raises ``BadRequest`` if it has too many
        names."""
        if request.type_url not in (LISTENER, CLUSTER, ENDPOINTS):
            return False  # no response of ours refers to another type
        if request.HasField("node"):
            self.zone = request.node.locality.zone
        if len(request.resource_names) > MAX_NAMES:
            raise BadRequest(f"resource_names: exceeds the limit of {MAX_NAMES} names per stream", field="resource_names")
        found = self._subscriptions.get(request.type_url)
        if found is None:
            found = self._subscriptions[request.type_url] = _Subscription(is_due=True)
        elif request.response_nonce != found.nonce:
            return False  # the client has not seen the last response yet, and will acknowledge that one too
        names = frozenset(request.resource_names)
        if names == found.names and not found.is_due:
            return False
        found.is_due = found.is_due or not names <= found.names
        found.names = names
        return True

    def change(self, name: str, endpoints: Endpoints) -> None:
        """Queues the new endpoints of a watched name. They replace earlier ones that have not been sent yet."""
        self._due[name] = endpoints

    def next_response(self) -> DiscoveryResponse | None:
        """Returns the next response; None if the client has everything that there is."""
        for type_url in (LISTENER, CLUSTER):
            found = self._subscriptions.get(type_url)
            if found is not None and found.is_due:
                found.is_due = False
                return self._respond(type_url, "1", [self._resource(type_url, name) for name in sorted(found.names)])
        while self._due:
            name, endpoints = self._due.popitem()
            if name not in self.watched:
                continue
            if endpoints.resource is not None:
                return self._respond(ENDPOINTS, endpoints.version, [endpoints.resource])
            response = self._respond(ENDPOINTS, endpoints.version, [])
            reason = Status(code=_PERMISSION_DENIED, message=endpoints.refusal)
            response.resource_errors.append(ResourceError(resource_name=ResourceName(name=name), error_detail=reason))
            return response
        return None

    def _resource(self, type_url: str, name: str) -> Any:
        return cluster(name) if type_url == CLUSTER else listener(name, is_valid=self._names.find(name) is not None)

    def _respond(self, type_url: str, version: str, resources: list[Any]) -> DiscoveryResponse:
        self._last_nonce += 1
        nonce = self._subscriptions[type_url].nonce = str(self._last_nonce)
        return DiscoveryResponse(version_info=version, resources=resources, type_url=type_url, nonce=nonce)
