"""Programs that dial ``xds:///web``: which instances get their calls, while the catalog changes under them."""

from __future__ import annotations

import re
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse
from rostra.xds.resources import ENDPOINTS, METHOD, SERVICE
from rostra.xds.session import MAX_NAMES
from tests.support.waiting import eventually

from ..conftest import Start
from ..harness.defaults import STABLE_LEADER
from ..harness.deployment import HOST, TRUSTING, Deployment, Ports
from ..tls.pki import Pki
from .backends import Backend
from .conftest import Dial

pytestmark = pytest.mark.process

Backends = tuple[Backend, Backend, Backend]


def register(agent: Deployment, backend: Backend, service: str = "web", *, zone: str = "", status: str = "passing", **more: Any) -> None:
    """An instance on a node of its own, with a check."""
    check = {"CheckID": f"up-{backend.name}", "Name": "up", "Status": status, "ServiceID": service}
    described = {"Service": service, "Port": backend.port, **more}
    agent.api.register(f"node-{backend.name}", HOST, NodeMeta={"zone": zone}, Service=described, Check=check)


def figure(agent: Deployment, name: str) -> float:
    found = re.search(rf"^{name} (\S+)$", agent.api.get("/v1/agent/metrics?format=prometheus").text, re.MULTILINE)
    assert found is not None, name
    return float(found[1])


@pytest.fixture
def node(node: Deployment) -> Iterator[Deployment]:
    """The shared node, which has its catalog back after the test. The clients judge each answer, so they must have refused none."""
    yield node
    for name in "abc":
        node.api.deregister(f"node-{name}")
    assert figure(node, "rostra_xds_refusals_total") == 0


def test_every_instance_answers_under_each_of_its_names(node: Deployment, dial: Dial, backends: Backends) -> None:
    a, b, _ = backends
    register(node, a, Tags=["v1"])
    register(node, b)
    caller = dial(node)
    for name, who in (("web", {"a", "b"}), ("v1.web", {"a"}), ("web.service.consul", {"a", "b"})):
        if len(who) > 1:  # round robin skips an instance until its connection is ready
            for each in sorted(who):
                caller.do("until", name, each)
        done = caller.do("call", name, 20)
        assert (set(done["answers"]), done["errors"]) == (who, {})


def test_an_unknown_or_invalid_name_fails_at_once_and_is_served_as_soon_as_it_exists(
    node: Deployment, dial: Dial, backends: Backends
) -> None:
    caller = dial(node)
    for name, reason in (("web", "contains no localities"), ("web:80", "could not find VirtualHost")):
        done = caller.do("call", name, 1)
        (error,) = done["errors"]
        assert error.startswith("UNAVAILABLE")
        assert reason in error  # without a listener, gRPC would give another reason, after 15 s
    register(node, backends[0])
    assert caller.do("wait", "web") == "a"


@pytest.mark.parametrize(("node", "language"), [("dev agent", "node"), ("six processes", "python")], indirect=["node"])
def test_no_call_fails_while_instances_fail_drain_leave_and_are_registered_with_bad_data(
    node: Deployment, dial: Dial, backends: Backends
) -> None:
    a, b, c = backends
    register(node, a)
    register(node, b)
    caller = dial(node)
    caller.do("load", "web")
    register(node, a, status="critical")
    only(caller, "b")
    load_reaches(caller, "b")
    register(node, a)
    caller.do("until", "web", "a")
    maintenance = {"Node": "node-b", "CheckID": "_node_maintenance", "Name": "maintenance", "Status": "critical"}
    node.api.register("node-b", HOST, Check=maintenance)
    only(caller, "a")
    load_reaches(caller, "a")
    for number, bad in enumerate(
        ({"Address": "web.example.com", "Port": 80}, {"Port": a.port}, {"Port": 0}, {"Port": 1, "Address": "::1%lo"})
    ):
        node.api.register("node-a", HOST, SkipNodeUpdate=True, Service={"Service": "web", "ID": f"bad-{number}", **bad})
    register(node, c)
    caller.do("until", "web", "c")
    node.api.deregister("node-a")
    only(caller, "c")
    load_reaches(caller, "c")
    done = caller.do("stop")
    assert done["errors"] == {}
    assert set(done["answers"]) == {"a", "b", "c"}


def load_reaches(caller: Any, name: str) -> None:
    """The background calls pause, so they could miss a short phase of the test."""
    eventually(lambda: name in caller.do("reached"), 5.0, f"{name} answers a background call")


def only(caller: Any, name: str) -> None:
    """Waits until no other instance gets calls."""
    eventually(lambda: set(caller.do("call", "web", 10)["answers"]) == {name}, 5.0, f"only {name} gets calls")


def test_a_call_under_way_ends_although_its_instance_has_left(node: Deployment, dial: Dial, backends: Backends) -> None:
    a, b, _ = backends
    register(node, a)
    caller = dial(node)
    caller.do("hold", "web")
    assert a.is_holding.wait(10)
    register(node, b)
    node.api.deregister("node-a")
    only(caller, "b")
    a.release.set()
    assert caller.do("held") == "a"


def test_weights_share_the_calls_and_the_near_zone_comes_first(node: Deployment, dial: Dial, backends: Backends) -> None:
    a, b, c = backends
    register(node, a, zone="east", Weights={"Passing": 1, "Warning": 1})
    register(node, b, zone="east", Weights={"Passing": 5, "Warning": 1})
    register(node, c, zone="west")
    near = dial(node, "-zone=east")
    near.do("until", "web", "a")
    near.do("until", "web", "b")
    done = near.do("call", "web", 1500)["answers"]  # gRPC picks at random; the limits are over four standard deviations away
    assert set(done) == {"a", "b"}
    assert 3.5 < done["b"] / done["a"] < 7
    for name in "ab":
        node.api.deregister(f"node-{name}")
    only(near, "c")


@pytest.mark.parametrize("language", ["python", "node"])
def test_a_restart_of_the_agent_fails_no_call(start_durable: Start, dial: Dial, backends: Backends) -> None:
    agent = start_durable()
    a, b, c = backends
    register(agent, a)
    assert agent.api.put("/v1/agent/service/register", {"Name": "web", "Address": HOST, "Port": b.port, "Check": {"TTL": "1h"}}).is_success
    assert agent.api.put("/v1/agent/check/pass/service:web").is_success
    caller = dial(agent)
    caller.do("until", "web", "b")
    caller.do("load", "web")
    agent.kill()
    agent.start()
    agent.only.send(signal.SIGTERM)
    agent.only.wait()
    agent.start()
    register(agent, c)
    caller.do("until", "web", "c")
    agent.api.deregister("node-a")
    done = caller.do("stop")
    assert done["errors"] == {}
    caller.do("until", "web", "c")


def test_an_agent_without_servers_serves_what_it_knows_and_lets_programs_go_on_for_the_rest(
    agent: Deployment, start_dev: Start, dial: Dial, backends: Backends, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    a, b, _ = backends
    ports = Ports.free()
    command = ["agent", f"-data-dir={tmp_path / 'data'}", f"-bind={HOST}", "-node=first", STABLE_LEADER, *ports.flags()]
    first, then = Deployment(tmp_path / "first", "first", ports, {"agent": command}), f"-grpc-addr={agent.grpc_address}"
    request.addfinalizer(first.stop)
    request.addfinalizer(lambda: agent.api.deregister("node-b"))
    first.start_one("agent").wait_for_line("gRPC port listening")
    register(agent, b)
    register(agent, b, "db")
    assert dial(first, then).do("call", "web", 1)["answers"] == {"b": 1}, "it never had a server"

    server = start_dev(TRUSTING)
    register(server, a)
    eventually(lambda: first.api.put(f"/v1/agent/join/{HOST}:{server.ports.serf_lan}").is_success, 20.0, "the agent joins")
    first.wait_until_ready()
    running = dial(first, then)
    assert running.do("wait", "web") == "a"
    running.do("load", "web")
    server.kill()
    new = dial(first, then)
    assert new.do("call", "db", 1)["answers"] == {"b": 1}
    assert new.do("call", "web", 1)["answers"] == {"a": 1}
    first.kill()
    first.start_one("agent").wait_for_line("gRPC port listening")
    (error,) = dial(first).do("call", "web", 1)["errors"]
    assert "reaches no server" in error
    done = running.do("stop")
    assert (set(done["answers"]), done["errors"]) == ({"a"}, {})


RULES = """
acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = "root" agent = "root" dns = "root" }
}
"""


def test_the_agents_token_for_dns_decides_what_is_found(
    start_dev: Start, dial: Dial, backends: Backends, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret = "3d8c7a4e-1f0b-4a52-9d0c-0c2f6f2a9b11"
    agent = start_dev(f"-hcl={RULES}", token="root")
    rules = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'
    assert agent.api.put("/v1/acl/policy", {"Name": "web", "Rules": rules}).is_success
    assert agent.api.put("/v1/acl/token", {"SecretID": secret, "Policies": [{"Name": "web"}]}).is_success
    assert agent.api.put("/v1/agent/token/dns", {"Token": secret}).is_success
    register(agent, backends[0])
    register(agent, backends[1], "db")
    caller = dial(agent)
    assert caller.do("wait", "web") == "a"
    monkeypatch.setenv("GRPC_EXPERIMENTAL_XDS_DATA_ERROR_HANDLING", "true")
    (error,) = dial(agent).do("call", "db", 1)["errors"]
    assert "lacks permission 'service:read' on \"db\"" in error
    caller.do("load", "web")
    assert agent.api.put("/v1/acl/policy", {"Name": "more", "Rules": 'service "db" { policy = "read" }'}).is_success
    token = agent.api.get("/v1/acl/token/self", headers={"X-Consul-Token": secret}).json()
    more = {**token, "Policies": [{"Name": "web"}, {"Name": "more"}]}
    assert agent.api.put(f"/v1/acl/token/{token['AccessorID']}", more).is_success
    assert caller.do("wait", "db") == "b"
    assert agent.api.put("/v1/agent/token/dns", {"Token": ""}).is_success
    agent.only.wait_for_line("may not find a service.*web")
    assert caller.do("call", "web", 50)["answers"] == {"a": 50}, "a program keeps the instances that it knows"
    assert caller.do("stop")["errors"] == {}


def test_program_and_agent_check_each_others_certificates(start_dev: Start, dial: Dial, backends: Backends, tmp_path: Path) -> None:
    ours, another = Pki(tmp_path / "ours"), Pki(tmp_path / "another")
    agent = start_dev(ours.block("grpc", more="verify_incoming = true"))
    certificate, key = ours.make("client")
    shown = f"-client-cert={certificate}", f"-client-key={key}"
    register(agent, backends[0])
    assert dial(agent, f"-ca-file={ours.ca_file}", *shown).do("wait", "web") == "a"
    for flags in ((f"-ca-file={another.ca_file}", *shown), (f"-ca-file={ours.ca_file}",)):
        (error,) = dial(agent, *flags).do("call", "web", 1)["errors"]
        assert error.startswith("UNAVAILABLE")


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
