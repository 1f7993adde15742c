"""Programs that dial ``xds:///web``: which instances get their calls, while the catalog changes under them."""

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse
from rostra.xds.resources import ENDPOINTS, METHOD, SERVICE
from rostra.xds.session import MAX_NAMES

from ..conftest import Start
from ..harness.deployment import Deployment
from . import scenes
from .backends import Backend
from .conftest import Dial

pytestmark = pytest.mark.process

type Backends = tuple[Backend, Backend, Backend]


@pytest.fixture
def node(node: Deployment) -> Iterator[Deployment]:
    """The shared node, which has its catalog back after the test. The clients judge each response, so they must have refused none."""
    yield node
    for name in "abc":
        node.api.deregister(f"node-{name}")
    assert scenes.figure(node, "rostra_xds_refusals_total") == 0


def test_every_instance_answers_under_each_of_its_names(node: Deployment, dial: Dial, backends: Backends) -> None:
    scenes.each_name_resolves(node, dial, backends)


def test_an_unknown_or_invalid_name_fails_at_once_and_is_served_as_soon_as_it_exists(
    node: Deployment, dial: Dial, backends: Backends
) -> None:
    scenes.unknown_names_fail_immediately(node, dial, backends, unknown="contains no localities", invalid="could not find VirtualHost")


@pytest.mark.parametrize(("node", "language"), [("dev agent", "node"), ("six processes", "python")], indirect=["node"])
def test_no_call_fails_while_instances_fail_drain_leave_and_are_registered_with_bad_data(
    node: Deployment, dial: Dial, backends: Backends
) -> None:
    scenes.instances_fail_drain_and_leave(node, dial, backends)


def test_a_call_under_way_ends_although_its_instance_has_left(node: Deployment, dial: Dial, backends: Backends) -> None:
    scenes.a_call_outlives_its_instance(node, dial, backends)


def test_weights_share_the_calls_and_the_callers_zone_comes_first(node: Deployment, dial: Dial, backends: Backends) -> None:
    scenes.weights_and_zones_apply(node, dial, backends)


def test_no_call_fails_while_a_zone_drains_and_returns(node: Deployment, dial: Dial, backends: Backends) -> None:
    scenes.a_zone_drains_and_returns(node, dial, backends)


@pytest.mark.parametrize("language", ["python", "node"])
def test_a_restart_of_the_agent_fails_no_call(start_durable: Start, dial: Dial, backends: Backends) -> None:
    scenes.the_agent_restarts(start_durable, dial, backends)


def test_an_agent_without_servers_serves_what_it_knows_and_lets_programs_go_on_for_the_rest(
    agent: Deployment, start_dev: Start, dial: Dial, backends: Backends, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    scenes.clients_fall_back_to_the_next_agent(agent, start_dev, dial, backends, tmp_path, request)


def test_the_agents_token_for_dns_decides_what_is_found(
    start_dev: Start, dial: Dial, backends: Backends, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GRPC_EXPERIMENTAL_XDS_DATA_ERROR_HANDLING", "true")
    scenes.the_dns_token_decides(start_dev, dial, backends, denied="lacks permission 'service:read' on \"db\"")


def test_program_and_agent_check_each_others_certificates(start_dev: Start, dial: Dial, backends: Backends, tmp_path: Path) -> None:
    scenes.both_sides_verify_certificates(start_dev, dial, backends, tmp_path)


def test_too_many_names_end_a_stream_and_incremental_xds_is_not_served(agent: Deployment) -> None:
    names = [f"web-{number}" for number in range(MAX_NAMES + 1)]
    with grpc.insecure_channel(agent.grpc_address) as channel:
        for method, code, text in ((METHOD, "INVALID_ARGUMENT", "resource_names"), ("DeltaAggregatedResources", "UNIMPLEMENTED", "")):
            ask = channel.stream_stream(
                f"/{SERVICE}/{method}",
                request_serializer=DiscoveryRequest.SerializeToString,
                response_deserializer=DiscoveryResponse.FromString,
            )
            with pytest.raises(grpc.RpcError) as refused:
                next(ask(iter([DiscoveryRequest(type_url=ENDPOINTS, resource_names=names)]), timeout=20))
            assert (refused.value.code().name, text in refused.value.details()) == (code, True)
