"""``rostra status`` on real processes: it names each one that is killed, and each forgotten step."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from .harness.deployment import ROLES, Deployment

pytestmark = pytest.mark.process

NAMED_S = 30.0
BACK_S = 60.0
ROOT, RECOVERY = "secret of the manager", "secret for recovery"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent_recovery = "{RECOVERY}" }} }}'
WEB = '-hcl=service { name = "web" }'


def command(node: Deployment, *arguments: str, token: str = "") -> tuple[int, str]:
    done = node.program.run(node.directory, *arguments, env={"CONSUL_HTTP_ADDR": node.http_address, "CONSUL_HTTP_TOKEN": token})
    return done.returncode, done.stdout


def verdicts(node: Deployment, token: str = "") -> dict[str, dict[str, str]]:
    code, out = command(node, "status", "-format=json", token=token)
    found = json.loads(out)
    assert code == (0 if all(verdict["state"] == "passing" for verdict in found["verdicts"]) else 2)
    return {verdict["subject"]: verdict for verdict in found["verdicts"]}


def wait_for(node: Deployment, subject: str, state: str, said: str, token: str = "", within_s: float = NAMED_S) -> dict[str, Any]:
    def has_it() -> dict[str, Any]:
        found = verdicts(node, token)
        assert subject in found, found
        assert found[subject]["state"] == state, found
        assert said in found[subject]["text"], found
        return found

    return eventually(has_it, within_s)


@pytest.mark.parametrize("role", ROLES)
def test_it_names_the_process_that_is_killed(shared_six: Deployment, role: str) -> None:
    wait_for(shared_six, "services", "passing", "6 processes", within_s=BACK_S)
    shared_six.running[role].kill()
    try:
        wait_for(shared_six, "services", "critical", "gateway is not responding" if role == "gateway" else f"{role} is down")
        if role in ("catalog", "consensus"):
            assert wait_for(shared_six, "servers", "critical", "")["servers"]["advice"].startswith(f"Restart {role} ")
    finally:
        shared_six.start(BACK_S)


def test_no_instance_is_said_to_be_in_dns_while_dns_is_dead(shared_six: Deployment) -> None:
    eventually(lambda: command(shared_six, "explain", "consul")[0] == 0, BACK_S)
    shared_six.running["dns"].kill()
    try:
        eventually(lambda: "the dns service on the agent's node is down" in command(shared_six, "explain", "consul")[1], NAMED_S)
        code, out = command(shared_six, "explain", "consul")
        assert (code, out.splitlines()[0]) == (2, "consul: 0 of 1 instance is in DNS")
    finally:
        shared_six.start(BACK_S)
    eventually(lambda: command(shared_six, "explain", "consul")[0] == 0, BACK_S)


def test_it_leads_through_the_forgotten_steps_of_access_control(tmp_path: Path) -> None:
    ports = Ports.free()
    node = Deployment(tmp_path, "n1", ports, {"agent": ["agent", "-dev", "-node=n1", ACL, WEB, *ports.flags()]})
    node.api.act_for(ROOT)
    try:
        node.start_one("agent")
        for slot, said, flag in (("agent", "agent", "-node-identity=n1:dc1"), ("dns", "DNS", "-templated-policy=builtin/dns")):
            advice = wait_for(node, "access", "critical", f"No {said} token is set", ROOT)["access"]["advice"]
            assert f"acl token create {flag.replace('=', ' ')}, then rostra acl set-agent-token {slot}" in advice
            token = json.loads(node.cli("acl", "token", "create", flag, "-format=json"))
            node.cli("acl", "set-agent-token", slot, token["SecretID"])
        wait_for(node, "sync", "critical", "Pending entries: 1. Last error: Permission denied", ROOT)
        node.cli("acl", "set-agent-token", "config_file_service_registration", ROOT)
        eventually(lambda: command(node, "status", token=ROOT)[0] == 0, NAMED_S)
        assert {verdict["state"] for verdict in verdicts(node).values()} == {"unknown"}
        assert json.loads(command(node, "status", "-format=json")[1])["services"] == []
        node.cli("acl", "token", "delete", f"-id={token['AccessorID']}")
        wait_for(node, "access", "critical", "The DNS token no longer exists", ROOT)
    finally:
        node.stop()


@pytest.mark.parametrize("flags", [(), (ACL,)], ids=["open", "access control"])
def test_a_node_that_reaches_no_server_is_not_well(tmp_path: Path, flags: tuple[str, ...]) -> None:
    ports = Ports.free()
    node = Deployment(tmp_path, "n1", ports, {"agent": ["agent", "-node=n1", "-bind=127.0.0.1", "-data-dir=data", *flags, *ports.flags()]})
    try:
        node.start_one("agent")
        assert "lacks permission to read this" not in str(wait_for(node, "servers", "critical", "This node cannot reach any server")), (
            "no token was checked"
        )
        found = wait_for(node, "servers", "critical", "This node cannot reach any server", RECOVERY)
        assert "rostra join" in found["servers"]["advice"]
        assert found["access"]["state"] == "unknown"
    finally:
        node.stop()
