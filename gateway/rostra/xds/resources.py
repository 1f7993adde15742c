"""The names of Envoy's method and resource types, and the endpoints of a name as a client gets them."""

from typing import Final

from google.protobuf.any_pb2 import Any
from msgspec import Struct

SERVICE: Final = "envoy.service.discovery.v3.AggregatedDiscoveryService"
METHOD: Final = "StreamAggregatedResources"

PREFIX: Final = "type.googleapis.com/envoy."
LISTENER: Final = f"{PREFIX}config.listener.v3.Listener"
CLUSTER: Final = f"{PREFIX}config.cluster.v3.Cluster"
ENDPOINTS: Final = f"{PREFIX}config.endpoint.v3.ClusterLoadAssignment"


class Endpoints(Struct, frozen=True):
    """The endpoints of a name. ``version`` is only informational. Without a ``resource``, ``refusal`` says why the client may not have
    them."""

    version: str
    resource: Any | None
    refusal: str = ""
