"""Two runners on a cluster of ``rostra init``, with tokens of ``rostra grant``. ``pytest -s`` prints the times."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.waiting import Stopwatch, eventually

from ..admission.granted import secure_cluster
from ..harness.http import Json
from ..harness.machines import Machine
from .targets import ALLOW, INSIDE, Targets, isolated, listening, register, shown

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]
SOON_S = 15.0
NODES = 200


@isolated
def test_two_runners_share_the_nodes_and_replace_each_other(tmp_path: Path) -> None:
    with listening() as targets, secure_cluster(tmp_path) as cluster:
        client, grant = cluster.client, cluster.grant("external-checks", "-for=ext-")
        assert verdict(client) is None
        runners = [cluster.add_client(name, f"-hcl={grant.settings.replace('NETWORK', ALLOW)}") for name in ("runner-1", "runner-2")]
        eventually(lambda: all("2 of 2" in verdict(each)["text"] for each in runners), SOON_S)
        dns_follows_the_port(client, targets)
        moved_work_is_done_at_once(client, runners, targets)
        a_refused_write_is_a_trouble(client, targets)
        a_dead_runner_is_replaced(client, runners, targets)
        a_runner_without_its_token_fails(client, grant.token)


def verdict(machine: Machine) -> Json:
    return next((each for each in machine.api.get("/v1/console/status").json()["verdicts"] if each["subject"] == "external"), None)


def timed(condition: Callable[[], object], within_s: float, what: str) -> None:
    watch = Stopwatch()
    eventually(condition, within_s, what)
    print(f"{what}: {watch.elapsed_s:.1f} s")


def checks_run_by(runner: Machine) -> int:
    metrics = runner.api.get("/v1/agent/metrics?format=prometheus").text
    return int(re.findall(r'rostra_local_external_checks\{.*state="run".*\} (\d+)', metrics)[0])


def dns_follows_the_port(client: Machine, targets: Targets) -> None:
    target = targets.open()
    register(client.api, "ext-db", "critical", TCP=target.address)
    eventually(lambda: client.dns.addresses("ext-db.service.consul") == [INSIDE], SOON_S)
    targets.close(target)
    timed(lambda: client.dns.addresses("ext-db.service.consul") == [], 1 + 2, "DNS drops a closed port")
    targets.open(port=target.port)
    timed(lambda: client.dns.addresses("ext-db.service.consul") == [INSIDE], 1 + 2, "DNS has it again")
    client.api.deregister("ext-db")


def moved_work_is_done_at_once(client: Machine, runners: list[Machine], targets: Targets) -> None:
    """The interval may be nearly over at the move, so only the 2 s are left."""
    target = targets.open()
    register(client.api, "ext-slow", "critical", TCP=target.address, Interval="80000h")
    eventually(lambda: client.dns.addresses("ext-slow.service.consul") == [INSIDE], SOON_S)
    (first,) = (each for each in runners if each.name == shown(client.api, "ext-slow")["runner"])
    targets.close(target)
    assert first.api.put("/v1/agent/maintenance?enable=true").is_success
    timed(lambda: client.dns.addresses("ext-slow.service.consul") == [], 2, "DNS drops a closed port after a move")
    assert shown(client.api, "ext-slow")["runner"] not in (first.name, "")
    targets.open(port=target.port)
    assert first.api.put("/v1/agent/maintenance?enable=false").is_success
    timed(lambda: client.dns.addresses("ext-slow.service.consul") == [INSIDE], 2, "DNS has it after the move back")
    client.api.deregister("ext-slow")


def a_refused_write_is_a_trouble(client: Machine, targets: Targets) -> None:
    register(client.api, "printer", "critical", TCP=targets.open().address)
    eventually(lambda: "(affected: printer)." in verdict(client)["text"], SOON_S)
    client.api.deregister("printer")
    eventually(lambda: verdict(client)["state"] == "passing", SOON_S)


def a_dead_runner_is_replaced(client: Machine, runners: list[Machine], targets: Targets) -> None:
    """With so long an interval, a port gets one call from each runner that takes its node."""

    def checks() -> list[Json]:
        return [each for each in client.api.get("/v1/health/state/passing").json() if each["CheckID"] == "port"]

    ports = {f"ext-{number}": targets.open() for number in range(NODES)}
    for node, target in ports.items():
        register(client.api, node, "critical", TCP=target.address, Interval="80000h")
    eventually(lambda: len(checks()) == NODES, SOON_S)
    before, moving = checks(), {node for node in ports if shown(client.api, node)["runner"] == runners[0].name}
    assert NODES / 3 < len(moving) < NODES * 2 / 3
    eventually(lambda: list(map(checks_run_by, runners)) == [len(moving), NODES - len(moving)], SOON_S)
    assert {target.calls for target in ports.values()} == {1}
    runners[0].kill()
    timed(lambda: all(ports[node].calls == 2 for node in moving), 15, "the nodes of a killed runner are checked again")
    eventually(lambda: checks_run_by(runners[1]) == NODES, SOON_S)
    assert {node for node, target in ports.items() if target.calls > 1} == moving
    assert checks() == before


def a_runner_without_its_token_fails(client: Machine, token: str) -> None:
    accessor = client.api.get("/v1/acl/token/self", headers={"X-Consul-Token": token}).json()["AccessorID"]
    assert client.api.ask("DELETE", f"/v1/acl/token/{accessor}").is_success
    eventually(lambda: "No runner without a group is healthy" in verdict(client)["text"], SOON_S)
    assert "No runner without a group is healthy" in client.run("status").stdout
    check = shown(client.api, "ext-0")
    assert (check["state"], check["runner"], check["not_run_reason"]) == ("passing", "", "there is no passing runner")
