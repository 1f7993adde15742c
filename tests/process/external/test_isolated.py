"""A runner gossips, but has lost the server port."""

import contextlib
import socket
import subprocess

import pytest

from tests.support.waiting import eventually

from ..harness.http import Api
from ..harness.lan import Lan, reason_against
from ..harness.machines import site_in
from ..harness.running import Running
from .targets import register, shown

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]
SOON_S = 90.0
NODES = [f"ext-{number}" for number in range(6)]


def test_it_is_named_and_the_other_takes_its_share(tmp_path):
    if reason := reason_against():
        pytest.skip(reason)
    with Lan(["server", "cut"]).running() as lan, contextlib.ExitStack() as stack:
        server, cut = lan.hosts.values()
        block = f'-hcl=external_checks {{ enabled = true allow = ["{lan.own_address}/32"] }}'
        for host, flags in ((server, ["-server", "-bootstrap"]), (cut, [f"-retry-join={server.address}"])):
            own = [f"-node={host.name}", f"-bind={host.address}", f"-client={host.client_address}", f"-data-dir={tmp_path / host.name}"]
            stack.callback(Running(host.program(), tmp_path, ["agent", *own, *flags, block]).kill)
        api = Api(f"{server.client_address}:8500")
        target = stack.enter_context(socket.create_server((lan.own_address, 0), backlog=4096))

        def says(subject):
            return "".join(each["text"] for each in api.get("/v1/console/status").json()["verdicts"] if each["subject"] == subject)

        def found(field):
            return {shown(api, node)[field] for node in NODES}

        def rule(verb):
            subprocess.run(["ip", "-n", cut.namespace, "rule", verb, "dport", "8300", "blackhole"], check=True, timeout=60)

        eventually(lambda: "2 of 2" in says("external"), SOON_S)
        for node in NODES:
            register(api, node, "", TCP=f"{lan.own_address}:{target.getsockname()[1]}")
        eventually(lambda: found("state") == {"passing"}, SOON_S)
        assert found("runner") == {"server", "cut"}

        rule("add")
        target.close()
        eventually(lambda: found("state") == {"critical"}, SOON_S)
        assert found("runner") == {"server"}
        assert says("network").startswith("cut: The node is alive in gossip, but cannot reach a server")
        assert {each["Node"] for each in api.get("/v1/health/state/passing").json() if each["CheckID"] == "serfHealth"} == {"server", "cut"}

        rule("del")
        eventually(lambda: found("runner") == {"server", "cut"} and "cut:" not in says("network"), SOON_S)


def test_a_check_that_is_failed_after_the_runner_has_synced_is_restored_each_time(tmp_path):
    """The test writes what the leader does if it sees the tag late. Three full syncs would take at least three minutes."""
    with site_in(tmp_path) as site:
        runner = site.first("runner").stop()
        block = f'-hcl=external_checks {{ enabled = true allow = ["127.0.0.1/32"] token = "{site.token}" }}'
        runner.start(*runner.flags, block).serves()
        failures = 0

        def is_restored_thrice():
            nonlocal failures
            (check,) = runner.api.get("/v1/health/checks/rostra-external-checks?consistent").json()
            if check["Status"] == "passing":
                failed = {**check, "Status": "critical", "Output": "This runner gossips, but reaches no server."}
                entry = {"Node": "runner", "Address": runner.host, "SkipNodeUpdate": True, "Check": failed}
                runner.api.put("/v1/catalog/register", entry).raise_for_status()
                failures += 1
            return failures > 3

        eventually(is_restored_thrice, SOON_S / 3, "the runner restores its check")
