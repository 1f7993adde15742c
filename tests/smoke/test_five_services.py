"""The README's five commands, and a direct gRPC call to each service."""

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

from ..process.harness.defaults import SOON_S
from ..process.harness.deployment import FIVE, dev_services
from ..process.harness.reflection import call

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    with dev_services(tmp_path_factory.mktemp("five")) as started:
        started.start()
        yield started


@pytest.mark.parametrize("role", FIVE)
def test_a_service_logs_once_that_it_is_running(services, role):
    process = services.running[role]
    process.wait_for_line(rf"\[INFO\] +agent: rostra {role} running!$", SOON_S)
    assert process.output.count("running!") == 1


@pytest.mark.parametrize(
    ("role", "port", "method", "fields"),
    [
        ("gossip", 8511, "GossipService/ListMembers", {}),
        ("consensus", 8512, "ConsensusService/GetStatus", {}),
        ("catalog", 8513, "CatalogService/ListNodes", {}),
        ("dns", 8514, "DnsService/Query", {"name": "laptop.node.consul", "type": "A"}),
    ],
)
def test_a_service_responds_at_the_port_that_it_prints_and_at_the_gateway(services, role, port, method, fields):
    name = f"rostra.v1.{method.partition('/')[0]}"
    services.running[role].wait_for_line(f"gRPC: {services.address}:{port}$")
    for address in (f"{services.address}:{port}", services.grpc_address):
        assert "laptop" in str(call(address, method, **fields))
        with grpc.insecure_channel(address) as channel:
            assert name in ProtoReflectionDescriptorDatabase(channel).get_services()
            health = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(service=name), timeout=SOON_S)
            assert health.status == health_pb2.HealthCheckResponse.SERVING
