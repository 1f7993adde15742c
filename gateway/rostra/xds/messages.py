"""Builds the xDS resources that never change. Each name has a listener, which routes all calls to the cluster of the same name. That
cluster gets its endpoints from the same stream.

Clients get these for every valid name, even if there is no such service. gRPC would mistake a missing listener for a slow control plane,
and wait 15 s before it fails a call.
"""

from typing import Final

from google.protobuf.any_pb2 import Any
from google.protobuf.message import Message

from rostra.envoy.v3 import discovery_pb2 as envoy
from rostra.xds.resources import CLUSTER, LISTENER, PREFIX

_CONNECTION_MANAGER: Final = f"{PREFIX}extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
_ROUTER: Final = f"{PREFIX}extensions.filters.http.router.v3.Router"


def packed(type_url: str, message: Message) -> Any:
    """Returns a message under Envoy's name for its type."""
    return Any(type_url=type_url, value=message.SerializeToString(deterministic=True))


def listener(name: str, *, is_valid: bool) -> Any:
    """Returns the listener of a name. That of an invalid name has no route, so that each call fails immediately."""
    route = envoy.Route(match=envoy.RouteMatch(prefix=""), route=envoy.RouteAction(cluster=name))
    host = envoy.VirtualHost(name=name, domains=["*"], routes=[route])
    manager = envoy.HttpConnectionManager(
        route_config=envoy.RouteConfiguration(name=name, virtual_hosts=[host] if is_valid else []),
        http_filters=[envoy.HttpFilter(name="router", typed_config=Any(type_url=_ROUTER))],
    )
    return packed(LISTENER, envoy.Listener(name=name, api_listener=envoy.ApiListener(api_listener=packed(_CONNECTION_MANAGER, manager))))


def cluster(name: str) -> Any:
    """Returns the cluster of a name."""
    source = envoy.ConfigSource(ads=envoy.AggregatedConfigSource(), resource_api_version=envoy.API_VERSION_V3)
    found = envoy.Cluster(name=name, type=envoy.DISCOVERY_TYPE_EDS, eds_cluster_config=envoy.EdsClusterConfig(eds_config=source))
    return packed(CLUSTER, found)
