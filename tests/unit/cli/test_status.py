"""``rostra status`` prints the agent's verdicts, and has one of its own if the agent gives none."""

import io
import json
import re
from types import SimpleNamespace

import pytest

from rostra.agent.directory import DataDirectory
from rostra.cli.commands import status as command
from rostra.gateway.status.verdicts import forbidden, with_unchecked_token

from .conftest import FakeAgent, Rostra

PATH = "GET /v1/console/status"


def status(state: str, advice: str = "") -> dict[str, object]:
    verdict = {"subject": "backups", "state": state, "text": "The last backup is old.", "advice": advice}
    return {"node": "n1", "datacenter": "dc1", "state": state, "verdicts": [verdict], "services": [], "hidden": []}


@pytest.mark.parametrize(("state", "code"), [("passing", 0), ("unknown", 2), ("warning", 2), ("critical", 2), ("of a later version", 2)])
def test_the_exit_code_is_0_only_if_all_is_well(rostra: Rostra, agent: FakeAgent, state: str, code: int) -> None:
    agent.responses[PATH] = status(state)
    outcome = rostra("status")
    assert (outcome.code, "n1 in dc1 is well." in outcome.out) == (code, not code)
    outcome = rostra("status", "-format=json")
    assert (outcome.code, json.loads(outcome.out)) == (code, status(state))


@pytest.mark.parametrize(("hosts", "last"), [("ab", ["Host", "a", "b"]), ("aa", ["Address", "0.0.0.0:8500", "0.0.0.0:8500"])])
def test_processes_on_several_hosts_are_listed_with_them(rostra, agent, hosts, last):
    gateway = {"roles": ["gateway"], "state": "running", "version": "0.6.0", "pid": 1, "address": "0.0.0.0:8500"}
    agent.responses[PATH] = status("passing") | {"services": [gateway | {"host": host} for host in hosts]}
    assert [line.split()[-1] for line in rostra("status").out.splitlines()[-3:]] == last


def test_the_verdict_services_is_shown_as_roles_and_keeps_its_name_in_json(rostra, agent):
    verdicts = [{"subject": "services", "state": "passing", "text": "All run, in one process.", "advice": ""}]
    agent.responses[PATH] = status("passing") | {"verdicts": verdicts}
    assert rostra("status").out.splitlines()[-1] == "roles    passing  All run, in one process."
    assert json.loads(rostra("status", "-format=json").out)["verdicts"] == verdicts


def test_a_verdict_of_any_subject_is_shown_with_its_advice(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses[PATH] = status("warning", "Save one.")
    assert rostra("status").out.splitlines() == [
        "n1 in dc1 is not well.",
        "",
        "Subject  State    Details",
        "backups  warning  The last backup is old.",
        "                  To do: Save one.",
    ]


@pytest.mark.parametrize(
    ("response", "subject", "state", "said"),
    [
        ((404, ""), "services", "unknown", "may be Consul"),
        ((403, "ACL not found"), "access", "unknown", "ACL not found"),
        (b"<html>", "services", "unknown", "-http-addr"),
        ([], "services", "unknown", "-http-addr"),
    ],
)
def test_an_agent_without_verdicts_is_not_well(
    rostra: Rostra, agent: FakeAgent, response: object, subject: str, state: str, said: str
) -> None:
    agent.responses[PATH] = response
    outcome = rostra("status", "-format=json")
    (verdict,) = json.loads(outcome.out)["verdicts"]
    assert (outcome.code, verdict["subject"], verdict["state"]) == (2, subject, state)
    assert said in verdict["text"] + verdict["advice"]
    assert "The other checks were skipped." in rostra("status").out


def test_a_missing_endpoint_is_not_blamed_on_an_old_version(rostra, agent):
    """Consul responds with 404 too."""
    agent.responses[PATH] = (404, "")
    (verdict,) = json.loads(rostra("status", "-format=json").out)["verdicts"]
    assert "/v1/console/status" in verdict["text"]
    assert "-http-addr" in verdict["advice"]
    assert not re.search(r"(?i)\d\.\d|version|upgrade", verdict["text"] + verdict["advice"])


@pytest.mark.parametrize(("saved_after_s", "code", "waited_s"), [(10, 0, 10), (60, 2, 15)])
def test_a_backup_that_is_due_is_waited_for(rostra, agent, monkeypatch, saved_after_s, code, waited_s):
    def pause(seconds):
        pauses.append(seconds)
        if sum(pauses) >= saved_after_s:
            agent.responses[PATH] = status("passing")

    pauses = []
    monkeypatch.setattr(command, "time", SimpleNamespace(sleep=pause))
    agent.responses[PATH] = due = status("warning")
    due["verdicts"][0]["text"] = "No backup with the current members and secrets is known yet on s0."
    assert (rostra("status").code, sum(pauses)) == (code, waited_s)


@pytest.mark.parametrize(
    ("roles", "state", "names_address"),
    [
        (["gateway", "local"], "critical", False),
        (["dns", "gateway"], "critical", False),
        (["catalog"], "unknown", True),
        (["gossip"], "unknown", True),
        ([], "critical", True),
    ],
)
def test_a_dead_gateway_is_critical_except_on_the_host_of_another_service(monkeypatch, tmp_path, capsys, roles, state, names_address):
    if roles:
        DataDirectory(tmp_path / "data", roles).release()
    monkeypatch.setattr("rostra.client.settings.DEFAULT_ADDRESS", "127.0.0.1:1")
    monkeypatch.delenv("CONSUL_HTTP_ADDR", raising=False)
    monkeypatch.setenv("ROSTRA_UPSTREAMS_GOSSIP", "gossip")
    monkeypatch.setenv("ROSTRA_DATA_DIR", str(tmp_path / "data"))
    assert command.run(["-format=json"]) == 2
    output = capsys.readouterr().out
    assert (json.loads(output)["state"], "gateway:8500" in output) == (state, names_address)


def row(subject, verdict):
    return {"subject": subject, "state": verdict.state, "text": verdict.text, "advice": verdict.advice}


def test_a_missing_token_is_reported_first(rostra, agent, monkeypatch):
    needs = {"servers": "operator:read", "access": "agent:read", "clock": "agent:read"}
    verdicts = [row(subject, forbidden(permission)) for subject, permission in needs.items()]
    agent.responses[PATH] = status("unknown") | {"verdicts": verdicts, "hidden": ["agent"]}
    with monkeypatch.context() as patch:
        patch.setattr("sys.stdout", both := io.StringIO())
        patch.setattr("sys.stderr", both)
        rostra("status")
    lines = both.getvalue().splitlines()
    assert "No token was given." in lines[0]
    assert lines[-1].strip() == "To do: Use a token with operator:read, agent:read."


@pytest.mark.parametrize(
    ("certificates", "advice"),
    [("node:read on all nodes", "operator:read, node:read on all nodes"), ("operator:read", "operator:read, node:read on the servers")],
)
def test_each_missing_permission_is_shown_once(rostra, agent, monkeypatch, certificates, advice):
    needs = {"servers": "operator:read", "certificates": certificates, "backups": "node:read on the servers"}
    verdicts = [row(subject, forbidden(permission)) for subject, permission in needs.items()]
    agent.responses[PATH] = status("unknown") | {"verdicts": verdicts}
    monkeypatch.setenv("COLUMNS", "140")
    *_, first, second = rostra("status").out.splitlines()
    assert first.endswith("Also unknown: certificates, backups.")
    assert second.strip() == f"To do: Use a token with {advice}."


@pytest.mark.parametrize("is_reachable", [True, False])
def test_a_pipe_gets_the_text_of_a_terminal(rostra, agent, monkeypatch, is_reachable):
    verdicts = [
        {"subject": "services", "state": "critical", "text": "dns is down.", "advice": "Start it."},
        *(row(subject, with_unchecked_token(forbidden("agent:read"))) for subject in ("disk", "clock")),
        *(row(subject, forbidden("agent:read")) for subject in ("access", "backups")),
    ]
    agent.responses[PATH] = status("critical") | {"verdicts": verdicts} if is_reachable else (404, "")
    monkeypatch.setenv("NO_COLOR", "1")
    monkeypatch.setenv("COLUMNS", str(command.WIDTH))
    piped = rostra("status").out
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert rostra("status").out == piped
    subjects = [line.split()[0] for line in piped.splitlines()[3:] if not line.startswith(" ")]
    assert subjects == (["roles", "disk", "access"] if is_reachable else ["roles", "others"])
