"""The responses are byte for byte those that Envoy's own messages give. They were made once with xds-protos 1.85.0."""

from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance, Weights
from rostra.common.model.topics import Entry
from rostra.xds.endpoints import any_instance, assign
from rostra.xds.messages import cluster, listener, packed
from rostra.xds.resources import ENDPOINTS

LISTENER_OF_ENVOY = (
    b"\n5type.googleapis.com/envoy.config.listener.v3.Listener\x12\xe3\x01\n\x03"
    b"web\x9a\x01\xda\x01\n\xd7\x01\netype.googleapis.com/envoy.extensions.filters.net"
    b'work.http_connection_manager.v3.HttpConnectionManager\x12n"\x1c\n\x03w'
    b'eb\x12\x15\n\x03web\x12\x01*\x1a\x0b\n\x02\n\x00\x12\x05\n\x03web*N\n\x06router"D\nBtype.googleapis.com/e'
    b"nvoy.extensions.filters.http.router.v3.Router"
)
CLUSTER_OF_ENVOY = b"\n3type.googleapis.com/envoy.config.cluster.v3.Cluster\x12\x0f\n\x03web\x10\x03\x1a\x06\n\x04\x1a\x000\x02"
ENDPOINTS_OF_ENVOY = (
    b"\nBtype.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAs"
    b'signment\x12t\n\x03web\x12@\n\x06\x12\x01a\x1a\x013\x12\x18\n\x10\n\x0e\n\x0c\x12\x0810.0.0.1\x18P\x10\x01"\x02\x08\x03\x12\x18\n\x10\n\x0e\n\x0c\x12'
    b'\x0810.0.0.2\x18P\x10\x03"\x02\x08\x03\x1a\x02\x08\x03\x12+\n\x06\x12\x01b\x1a\x011\x12\x1b\n\x13\n\x11\n\x0f\x12\x0b2001:db8::1\x18P\x10\x01"\x02\x08\x01'
    b"\x1a\x02\x08\x01(\x01"
)


def test_a_listener_sends_all_calls_to_its_cluster() -> None:
    assert listener("web", is_valid=True).SerializeToString() == LISTENER_OF_ENVOY


def test_a_cluster_has_its_endpoints_from_the_same_stream() -> None:
    assert cluster("web").SerializeToString() == CLUSTER_OF_ENVOY


def test_endpoints_have_zones_weights_priorities_and_states() -> None:
    def instance(address: str, zone: str, weight: int, *checks: Check) -> Entry:
        node = Node(f"n{address}", address, meta={"zone": zone})
        return Entry(address, 1, ServiceInstance(node, Service("web", "web", port=80, weights=Weights(passing=weight)), checks))

    maintenance = Check("n", "_node_maintenance", "", HealthStatus.CRITICAL)
    entries = [instance("10.0.0.1", "a", 3), instance("10.0.0.2", "a", 3, maintenance), instance("2001:DB8:0::1", "b", 1)]
    found = assign("web", list(map(any_instance, entries)), "", "a")
    assert packed(ENDPOINTS, found.resource).SerializeToString() == ENDPOINTS_OF_ENVOY
