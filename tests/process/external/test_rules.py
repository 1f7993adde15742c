"""What one real runner does with the definitions in the catalog, and what it refuses."""

import asyncio
import contextlib
from concurrent import futures
from pathlib import Path

import grpc
import pytest
from grpc_health.v1 import health, health_pb2_grpc

from rostra.client import Service
from rostra.client.stream import registered
from tests.support.waiting import eventually

from ..harness.deployment import Deployment, dev_agent
from ..harness.http import Api
from .targets import ALLOW, INSIDE, Targets, isolated, listening, register, shown

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]
SOON_S = 10.0


@isolated
def test_a_runner_obeys_its_rules(tmp_path: Path) -> None:
    agent = dev_agent(tmp_path, f'-hcl=external_checks {{ enabled = true allow = ["{ALLOW}"] }}')
    with listening() as targets, contextlib.ExitStack() as stack:
        stack.callback(agent.stop)
        agent.start()
        bystander = targets.open()
        others = register_nodes_of_others(agent, bystander.address, stack)
        every_kind_runs(agent.api, targets)
        nothing_outside_allow_is_called(agent.api, targets, tmp_path)
        a_deleted_check_stays_deleted(agent.api, targets)
        a_critical_service_is_removed(agent.api, targets)
        a_new_registration_keeps_the_result(agent.api, targets)
        unrun_checks_are_counted(agent.api)
        assert bystander.calls == 0
        assert {node: shown(agent.api, node)["not_run_reason"] for node in others} == others
        assert 'passing; solo runs the check "port"' in agent.cli("explain", "http")
        assert (
            f'no agent runs the check "port" ({others["grouped"]}); external-probe is not supported: rostra does not ping nodes'
            in agent.cli("explain", "grouped")
        )
        assert "[ERROR]" not in agent.output


def result(api: Api, node: str) -> tuple[str, str]:
    check = eventually(lambda: (found := shown(api, node))["output"] and found, SOON_S, f"{node} has an output")
    return check["state"], check["output"]


def register_nodes_of_others(agent: Deployment, address: str, stack: contextlib.ExitStack) -> dict[str, str]:
    """Returns why each is not checked."""
    api = agent.api
    register(api, "unmarked", meta={"external-node": "false"}, TCP=address)
    register(api, "grouped", meta={"external-group": "dmz", "external-probe": "true"}, TCP=address)
    loop, program = stack.enter_context(asyncio.Runner()), contextlib.AsyncExitStack()
    stack.callback(lambda: loop.run(program.aclose()))
    loop.run(program.enter_async_context(registered(Service("camera", port=554), servers=[agent.grpc_address], grace=3600)))
    (camera,) = api.get("/v1/catalog/service/camera").json()
    api.register(camera["Node"], INSIDE, SkipNodeUpdate=True, Check={"Name": "port", "Definition": {"TCP": address, "Interval": "1s"}})
    return {
        camera["Node"]: "its node belongs to an application that registered over gRPC",
        "unmarked": "its node lacks the metadata external-node=true",
        "grouped": 'the group "dmz" has no passing runner',
    }


def every_kind_runs(api: Api, targets: Targets) -> None:
    server = grpc.server(futures.ThreadPoolExecutor(2))
    health_pb2_grpc.add_HealthServicer_to_server(health.HealthServicer(), server)
    address = f"{INSIDE}:{server.add_insecure_port(f'{INSIDE}:0')}"
    server.start()
    page, banner = targets.open(response=b"HTTP/1.1 200 OK\r\n\r\nsecret"), targets.open(response=b"secret\r\n")
    register(api, "http", "critical", HTTP=f"http://{page.address}/", SuccessBeforePassing=3)
    register(api, "banner", HTTP=f"http://{banner.address}/")
    register(api, "tcp", "critical", TCP=address, Interval="1h")
    register(api, "udp", UDP=address)
    register(api, "grpc", "critical", GRPC=address)
    register(api, "h2ping", "critical", H2PING=address, H2PingUseTLS=False)
    assert result(api, "http") == ("passing", f"HTTP GET http://{page.address}/: 200 OK")
    assert page.calls >= 3
    assert result(api, "banner") == ("critical", f'Get "http://{banner.address}/": malformed HTTP response')
    assert [result(api, node)[0] for node in ("tcp", "udp", "grpc", "h2ping")] == ["passing", "critical", "passing", "passing"]
    assert (shown(api, "tcp")["runner"], shown(api, "tcp")["not_run"]) == ("solo", False)
    server.stop(0)


def nothing_outside_allow_is_called(api: Api, targets: Targets, directory: Path) -> None:
    outside = targets.open("127.0.0.1")
    name = f"localhost:{outside.port}"
    redirect = targets.open(response=f"HTTP/1.1 302 Found\r\nLocation: http://{outside.address}/\r\n\r\n".encode())
    definitions = [{kind: name} for kind in ("TCP", "UDP", "GRPC", "H2PING")]
    definitions += [{"HTTP": f"http://{each}/"} for each in (name, outside.address, redirect.address)]
    for number, definition in enumerate(definitions):
        register(api, f"outside-{number}", "warning", **definition)
    register(api, "script", "warning", ScriptArgs=["touch", str(directory / "ran")])
    for number in range(len(definitions)):
        status, output = result(api, f"outside-{number}")
        assert (status, output.partition(",")[0]) == ("critical", "Not run: external_checks.allow does not permit 127.0.0.1")
    assert shown(api, "outside-0")["not_run"]
    assert result(api, "script") == ("critical", "Not run: script checks are not allowed on external nodes")
    assert redirect.calls > 0
    assert outside.calls == 0
    assert not (directory / "ran").exists()


def a_deleted_check_stays_deleted(api: Api, targets: Targets) -> None:
    hanging = targets.open(response=None)
    register(api, "hanging", HTTP=f"http://{hanging.address}/", Timeout="3s")
    eventually(lambda: hanging.calls, SOON_S)
    assert api.put("/v1/catalog/deregister", {"Node": "hanging", "CheckID": "port"}).is_success
    eventually(lambda: hanging.ended == hanging.calls, SOON_S)
    register(api, "later", TCP=targets.open().address)
    result(api, "later")
    assert api.get("/v1/health/node/hanging").json() == []


def a_critical_service_is_removed(api: Api, targets: Targets) -> None:
    sick = targets.open(response=b"HTTP/1.1 503 Down\r\n\r\n")
    for node, after in (("patient", "1h"), ("hasty", "2s")):
        register(api, node, HTTP=f"http://{sick.address}/", DeregisterCriticalServiceAfter=after)
    eventually(lambda: api.get("/v1/catalog/node/hasty").json()["Services"] == {}, SOON_S, "the node stays without its service")
    assert result(api, "patient")[0] == "critical"


def a_new_registration_keeps_the_result(api: Api, targets: Targets) -> None:
    address = targets.open().address
    register(api, "cron", "", TCP=address, Interval="80000h")
    assert result(api, "cron")[0] == "passing"
    before = api.get("/v1/health/node/cron").json()
    register(api, "cron", "", TCP=address, Interval="80000h")
    assert api.get("/v1/health/node/cron").json() == before
    register(api, "cron", "", HTTP=f"http://{targets.open(response=None).address}/")
    assert shown(api, "cron")["state"] == "critical", "a new definition has no result"


def unrun_checks_are_counted(api: Api) -> None:
    """Three are on the nodes of others, seven are outside ``allow``, and one is a script."""
    register(api, "ttl", TTL="1h")
    (verdict,) = (each for each in api.get("/v1/console/status").json()["verdicts"] if each["subject"] == "external")
    assert verdict["state"] == "warning"
    assert verdict["text"].startswith('Checks that are not being run: 11. The first is "port" on ')
    eventually(lambda: "rostra_catalog_unrun_checks_count 11" in api.get("/v1/agent/metrics?format=prometheus").text, 2 * SOON_S)
