"""The responses that never change: each name is a listener, whose calls all go to the cluster of the same name, whose endpoints come from
the same stream.

Clients get them for every valid name, also if there is no such service. gRPC takes a missing listener for a slow control plane, and would
wait 15 s before a call fails.
"""

from __future__ import annotations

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
    """Returns the listener of a name. That of an invalid name has no route, so that each call fails at once."""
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
