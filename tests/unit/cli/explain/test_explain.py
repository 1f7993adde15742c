"""``rostra explain``: what DNS answers, in words."""

import json
import os
import pty
import subprocess
import sys
from typing import Any

import pytest

from rostra.cli import exits
from rostra.cli.commands import explain

from ..conftest import FakeAgent, Rostra

PATH = "GET /v1/console/instances"
NOW = 1_700_000_000_000
MINUTE = 60_000
IN_DNS = {"answered": True, "reason": "", "detail": ""}


def check(check_id: str, state: str = "critical", **fields: Any) -> dict[str, Any]:
    return {"id": check_id, "name": "", "state": state, "since_ms": 0, "output": "", "notes": "", "of_node": False, **fields}


def row(name: str, dns: dict[str, Any] | None, *checks: dict[str, Any], **fields: Any) -> dict[str, Any]:
    location = {"id": name, "service": "web", "node": f"on-{name}", "address": "10.0.0.1", "port": 80, "state": "passing"}
    member = check("serfHealth", "passing", of_node=True)
    return {**location, "since_ms": NOW - 3 * 24 * 60 * MINUTE, "checks": [member, *checks], "dns": dns, **fields}


def reason(word: str, detail: str = "", *, answered: bool = False) -> dict[str, Any]:
    return {"answered": answered, "reason": word, "detail": detail}


def show(agent: FakeAgent, *rows: dict[str, Any]) -> None:
    agent.responses[PATH] = {"index": 7, "now_ms": NOW, "rows": list(rows), "next": "", "dns_name": "web.service.consul", "dns_ttl_s": 0}


def cells(line: str) -> list[str]:
    return [cell.strip() for cell in line.split("  ") if cell.strip()]


def test_first_what_clients_get_and_then_what_is_left_out(rostra: Rostra, agent: FakeAgent) -> None:
    timeout = check("c1", name="http", since_ms=NOW - 2 * MINUTE, output="\n timeout after 10 s\nmore\n")
    show(agent, row("web-1", IN_DNS), row("web-17", reason("critical", "c1"), check("c0", "passing"), timeout))
    outcome = rostra("explain", "web")
    first, empty, header, line = outcome.out.splitlines()
    assert (first, empty) == ("web: 1 of 2 instances are in DNS (web.service.consul)", "")
    assert cells(header) == ["Instance", "Node", "Address", "In DNS", "Since", "Reason"]
    instance, node, address, in_dns, since, why = cells(line)
    assert [instance, node, address, in_dns] == ["web-17", "on-web-17", "10.0.0.1:80", "no"]
    assert since.endswith("(2 min)")
    assert why == 'check "http" is critical: timeout after 10 s'
    assert outcome.code == exits.OK
    assert agent.requests[0].query == {"service": ["web"], "limit": ["1000"]}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("dns", "checks", "text"),
    [
        (reason("warning", "c1"), [check("c1")], 'no check "c1" is warning'),
        (reason("critical", "serfHealth"), [check("serfHealth", of_node=True)], 'no check "serfHealth" of its node is critical'),
        (
            reason("critical", "_service_maintenance:a"),
            [check("_service_maintenance:a", notes="disk swap")],
            "no in maintenance: disk swap",
        ),
        (reason("critical", "_node_maintenance"), [check("_node_maintenance", of_node=True)], "no its node is in maintenance"),
        (reason("critical", "gone"), [], "no critical"),
        (reason("no_address", "a{b}"), [], 'no the address "a{b}" is neither an IP address nor a host name'),
        (reason("name"), [], "no the service name is not a valid DNS name"),
        (reason("hidden"), [], "no the agent's token for DNS may not read it, or the agent has yet to hear of it"),
        (None, [], "unknown the agent's DNS did not tell"),
        (reason("address_type", "A", answered=True), [], "partly it has no A record, and others have one"),
        (reason("weight", answered=True), [], "partly its weight is 0, so it comes after all others"),
        (reason("of a later version", answered=True), [], "partly of a later version"),
    ],
)
def test_each_reason_is_in_words(rostra: Rostra, agent: FakeAgent, dns: Any, checks: list[dict[str, Any]], text: str) -> None:
    show(agent, row("a", dns, *checks, since_ms=0), row("b", IN_DNS))
    assert rostra("explain", "web").out.splitlines()[-1].split(maxsplit=3)[3].split(maxsplit=1) == text.split(maxsplit=1)


def test_an_instance_that_dns_does_not_explain_is_counted_as_unknown(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", None), row("b", IN_DNS))
    assert rostra("explain", "web").out.splitlines()[0] == "web: 1 of 2 instances are in DNS (web.service.consul); unknown for 1"


def test_it_says_what_limits_the_answer(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", IN_DNS))
    agent.responses[PATH] |= {"hidden": ["node"], "known_leader": False}
    outcome = rostra("explain", "web")
    assert outcome.out == "web: 1 of 1 visible instance is in DNS (web.service.consul)\n"
    assert outcome.err.splitlines() == [
        "Results may be hidden: the token may not read all nodes.",
        "Results may be old: the server that answered knows no leader.",
    ]
    assert json.loads(rostra("explain", "-format=json", "web").out)["hidden"] == ["node"]
    agent.responses[PATH]["rows"] = []
    outcome = rostra("explain", "web")
    assert (outcome.code, outcome.err.splitlines()[-1]) == (exits.FAILED, 'No instance of "web" is visible')


def test_an_instance_without_an_agent_is_shown_as_such(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", IN_DNS), row("b", IN_DNS, checks=[]))
    assert [cells(line)[1] for line in rostra("explain", "-all", "web").out.splitlines()[3:]] == ["on-a", "on-b (no agent)"]


def test_all_shows_those_that_are_in_every_answer_too(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", IN_DNS), row("b", reason("name")), row("c", reason("weight", answered=True)))
    assert [cells(line)[0] for line in rostra("explain", "-all", "web").out.splitlines()[3:]] == ["b", "c", "a"]


def test_a_limit_of_the_answers_is_said_once(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, *(row(name, reason("limit", "at most 2", answered=True)) for name in "abc"))
    assert rostra("explain", "web").out.splitlines()[1:] == ["Not every answer has all of them: at most 2"]


def test_the_exit_code_says_whether_clients_get_anything(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", reason("name"), address="::1"))
    outcome = rostra("explain", "web")
    assert (outcome.code, outcome.out.splitlines()[0]) == (exits.NO_MATCH, "web: 0 of 1 instance is in DNS (web.service.consul)")
    assert "[::1]:80" in outcome.out


def test_as_json_it_is_what_the_api_says(rostra: Rostra, agent: FakeAgent) -> None:
    rows = [row("b", reason("name")), row("a", IN_DNS)]
    show(agent, *rows)
    whole = {"service": "web", "dns_name": "web.service.consul", "dns_ttl_s": 0, "total": 2, "dns_answered": 1}
    assert json.loads(rostra("explain", "-format=json", "web").out) == {**whole, "rows": rows[:1]}
    assert json.loads(rostra("explain", "-format=json", "-all", "web").out) == {**whole, "rows": rows}


def test_many_instances_come_in_parts(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent)
    parts = {"": ([row("a", IN_DNS), row("b", IN_DNS)], "2"), "2": ([row("b", IN_DNS), row("c", IN_DNS)], "")}
    part = dict(agent.responses[PATH])
    agent.responses[PATH] = lambda query: part | dict(zip(("rows", "next"), parts[query.get("after", [""])[0]], strict=True))
    assert rostra("explain", "-datacenter=dc2", "web").out == "web: 3 of 3 instances are in DNS (web.service.consul)\n"
    assert [request.query["dc"] for request in agent.requests] == [["dc2"], ["dc2"]]


def test_an_unknown_service_names_similar_ones(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent)
    agent.responses["GET /v1/catalog/services"] = {"Web-api": [], "db": [], "web": [], "the-web-api-of-old": []}
    outcome = rostra("explain", "WEB-ap")
    assert (outcome.code, outcome.err) == (exits.FAILED, 'There is no service "WEB-ap"; similar: Web-api, web, the-web-api-of-old\n')
    assert "rostra catalog services lists them" in rostra("explain", "nothing").err


def test_an_explanation_that_takes_longer_is_asked_for_again(rostra: Rostra, agent: FakeAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(explain, "PAUSE_S", 0)
    show(agent, row("a", None))
    outcome = rostra("explain", "web")
    assert (outcome.code, outcome.out, len(agent.requests)) == (exits.FAILED, "", explain.MAX_ATTEMPTS)
    assert "try again" in outcome.err
    response = dict(agent.responses[PATH])
    tries = iter([[row("a", None)], [row("a", IN_DNS)]])
    agent.responses[PATH] = lambda query: response | {"rows": next(tries)}
    assert rostra("explain", "web").code == exits.OK


def test_what_cannot_be_explained_is_an_error(rostra: Rostra, agent: FakeAgent) -> None:
    assert "a version without /v1/console/instances" in rostra("explain", "web").err
    for arguments in ((), ("",), ("a", "b")):
        assert rostra("explain", *arguments).code == exits.FAILED


@pytest.mark.ci
@pytest.mark.parametrize("arguments", [(), ("-format=json",)])
@pytest.mark.parametrize("term", ["xterm", "dumb"])
def test_text_of_users_cannot_command_the_terminal(agent: FakeAgent, term: str, arguments: tuple[str, ...]) -> None:
    evil = "\x1b]0;x\x07\x9b\u202e"
    show(agent, row(evil, reason("critical", "c1"), check("c1", name=evil, output=evil), node=evil), row("b", IN_DNS))
    shown = on_terminal(agent, term, "explain", *arguments, "web")
    assert "]0;x" in shown
    assert not {character for character in shown if not character.isprintable()} - {"\r", "\n"}
    agent.responses["GET /v1/catalog/services"] = {f"web{evil}": []}
    show(agent)
    assert "similar: web\\x1b" in on_terminal(agent, term, "explain", "web")


def on_terminal(agent: FakeAgent, term: str, *arguments: str) -> str:
    """What a command writes to a terminal, without its colours."""
    controller, terminal = pty.openpty()
    command = [sys.executable, "-m", "rostra.cli", *arguments, f"-http-addr={agent.address}"]
    subprocess.run(command, stdout=terminal, stderr=terminal, env={**os.environ, "TERM": term}, check=False, timeout=60)
    os.close(terminal)
    written = b""
    while True:
        try:
            written += os.read(controller, 65536)
        except OSError:
            os.close(controller)
            text = written.decode()
            for code in ("0", "1", "31", "32", "33"):
                text = text.replace(f"\x1b[{code}m", "")
            return text


def test_a_check_that_no_agent_runs_is_shown_although_it_passes(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("web-1", IN_DNS), row("web-2", IN_DNS, check("port", "passing", not_run=True)))
    outcome = rostra("explain", "web")
    (line,) = outcome.out.splitlines()[3:]
    assert (cells(line)[0], cells(line)[3], cells(line)[-1]) == ("web-2", "yes", 'passing; no agent runs the check "port"')
    assert outcome.code == exits.OK


def test_refused_entries_follow_the_instances(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", IN_DNS))
    entry = {"ServiceID": "b", "ServiceName": "web", "CheckID": "c", "Source": "container b", "Reason": "no right", "Advice": "Grant it."}
    agent.responses["GET /v1/agent/refused"] = [entry] * 12
    outcome = rostra("explain", "web")
    line = 'This agent could not register check "c" of instance "b", from container b: no right'
    assert (outcome.code, outcome.out.splitlines()[2:]) == (exits.OK, [*[line] * 10, "-format=json lists 2 more.", "Grant it."])
    assert json.loads(rostra("explain", "-format=json", "web").out)["refused"] == [entry] * 12
    assert "register" not in rostra("explain", "-datacenter=other", "web").out


def test_a_replica_has_no_refused_entries_to_warn_about(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", IN_DNS))
    agent.responses["GET /v1/agent/refused"] = (501, "this gateway is a replica")
    assert rostra("explain", "web").err == ""


def test_an_agent_that_cannot_list_its_refused_entries_says_so(rostra: Rostra, agent: FakeAgent) -> None:
    show(agent, row("a", IN_DNS))
    agent.responses["GET /v1/agent/refused"] = (500, "the role local is down")
    outcome = rostra("explain", "web")
    assert (outcome.code, outcome.err.startswith("It is unknown whether the agent has instances")) == (exits.OK, True)


def with_lookup(agent: FakeAgent, *rows: dict[str, Any], is_alias: bool = False, is_remote: bool = False) -> None:
    show(agent, *rows)
    agent.responses[PATH]["dns_lookups"] = True
    result = {"code": "NOERROR", "answered": True, "reason": "", "is_alias": is_alias}
    agent.responses["GET /v1/console/dns"] = {"kind": "service", "node": "On-Here", "is_remote": is_remote, "result": result}


def test_an_answer_with_only_an_alias_is_a_warning_and_no_failure(rostra: Rostra, agent: FakeAgent) -> None:
    with_lookup(agent, *(row(name, IN_DNS, address=f"app-{name}") for name in "abcd"), is_alias=True)
    outcome = rostra("explain", "-format=json", "web")
    (warning,) = json.loads(outcome.out)["warnings"]
    assert (outcome.code, outcome.err) == (exits.OK, f"Warning: {warning}\n")
    assert "(CNAME) to app-a, app-b, app-c and 1 more," in warning


@pytest.mark.parametrize("address", ["127.0.0.1", "127.0.1.1", "::1", "::ffff:127.0.0.1", "LocalHost"])
def test_a_loopback_address_is_a_warning_only_in_dns_and_on_another_node(rostra: Rostra, agent: FakeAgent, address: str) -> None:
    rows = [row("here", IN_DNS, address=address), row("out", reason("name"), address=address), row("good", IN_DNS)]
    with_lookup(agent, *rows)
    assert rostra("explain", "web").err == ""
    with_lookup(agent, *rows, row("far", IN_DNS, address=address))
    assert f"loopback address for far on on-far ({address})." in rostra("explain", "web").err
    with_lookup(agent, *rows, is_remote=True)
    assert "for here on on-here" in rostra("explain", "-datacenter=dc2", "web").err


@pytest.mark.parametrize(("leader", "warns"), [("127.0.0.1:8300", False), ("[::1]:8300", False), ("10.0.0.1:8300", True), ("", True)])
def test_a_node_without_an_agent_may_be_on_loopback_if_the_cluster_is(rostra: Rostra, agent: FakeAgent, leader: str, warns: bool) -> None:
    with_lookup(agent, row("camera", IN_DNS, address="127.0.0.1", checks=[]))
    agent.responses["GET /v1/status/leader"] = leader
    assert ("loopback" in rostra("explain", "web").err) == warns
