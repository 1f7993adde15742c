"""Requests for what a gateway loads at first use."""

from queue import SimpleQueue

import grpc

from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse
from rostra.xds.resources import ENDPOINTS, METHOD, SERVICE
from tests.support.pressure import stretched

from .harness.defaults import SOON_S
from .harness.machines import Machine, Site

LATE_PATHS = (
    "/", "/v1/openapi.json", "/ui/", "/v1/console/services", "/v1/acl/tokens", "/v1/operator/raft/configuration", "/v1/operator/secrets",
    "/v1/snapshot", "/v1/agent/metrics?format=prometheus", "/v1/catalog/nodes?filter=Node+matches+%22.%22", "/v1/kv-history/a",
)  # fmt: skip


def endpoints_over_xds(site: Site, client: Machine) -> DiscoveryResponse:
    with grpc.insecure_channel(f"{client.host}:{site.ports.grpc}") as channel:
        stream = channel.stream_stream(f"/{SERVICE}/{METHOD}", DiscoveryRequest.SerializeToString, DiscoveryResponse.FromString)
        requests: SimpleQueue[DiscoveryRequest | None] = SimpleQueue()
        requests.put(DiscoveryRequest(type_url=ENDPOINTS, resource_names=["consul"]))
        try:
            return next(stream(iter(requests.get, None), timeout=stretched(SOON_S), metadata=[("x-consul-token", site.token)]))
        finally:
            requests.put(None)
