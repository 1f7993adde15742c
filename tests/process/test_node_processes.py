"""A node knows its processes, and a command reaches all of them: in one agent, in six processes, and with an edge that has no data
directory. All processes of a node read one configuration directory, and have the same metrics port."""

import itertools
import json
import math
import re
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import grpc
import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from rostra.v1 import processes_pb2, processes_pb2_grpc
from rostra.version import VERSION
from tests.support.waiting import eventually

from .harness.deployment import HOST, ROLES, Deployment, core_and_edge, durable_agent, six_processes
from .harness.http import PLAIN

pytestmark = pytest.mark.process

MANAGEMENT: Final = "5c1f6d0e-7a55-4b7e-9d0c-3f2a8e41b6a7"
LIMIT_S: Final = 40.0
SHAPES: Final[dict[str, Callable[[Path], Deployment]]] = {"agent": durable_agent, "six": six_processes, "edge": core_and_edge}


def configure(node: Deployment, **settings: Any) -> None:
    tokens = dict.fromkeys(("initial_management", "agent", "default"), MANAGEMENT)
    acl = {"enabled": True, "default_policy": "deny", "enable_token_persistence": True, "tokens": tokens}
    (node.directory / "config").mkdir(exist_ok=True)
    (node.directory / "config/all.json").write_text(json.dumps({"acl": acl, "performance": {"rpc_hold_timeout": "3s"}, **settings}))


def processes(node: Deployment) -> list[dict[str, Any]]:
    listed: list[dict[str, Any]] = node.api.get("/v1/agent/processes").raise_for_status().json()
    return listed


def states(node: Deployment) -> dict[str, str]:
    return {role: each["State"] for each in processes(node) for role in each["Roles"]}


def make_whole(node: Deployment) -> None:
    node.start(LIMIT_S)
    eventually(lambda: states(node) == dict.fromkeys(ROLES, "running"), LIMIT_S, "every role is listed as running")


@pytest.fixture(scope="module")
def started(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[str], Deployment]]:
    nodes: dict[str, Deployment] = {}

    def start(shape: str) -> Deployment:
        if shape not in nodes:
            node = nodes[shape] = SHAPES[shape](tmp_path_factory.mktemp(shape))
            node.commands = {name: [*command, f"-config-dir={node.directory}/config"] for name, command in node.commands.items()}
            node.metrics_ports = dict.fromkeys(node.commands, min(node.metrics_ports.values()))
            node.api.act_for(MANAGEMENT)
            configure(node)
        make_whole(nodes[shape])
        return nodes[shape]

    yield start
    for node in nodes.values():
        node.stop()


@pytest.fixture(params=SHAPES)
def whole(request: pytest.FixtureRequest, started: Callable[[str], Deployment]) -> Deployment:
    return started(request.param)


@pytest.fixture
def six(started: Callable[[str], Deployment]) -> Deployment:
    return started("six")


def without_token(node: Deployment, path: str = "/v1/agent/processes") -> int:
    return httpx.get(f"http://{node.http_address}{path}", timeout=LIMIT_S, **PLAIN).status_code


def set_token(node: Deployment, slot: str, secret: str) -> httpx.Response:
    return node.api.put(f"/v1/agent/token/{slot}", {"Token": secret})


def own_member(node: Deployment) -> dict[str, Any]:
    member: dict[str, Any] = node.api.get("/v1/agent/members").raise_for_status().json()[0]
    return member


def serf_health(node: Deployment) -> tuple[str, str]:
    checks = node.api.get(f"/v1/health/node/{node.node}").raise_for_status().json()
    return next((check["Status"], check["Output"]) for check in checks if check["CheckID"] == "serfHealth")


def test_each_process_is_listed_over_http_and_grpc(whole: Deployment) -> None:
    listed = processes(whole)
    assert {each["PID"] for each in listed} == {each.pid for each in whole.running.values()}
    assert all(each["Version"] == VERSION and each["Address"] and each["Host"] for each in listed)
    with grpc.insecure_channel(whole.grpc_address, options=[("grpc.enable_http_proxy", 0)]) as channel:
        response = processes_pb2_grpc.NodeServiceStub(channel).ListProcesses(processes_pb2.ListProcessesRequest(), timeout=LIMIT_S)
    assert [each.name for each in response.processes] == [each["Name"] for each in listed]


def test_the_process_that_has_the_shared_metrics_port_reports_it_so_that_no_other_warns(whole: Deployment) -> None:
    def listeners() -> list[str]:
        response = stub.ListProcesses(processes_pb2.ListProcessesRequest(), timeout=LIMIT_S)
        return [each.name for each in response.processes if each.metrics_address]

    with grpc.insecure_channel(whole.grpc_address, options=[("grpc.enable_http_proxy", 0)]) as channel:
        stub = processes_pb2_grpc.NodeServiceStub(channel)
        assert len(eventually(listeners, LIMIT_S)) == 1
    assert [name for name, each in whole.running.items() if "metrics port: cannot listen" in each.output] == []


def test_a_reload_reaches_dns_and_the_gateway(whole: Deployment) -> None:
    def seen() -> tuple[int, int]:
        headers = {"Origin": f"http://{whole.http_address}"}
        written = httpx.put(f"http://{whole.http_address}/v1/kv/a", headers=headers, timeout=LIMIT_S, **PLAIN)
        return whole.dns.ask("consul.service.consul", "A").answer[0].ttl, written.status_code

    configure(whole, dns_config={"service_ttl": {"*": "33s"}}, ui_config={"read_only": True})
    whole.api.put("/v1/agent/reload").raise_for_status()
    assert eventually(seen, LIMIT_S, "both answer") == (33, 403)
    configure(whole)
    whole.api.put("/v1/agent/reload").raise_for_status()
    eventually(lambda: seen() == (0, 200), LIMIT_S, "both have the first settings again")


def test_a_token_reaches_dns_and_the_gateway_and_outlasts_a_reload(whole: Deployment) -> None:
    assert without_token(whole) == 200
    set_token(whole, "default", "anonymous").raise_for_status()
    assert without_token(whole) == 403
    eventually(lambda: whole.dns.addresses(f"{whole.node}.node.consul") == [], LIMIT_S, "DNS has no rights")
    set_token(whole, "dns", MANAGEMENT).raise_for_status()
    whole.api.put("/v1/agent/reload").raise_for_status()
    eventually(lambda: whole.dns.addresses(f"{whole.node}.node.consul") == [HOST], LIMIT_S, "DNS has its token")
    assert without_token(whole) == 403
    if "edge" in whole.running:
        whole.running["edge"].kill()
        make_whole(whole)
        assert without_token(whole) == 403
    set_token(whole, "default", MANAGEMENT).raise_for_status()


def test_the_monitor_has_the_lines_of_all_processes(whole: Deployment) -> None:
    url, seen = f"http://{whole.http_address}/v1/agent/monitor?loglevel=debug", []
    with httpx.stream("GET", url, timeout=LIMIT_S, **PLAIN) as monitor:
        lines = monitor.iter_lines()

        def reloads_of_one_round() -> int:
            """A token that is set twice is logged only by the local role, and so marks the end of the round."""
            whole.api.put("/v1/agent/reload").raise_for_status()
            set_token(whole, "replication", "").raise_for_status()
            for line in lines:
                seen.append(line)
                if "agent token removed" in line:
                    break
            return sum("configuration reloaded" in line for line in seen)

        rounds = itertools.count(1)
        eventually(lambda: reloads_of_one_round() > next(rounds) * (len(whole.running) - 1), LIMIT_S, "each process is heard")


def test_info_and_metrics_are_of_all_processes(whole: Deployment) -> None:
    def has_all(text: str) -> bool:
        names = {family.name for family in text_string_to_metric_families(text)}
        assert len(names) == len(re.findall("^# TYPE", text, re.MULTILINE)), "a metric is described twice"
        return all(any(name.startswith(f"rostra_{role}_") for name in names) for role in ROLES)

    groups = {"raft", "serf_lan", "agent", "dns", "gateway"}
    eventually(lambda: whole.api.get("/v1/agent/self").json()["Stats"].keys() >= groups, LIMIT_S, "info has each role")
    eventually(lambda: has_all(whole.api.get("/v1/agent/metrics?format=prometheus").text), LIMIT_S, "the API has each role")
    shared = f"http://{HOST}:{min(whole.metrics_ports.values())}/metrics"
    eventually(lambda: has_all(httpx.get(shared, timeout=LIMIT_S, **PLAIN).text), LIMIT_S, "the one metrics port has each role")


def test_a_process_that_is_killed_is_named_by_the_list_and_by_each_command(six: Deployment) -> None:
    six.running["dns"].kill()
    eventually(lambda: states(six)["dns"] == "down", LIMIT_S, "dns is down")
    for response in (six.api.put("/v1/agent/reload"), set_token(six, "replication", "")):
        assert (response.status_code, response.text.partition(": dns ")[2]) == (500, "(its connection was lost)")
    info = six.program.run(six.directory, "info", env={"CONSUL_HTTP_ADDR": six.http_address})
    assert (info.returncode, "raft:" in info.stdout, "dns" in info.stderr) == (1, True, True)
    with httpx.stream("GET", f"http://{six.http_address}/v1/agent/monitor?loglevel=err", timeout=LIMIT_S, **PLAIN) as monitor:
        assert any("missed=dns" in line for line in monitor.iter_lines())


def test_a_server_without_its_catalog_notifies_the_others_and_does_not_deny_the_leader(six: Deployment) -> None:
    six.running["catalog"].kill()
    eventually(lambda: own_member(six)["Tags"].get("down") == "catalog", LIMIT_S, "the tag is set")
    refused = six.api.put("/v1/kv/a", "b")
    assert (refused.status_code, "No cluster leader" in refused.text, "catalog" in refused.text) == (500, False, True)
    make_whole(six)
    eventually(lambda: "down" not in own_member(six)["Tags"], LIMIT_S, "the tag is removed")


def test_a_node_whose_local_role_hangs_is_critical_also_after_a_restart_of_gossip(six: Deployment) -> None:
    six.running["local"].send(signal.SIGSTOP)
    eventually(lambda: "nobody runs its checks" in serf_health(six)[1], 2 * LIMIT_S, "the node is critical")
    assert (serf_health(six)[0], states(six)["local"]) == ("critical", "down")
    six.running["local"].kill()
    six.running["gossip"].kill()
    eventually(lambda: states(six)["gossip"] == "down", LIMIT_S, "gossip is down")
    assert states(six)["dns"] == "unknown"
    gauges = six.api.get("/v1/agent/metrics?format=prometheus").text
    assert math.isnan(float(re.findall(r'consul_role_up\{role="dns"\} (\S+)', gauges)[0]))
    six.start_one("gossip")
    eventually(lambda: states(six)["dns"] == "running", LIMIT_S, "gossip is back")
    assert (states(six)["local"], own_member(six)["Tags"]["down"]) == ("down", "local")
    make_whole(six)


@pytest.mark.parametrize("shape", ["six", "edge"])
def test_to_leave_ends_every_process(started: Callable[[str], Deployment], shape: str) -> None:
    node = started(shape)
    node.api.put("/v1/agent/leave").raise_for_status()
    eventually(lambda: not any(map(node.is_running, node.running)), LIMIT_S, "all have ended")
