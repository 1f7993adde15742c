"""The verdicts of ``rostra status``."""

import asyncio
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from rostra.catalog.backup import schedule
from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions, Policy
from rostra.common.access.rules import Rule
from rostra.common.model.autopilot import NOT_A_MEMBER, REJOINED, AutopilotConfiguration
from rostra.common.model.election import Election, Voter
from rostra.common.model.members import MemberStatus
from rostra.common.model.processes import NodeProcess, ProcessState
from rostra.common.model.troubles import KINDS, Trouble
from rostra.common.role_clients.console import ConsoleClient
from rostra.common.role_clients.secrets import RecoveryMark
from rostra.errors import Unavailable
from rostra.gateway.console import status
from rostra.gateway.console.dns import dns_service
from rostra.gateway.status import verdicts
from rostra.gateway.status.backups import backups_verdict, needs_mark
from rostra.gateway.status.certificates import certificates
from rostra.gateway.status.cluster import by_autopilot, by_consensus, by_gossip
from rostra.gateway.status.runners import agentless_verdict
from rostra.gateway.status.troubles import rejection_verdict
from rostra.gateway.status.verdicts import MB, OwnToken, State, Verdict
from rostra.v1.console_pb2 import AgentlessCounts
from tests.support.virtual_time import in_virtual_time

from .servers import member, server, state, with_tags


def seen(cluster, hidden=()):
    return {**cluster, "members_known": True, "hidden": hidden}


@pytest.mark.parametrize(
    ("cluster", "unreached", "expected", "said"),
    [
        (seen(by_autopilot(state(server("s2"), server("s3"), spare=1))), "", "passing", "of 3 servers tolerates 1 failure."),
        (
            seen(by_autopilot(state(server("s2"), server("s3", healthy=False, serf_status="failed")))),
            "",
            "warning",
            "s3: gossip reports it as failed",
        ),
        (seen(by_gossip([member("s1", MemberStatus.FAILED)], has_leader=False, shows_servers=True)), "", "critical", "Start the servers"),
        (seen(by_gossip([member("s1")], has_leader=False, shows_servers=True)), "", "critical", "may not list all voters"),
        (seen(by_gossip([], has_leader=False, shows_servers=True)), "No known servers", "critical", "rostra join"),
        (seen(by_gossip([member("s1")], has_leader=False, shows_servers=True)), "refused", "critical", "cannot reach any server: refused"),
        (seen(by_gossip([member("s1")], has_leader=True, shows_servers=True)), "", "unknown", "leader does not respond"),
        (seen(by_gossip([member("s1")], has_leader=True, shows_servers=True)), "", "unknown", "Try again in a few seconds"),
        (seen(by_gossip([member("s1")], has_leader=False, shows_servers=True)), "refused", "critical", "md#if-all-servers-are-lost"),
        (seen(by_gossip([member("s1", MemberStatus.FAILED)], has_leader=False, shows_servers=True)), "", "critical", "md#recover-from"),
        (seen(by_gossip([member("s1")], has_leader=True, shows_servers=False), ["operator"]), "", "unknown", "operator:read"),
    ],
)
def test_servers(cluster, unreached, expected, said):
    verdict = verdicts.servers_verdict(cluster, unreached)
    assert (verdict.state, bool(verdict.advice)) == (expected, expected != "passing")
    assert said in verdict.text + verdict.advice


def test_fewer_well_servers_than_a_write_needs_are_critical():
    full = [server(name, healthy=False, reason="its disk is full") for name in ("s2", "s3")]
    verdict = verdicts.servers_verdict(seen(by_autopilot(state(*full))), "")
    assert verdict.state == "critical"
    assert verdict.text.startswith("Too few servers are healthy: at most 1 of 3, and 2 are needed. Writes are failing")
    assert ("s3: its disk is full" in verdict.text, "free up space" in verdict.advice) == (True, True)


@pytest.mark.parametrize(
    ("in_gossip", "min_quorum", "expected"),
    [
        ([with_tags("s2", id="s2", expect="3"), with_tags("s1", id="id-1", expect="2")], 0, "warning"),
        ([with_tags("s2", id="s2", expect="3")], 2, "passing"),
        ([with_tags("s2", id="s2")], 3, "warning"),
        ([with_tags("s2", id="s2", expect="2"), with_tags("s3", MemberStatus.LEFT, id="s3", expect="3")], 0, "passing"),
        ([with_tags("of another cluster", id="far", expect="5")], 0, "passing"),
        ([with_tags("s2", id="s2", expect="9" * 5000), with_tags("s1", id="id-1", expect="-²")], 0, "passing"),
    ],
)
def test_two_healthy_voters_are_too_few_if_more_are_expected(in_gossip, min_quorum, expected):
    found = replace(state(server("s2")), configuration=AutopilotConfiguration(min_quorum=min_quorum))
    verdict = verdicts.servers_verdict(seen(by_autopilot(found, (), in_gossip)), "")
    assert (verdict.state, "-min-quorum=2" in verdict.advice, "force-leave" in verdict.advice) == (expected, expected == "warning", False)


@pytest.mark.parametrize(("is_secure", "command"), [(False, "force-leave"), (True, "node remove")])
def test_the_advice_for_a_lost_server_is_the_command_that_removes_it(is_secure, command):
    cluster = seen(by_autopilot(state(server("s2"), server("s3", healthy=False, serf_status="failed"))))
    assert verdicts.servers_verdict(cluster, "", is_secure=is_secure).advice.endswith(
        f"To remove a permanently lost server: rostra {command} NAME."
    )


@pytest.mark.parametrize(
    ("others", "advice"),
    [
        ([server("s3", healthy=False, serf_status="none", reason=REJOINED)], "Wait while s3 rejoins"),
        ([server("s3", healthy=False, serf_status="none", reason=NOT_A_MEMBER), server("s3")], "Wait while s3 rejoins"),
        ([server("s3", healthy=False, last_contact_ms=9000), server("s3", voter=False)], "Wait while s3 rejoins"),
        ([server("s3", healthy=False, reason="its disk is full")], "Run rostra status on each unhealthy server."),
    ],
    ids=["before it is added", "at a leader of 0.12", "with a new store", "alive"],
)
def test_the_removal_of_a_live_server_is_never_advised(others, advice):
    verdict = verdicts.servers_verdict(seen(by_autopilot(state(server("s2"), *others))), "", is_secure=True)
    assert (verdict.state, verdict.advice.startswith(advice), "node remove" in verdict.advice) == ("warning", True, False)


@pytest.mark.parametrize(("status", "expected"), [(MemberStatus.ALIVE, "warning"), (MemberStatus.LEFT, "passing")])
def test_on_etcd_a_live_server_without_a_lease_is_unhealthy(status, expected):
    servers = [with_tags("s1", engine="etcd", port="8300"), with_tags("s2", status, engine="etcd", port="8300")]
    verdict = verdicts.servers_verdict(seen(by_autopilot(state(), (), servers)), "")
    assert verdict.state == expected
    assert ("s2: its consensus role is down" if expected == "warning" else "The cluster has only one server") in verdict.text


def test_a_server_that_does_not_vote_yet_does_not_count():
    found = by_autopilot(state(server("s2"), server("s3", voter=False)), (), [with_tags("s2", id="s2", expect="3")])
    assert (found["state"], found["voters"], found["expected_voters"]) == ("warning", 2, 3)


@pytest.mark.parametrize(("is_led", "unreached"), [(False, ""), (False, "No cluster leader"), (True, "")])
def test_on_etcd_one_server_is_enough_and_the_advice_names_etcd(is_led, unreached):
    servers = [with_tags("s1", engine="etcd", port="8300"), member("s2")]
    assert by_autopilot(state(server("s2"), spare=1), (), servers)["text"] == "The cluster of 2 servers tolerates 1 failure."
    advice = verdicts.servers_verdict(seen(by_gossip(servers, has_leader=is_led, shows_servers=True)), unreached).advice
    assert ("etcd" in advice, "each other" in advice) == (True, False)


def test_a_trouble_outweighs_good_news_about_its_subject_and_joins_bad_news():
    good, bad, worse = Verdict(State.PASSING, "Good."), Verdict(State.WARNING, "Bad.", "A."), Verdict(State.CRITICAL, "Worse.", "B.")
    assert verdicts.merged(good, bad) == verdicts.merged(bad, good) == bad
    assert verdicts.merged(bad, worse) == Verdict(State.CRITICAL, "Bad. Worse.", "A. B.")


@pytest.mark.parametrize(
    ("members", "sees_all", "expected", "said"),
    [
        ([member("a")], True, "passing", "No node"),
        ([member("a")], False, "unknown", "node:read"),
        ([with_tags("a", cert_gossip="86400:https")], False, "warning", "a: the certificate for https expires on 1970-01-02 00:00 UTC."),
        ([with_tags(f"n{n}", cert_gossip=f"{n * 60}:grpc") for n in range(50)], True, "critical", "Other affected nodes: 47."),
    ],
)
def test_certificates(members, sees_all, expected, said):
    verdict = verdicts.certificates_verdict(certificates(members, 100), sees_all=sees_all)
    assert verdict.state == expected
    assert said in verdict.text + verdict.advice


def backing_up(*tags, last=MemberStatus.ALIVE):
    found = [with_tags(f"s{number}", **({"backup": f"{tag}:has=,"} if tag else {})) for number, tag in enumerate(tags)]
    return [*found[:-1], replace(found[-1], status=last)]


@pytest.mark.parametrize(
    ("servers", "expected", "said"),
    [
        (backing_up(""), "passing", "Disabled"),
        (backing_up("3600:9000:ok", "3600:9700:ok", ""), "passing", "is 5m old. Servers with a recent backup: 2 of 3."),
        (backing_up("3600:9000:ok", "3600:1:ok", last=MemberStatus.FAILED), "passing", "1 of 1"),
        (backing_up("3600:9000:ok", "3600:2000:ok"), "warning", "overdue on s1."),
        (backing_up("3600:9000:failing"), "warning", "on s0."),
        (backing_up("3600:9000:ok", "3600:9000:ok:kept"), "warning", "cannot be deleted on s1."),
        (backing_up("3600:2000:ok"), "critical", "is 2h13m old"),
        (backing_up("3600::failing"), "critical", "No backup has been reported."),
        (backing_up("3600::ok"), "unknown", "No backup has been reported."),
        (backing_up("", "3600:9000:ok", last=MemberStatus.FAILED), "unknown", "no live server"),
        ([], "unknown", "no live server"),
    ],
)
def test_backups(servers, expected, said):
    verdict = backups_verdict(servers, 10_000, RecoveryMark())
    assert verdict.state == expected
    assert said in verdict.text


KEY, OTHER_KEY = "age1" + "q" * 58, "age1" + "z" * 58
CURRENT = {"backup": f"3600:9000:ok:has=ab,{KEY}", "epoch": "1"}
OPEN = {"backup": f"3600:9000:ok:has=,{KEY}", "seal": KEY[-8:]}


@pytest.mark.parametrize(
    ("tags", "mark", "expected", "said"),
    [
        ([CURRENT, CURRENT, {}], "ab", "passing", f"It is encrypted to {KEY}."),
        ([CURRENT], "cd", "warning", "current members and secrets is known yet on s0."),
        ([CURRENT, {"backup": "3600:9000:ok:has=-,"}], "ab", "warning", "yet on s1."),
        ([CURRENT], None, "unknown", "No server has confirmed"),
        ([CURRENT, {"seal": OTHER_KEY[-8:]}], "ab", "warning", "age1…qqqqqqqq on s0; age1…zzzzzzzz on s1."),
        ([CURRENT, {"seal": KEY[-8:]}], "ab", "passing", "1 of 2"),
        ([OPEN, OPEN], None, "passing", f"It is encrypted to {KEY}."),
        ([OPEN, {}], None, "warning", "none on s1"),
        ([OPEN, {"backup": "3600:9000:ok:has=-,"}], None, "warning", "current backup key"),
    ],
)
def test_backups_pass_only_with_the_present_secrets_and_one_key(tags, mark, expected, said):
    servers = [with_tags(f"s{number}", **each) for number, each in enumerate(tags)]
    verdict = backups_verdict(servers, 10_000, (mark and RecoveryMark(mark, KEY)) if needs_mark(servers) else RecoveryMark())
    assert verdict.state == expected
    assert said in verdict.text


@pytest.mark.parametrize(
    ("tag", "event"), [("3600:9000:failing", "scheduled backup failed"), ("3600:9000:ok:kept", "old backups cannot be deleted")]
)
def test_the_backups_row_quotes_events_that_the_servers_log(tag, event):
    assert f'Look for "{event}"' in backups_verdict(backing_up(tag), 10_000, RecoveryMark()).advice
    assert f'"{event}' in Path(schedule.__file__).read_text()


@pytest.mark.parametrize(
    ("given", "shown"),
    [
        (("dns is down. No disk. local is down. No disk.", "Free it. Start dns. Free it."),
         ("dns is down. No disk. local is down.", "Free it. Start dns.")),
        (("dns is down. Start it.", "Start it."), ("dns is down.", "Start it.")),
        (("Start it.", "Start it."), ("Start it.", "Start it.")),
        (("10.0.0.1 is down. 10.0.0.2 is down.", ""), ("10.0.0.1 is down. 10.0.0.2 is down.", "")),
    ],
)  # fmt: skip
def test_a_row_has_each_sentence_once(given, shown):
    assert verdicts.without_repeats(Verdict(State.WARNING, *given)) == Verdict(State.WARNING, *shown)


def token(*rules, is_set=True):
    return OwnToken(is_set, Permissions([Policy("p", list(rules))], datacenter="dc1", default=Level.DENY))


AGENT = token(Rule(Resource.NODE, "n1", False, Level.WRITE))
DNS = token(Rule(Resource.NODE, "", True, Level.READ), Rule(Resource.SERVICE, "web", False, Level.READ))


@pytest.mark.parametrize(
    ("agent", "dns", "report_only", "expected", "said"),
    [
        (AGENT, DNS, False, "passing", "deny"),
        (AGENT, None, False, "passing", "deny"),
        (AGENT, DNS, True, "warning", "remove report_only"),
        (AGENT, token(is_set=False), True, "warning", "Once ACLs are enforced: No DNS token is set"),
        (token(is_set=False), DNS, False, "critical", "-node-identity n1:dc1"),
        (DNS, DNS, False, "critical", "agent token lacks permission to write this node"),
        (AGENT, AGENT, False, "critical", "DNS token lacks permission to read"),
        (AGENT, OwnToken(True, None), False, "critical", "DNS token no longer exists"),
        (None, DNS, False, "passing", "deny"),
        (None, AGENT, False, "critical", "start the replica with it as acl.tokens.dns"),
    ],
)
def test_access_control(agent, dns, report_only, expected, said):
    verdict = verdicts.access_verdict("n1", "dc1", agent, dns, report_only=report_only, denies=True)
    assert verdict.state == expected
    assert said in verdict.text + verdict.advice


@pytest.mark.parametrize(
    ("free_mb", "total_mb", "inodes", "expected"),
    [
        (500, 1000, 999, "passing"),
        (3000, 10**6, 999, "passing"),
        (2999, 10**6, 999, "warning"),
        (299, 1000, 999, "warning"),
        (99, 100, 999, "critical"),
        (500, 1000, 5, "critical"),
        (0, 0, 999, "unknown"),
    ],
)
def test_disk(free_mb, total_mb, inodes, expected):
    disk = {"path": "data", "free": free_mb * MB, "total": total_mb * MB, "inodesTotal": 1000, "inodesFree": inodes}
    assert verdicts.disk_verdict(disk).state == expected


async def test_what_cannot_be_asked_is_unknown_and_the_rest_is_shown(world):
    async def down(pool="lan"):
        raise Unavailable("it is down")

    world.gossip.list_members = world.gossip.get_status = world.agent.get_host = down
    found = (await world.get("/v1/console/status")).json
    states = {verdict["subject"]: verdict["state"] for verdict in found["verdicts"]}
    assert (found["state"], states["servers"], states["certificates"], states["disk"]) == ("unknown", "passing", "unknown", "unknown")
    assert found["gossip_encrypted"] is None


async def test_checks_that_no_server_has_counted_are_unknown(world):
    with patch.object(ConsoleClient, "count_unrun_checks", side_effect=Unavailable("it is down")):
        found = (await world.get("/v1/console/status")).json
    assert {verdict["subject"]: verdict["state"] for verdict in found["verdicts"]}["external"] == "unknown"


@in_virtual_time
async def test_what_hangs_is_unknown():
    assert (await status._with_timeout(asyncio.Event().wait())).state == "unknown"


async def test_the_status_is_not_that_of_another_datacenter(world):
    assert (await world.get("/v1/console/status?dc=dc2")).status == 400


def process(name, state="running"):
    return NodeProcess(name, (name.partition("-")[0],), ProcessState(state))


@pytest.mark.parametrize(
    ("processes", "expected", "dns"),
    [
        ([process("gateway"), process("dns")], "passing", "running"),
        ([process("gateway"), process("dns", "waiting")], "warning", "running"),
        ([process("dns", "down"), process("dns-2")], "warning", "running"),
        ([process("gateway"), process("dns", "stopped")], "critical", "down"),
        ([process("gossip", "down"), process("dns", "unknown")], "critical", "unknown"),
        ([process("gateway"), process("dns", "unknown")], "unknown", "unknown"),
        ([], "unknown", "unknown"),
    ],
)
def test_services(processes, expected, dns):
    assert (verdicts.services_verdict(processes).state, dns_service(processes)) == (expected, dns)


LATE_AND_FULL = {"heartbeats": {"delay_ms": 2000}, "reached_limit": "agentless.max_instances", "unconfirmed_instances": 1}
BAD_BACKUPS = [{"backup": "3600:9000:failing:has=cd,"}, {"backup": "3600:9000:ok:kept:has=cd,"}, {**CURRENT, "seal": OTHER_KEY[-8:]}]


@pytest.mark.parametrize(
    ("verdict", "problems"),
    [
        (
            agentless_verdict(AgentlessCounts(gateways="GATEWAY_PRESENCE_MISSING", **LATE_AND_FULL)),
            ["No gateway replica", "delayed by 2.0 s", "max_instances", "excluded from DNS"],
        ),
        (
            backups_verdict([with_tags(f"s{n}", **each) for n, each in enumerate(BAD_BACKUPS)], 10_000, RecoveryMark("cd", KEY)),
            ["overdue on s0", "deleted on s1", "yet on s2", "different keys"],
        ),
        (verdicts.services_verdict([process("dns", "down"), process("catalog", "waiting")]), ["dns is down", "catalog is waiting"]),
        (
            verdicts.disk_verdict({"path": "d", "free": MB, "total": 900 * MB, "inodesTotal": 9, "inodesFree": 1}),
            ["free inodes", "Only 1 MB"],
        ),
        (
            rejection_verdict([replace(process("gossip"), troubles=(Trouble("log_lost"), Trouble("wrong_service")))]),
            [KINDS["log_lost"].text, KINDS["wrong_service"].text],
        ),
    ],
)
def test_no_problem_hides_another(verdict, problems):
    assert [each for each in problems if each not in verdict.text] == []


@pytest.mark.parametrize(
    ("processes", "advice"),
    [
        ([process("catalog", "down"), process("dns", "down")], "Restart catalog on this node. If that does not help: Check."),
        ([process("catalog", "down"), process("catalog-2"), process("dns", "down")], "Check."),
    ],
)
def test_the_advice_for_the_servers_begins_with_a_dead_process_of_this_node(processes, advice):
    assert verdicts.with_own_outage(Verdict(State.CRITICAL, "No server.", "Check."), processes).advice == advice


def voter(name, problem="", *, is_missing=False):
    return Voter(f"id-{name}", name, f"{name}:8300", problem, is_missing)


@pytest.mark.parametrize(
    ("election", "text", "advice"),
    [
        (Election((voter("s1"), voter("s2", "refused", is_missing=True))), "Alive: 1 of 2 servers. Needed: 2. Missing: s2.", "Start s2"),
        (Election((voter("s1"), voter("s2"), voter("s3", "refused", is_missing=True))), "s3: refused.", "Enough servers are running"),
        (Election((voter("s1"),), False, 3, ("b", "c")), "Found 1 of 3 servers: s1. Missing: b, c.", "start 2 more servers"),
        (Election((voter("s2"), voter("s1", "they disagree")), False, 2, ("old",)), "s1, s2. s1: they disagree.", "Fix the problem"),
        (Election((voter("s1"),), False), "Found 1 server: s1.", "-bootstrap-expect"),
    ],
)
def test_without_a_leader_consensus_counts_and_not_gossip(election, text, advice):
    verdict = verdicts.servers_verdict(seen(by_consensus(election, (), [member("s1")])), "No cluster leader")
    assert (verdict.state, text in verdict.text, advice in verdict.advice) == ("critical", True, True), verdict


@pytest.mark.parametrize(
    ("election", "text"),
    [
        (Election((voter("s1"), voter("s2", "refused", is_missing=True))), "Alive: 1 of 2 servers. Needed: 2. Missing: s2."),
        (Election((voter("s1", "refused"),), False, 3, ("b", "c")), "Found 1 of 3 servers. Missing: b, c."),
    ],
)
def test_without_operator_read_only_the_missing_voters_are_named(election, text):
    cluster = by_consensus(election, ("s1",), [member("s1")], shows_servers=False)
    assert cluster["text"].endswith(text)
    assert not any(secret in str(cluster) for secret in ("s1", "8300", "refused"))


@pytest.mark.parametrize(
    ("is_caught_up", "waits_for", "is_unknown"), [(False, "dns", True), (True, "local, dns", True), (True, "dns", False)]
)
def test_sync_is_unknown_before_the_first_one(is_caught_up, waits_for, is_unknown):
    processes = [replace(process("local", "waiting"), reason=f"not ready: {waits_for}")]
    assert (verdicts.first_sync_verdict(processes, is_caught_up=is_caught_up) is not None) == is_unknown


async def test_the_endpoint_drops_repeated_sentences(world):
    with patch.object(status, "backups_verdict", return_value=Verdict(State.WARNING, "It failed. It failed.", "Retry. Retry.")):
        rows = (await world.get("/v1/console/status")).json["verdicts"]
    assert {"subject": "backups", "state": "warning", "text": "It failed.", "advice": "Retry."} in rows


@pytest.mark.parametrize(
    ("reason", "said"),
    [
        ("not ready: consensus", "no cluster leader is known"),
        ("not ready: consensus, catalog, local", "no cluster leader is known; catalog, local are not ready"),
        ("not ready: local; a port is taken", "local is not ready; a port is taken"),
        ("it is starting", "it is starting"),
    ],
)
def test_a_waiting_process_says_what_it_waits_for(reason, said):
    assert verdicts.services_verdict([replace(process("gossip", "waiting"), reason=reason)]).text == f"gossip is waiting: {said}."


def test_a_lone_server_of_several_is_counted_once():
    found = by_autopilot(replace(state(), configuration=AutopilotConfiguration(min_quorum=3)))
    assert found["text"] == "Writes fail whenever the only server is down. The cluster expects 3 servers, but has 1."


@pytest.mark.parametrize(("has_leader", "said"), [(False, "see the servers row"), (True, "s1 cannot be reached")])
def test_sync_repeats_no_error_that_the_servers_row_shows(has_leader, said):
    reason = "s1 cannot be reached"
    servers = verdicts.servers_verdict(seen(by_gossip([member("s1")], has_leader=has_leader, shows_servers=True)), reason)
    sync = Verdict(State.CRITICAL, f"Stale. Last error: {reason}.", "Fix it.")
    assert verdicts.without_shared_error(sync, servers, reason).text == f"Stale. Last error: {said}."
