"""``rostra sessions``, ``rostra checks`` and ``rostra maint -all``."""

import json

import pytest

from rostra.cli.listings import MAX_COLUMN_WIDTH

CHECKS, SESSIONS, LOCKS = "GET /v1/health/state/any", "GET /v1/session/list", "GET /v1/console/locks"
LISTS = [("sessions",), ("checks",), ("maint", "-all")]
FILTERED, NO_LEADER = {"X-Consul-Results-Filtered-By-ACLs": "true"}, {"X-Consul-KnownLeader": "false"}


def check(node, check_id, instance="", state="critical", text=""):
    service = {"ServiceID": instance, "ServiceName": instance.partition("-")[0]}
    return {"Node": node, "CheckID": check_id, "Name": "c", "Status": state, "Output": text, "Notes": text, **service}


def session(session_id, name="", ttl=""):
    return {"ID": session_id, "Name": name, "Node": "n1", "TTL": ttl}


def lock(key, session_id, node="n1"):
    return {"key": key, "session": session_id, "name": "", "node": node, "ttl_ms": 0, "since_ms": 0}


def page(*rows, **fields):
    return {"rows": rows, "next": "", "hidden": [], "known_leader": True, **fields}


def cells(outcome):
    return [[cell.strip() for cell in line.split("  ") if cell.strip()] for line in outcome.out.splitlines()[1:]]


def fill(agent, text):
    agent.responses[CHECKS] = [check(text, text, text, text=text), check(text, "_node_maintenance", text=text)]
    agent.responses[SESSIONS], agent.responses[LOCKS] = [session("s1", text)], page(lock(text, "s1"))


@pytest.fixture(autouse=True)
def _nothing_to_list(agent):
    agent.responses |= {CHECKS: [], SESSIONS: [], LOCKS: page()}


def test_failing_checks_and_maintenance_are_listed_apart(rostra, agent):
    agent.responses[CHECKS] = [
        check("n1", "disk", state="warning", text="91 %"),
        check("n2", "http", "web-1", text="\nrefused\nmore"),
        check("n3", "_service_maintenance:db-1", "db-1"),
        check("n1", "_node_maintenance", text="new disk"),
    ]
    failing = rostra("checks")
    assert cells(failing) == [["critical", "n2", "web", "web-1", "http", "refused"], ["warning", "n1", "-", "-", "disk", "91 %"]]
    assert failing.err == "Nodes and instances in maintenance: 2. To list them: rostra maint -all\n"
    assert json.loads(rostra("checks", "-format=json").out)["rows"][0]["output"] == "\nrefused\nmore"
    assert cells(rostra("maint", "-all", "-datacenter=dc2")) == [["n1", "(all)", "(all)", "new disk"], ["n3", "db", "db-1", "-"]]
    assert agent.requests[-1].query == {"dc": ["dc2"], "filter": ['Status != "passing"']}


def test_sessions_have_a_line_for_each_lock_of_every_page_and_idle_ones_come_last(rostra, agent):
    agent.responses[SESSIONS] = [session("idle"), session("holder", "web", "90s")]
    pages = {"": page(lock("a", "holder"), next="a"), "a": page(lock("b", "holder"), lock("c", "newer", "n2"), lock("d", "secret", ""))}
    agent.responses[LOCKS] = lambda query: pages[query.get("after", [""])[0]]
    assert cells(rostra("sessions")) == [
        ["holder", "web", "n1", "1m30s", "unknown", "a"],
        ["holder", "web", "n1", "1m30s", "unknown", "b"],
        ["newer", "-", "n2", "-", "unknown", "c"],
        ["secret", "(hidden)", "(hidden)", "(hidden)", "unknown", "d"],
        ["idle", "-", "n1", "-", "-", "-"],
    ]
    first = json.loads(rostra("sessions", "-format=json").out)["rows"][0]
    assert first == {"id": "holder", "name": "web", "node": "n1", "ttl_ms": 90_000, "locks": [{"key": key, "since_ms": 0} for key in "ab"]}


def test_hidden_keys_are_not_shown_as_no_lock_and_do_not_make_an_empty_list_unknown(rostra, agent):
    agent.responses[LOCKS] = page(hidden=["key"])
    assert rostra("sessions").code == 0
    agent.responses[SESSIONS] = [session("s1")]
    outcome = rostra("sessions")
    assert (cells(outcome)[0][-1], outcome.err) == ("(none visible)", "Results may be hidden: the token may not read all keys.\n")


@pytest.mark.parametrize("words", LISTS)
def test_an_empty_list_is_printed_only_if_it_is_known_to_be_complete(rostra, agent, words):
    outcome = rostra(*words)
    assert (outcome.code, outcome.out, outcome.err.startswith("There are no ")) == (0, "", True)
    assert json.loads(rostra(*words, "-format=json").out) == {"rows": [], "hidden": [], "known_leader": True}
    for agent.headers in (FILTERED, NO_LEADER):
        outcome = rostra(*words, "-stale", "-format=json")
        assert (outcome.code, outcome.out, "Cannot determine" in outcome.err) == (1, "", True)
    agent.headers = {}
    agent.responses[CHECKS] = agent.responses[LOCKS] = (500, "No cluster leader")
    assert (rostra(*words).code, rostra(*words).out) == (1, "")


@pytest.mark.parametrize("words", LISTS)
def test_a_partial_list_says_so(rostra, agent, words):
    fill(agent, "a")
    agent.headers = FILTERED | NO_LEADER
    outcome = rostra(*words, "-format=json")
    assert (outcome.code, outcome.err.count("may be hidden"), outcome.err.count("may be old")) == (0, 1, 1)
    assert (bool(json.loads(outcome.out)["hidden"]), json.loads(outcome.out)["known_leader"]) == (True, False)


@pytest.mark.parametrize("words", LISTS)
def test_text_of_users_adds_no_line_and_does_not_widen_the_table_without_limit(rostra, agent, words):
    fill(agent, text := "a\x1b[2J\u202e\r\nb" + "c" * 5000)
    header, line = rostra(*words).out.splitlines()
    assert line.isprintable()
    assert len(header) < 5 * MAX_COLUMN_WIDTH
    assert text in json.loads(rostra(*words, "-format=json").out)["rows"][0].values()


@pytest.mark.parametrize("flags", [("-all", "-enable"), ("-all", "-disable"), ("-all", "-node=a"), ("-format=json",), ("-stale",)])
def test_maint_all_changes_nothing(rostra, agent, flags):
    outcome = rostra("maint", *flags)
    assert (outcome.code, "-all" in outcome.err, agent.requests) == (1, True, [])
