"""The decisions of a process without gossip (docs/design/processes.md#identity-checks)."""

import pytest
from msgspec.structs import replace

from rostra.agent.layout import identity_rules as rules
from rostra.agent.layout.identity_rules import AddressKind, Decision, NodeFacts, ProcessSetup, RebuildEvidence
from rostra.agent.layout.identity_search import setup_of
from rostra.common.model.identity import Identity
from rostra.config import load

SERVER = Identity("s1", "id-1", "dc1", "10.0.0.1", server=True)
OWN = NodeFacts(SERVER, cluster="ours")
UNPINNED = NodeFacts(SERVER)
NAMESAKE = NodeFacts(SERVER, cluster="theirs")
MOVED = replace(OWN, identity=replace(SERVER, address="10.0.0.9"))
RENAMED = replace(OWN, identity=replace(SERVER, name="s9"))
NEW_ID = replace(OWN, identity=replace(SERVER, id="id-9"))
WITH_LOG = replace(OWN, has_log=True)
OTHER = replace(OWN, identity=replace(SERVER, name="s2", id="id-2"))

CLIENT = NodeFacts(replace(SERVER, server=False), joined_cluster="ours")
OTHER_CLIENT = NodeFacts(replace(OTHER.identity, server=False), joined_cluster="ours")

DNS = ProcessSetup(gossip=AddressKind.NAME, roles=frozenset({"dns"}))
GATEWAY = replace(DNS, roles=frozenset({"gateway", "local"}))
LOCAL = replace(GATEWAY, roles=frozenset({"local"}))
CONSENSUS = replace(GATEWAY, roles=frozenset({"consensus"}))
BY_IP = replace(GATEWAY, gossip=AddressKind.IP)
BY_SOCKET = replace(GATEWAY, gossip=AddressKind.SOCKET)
SECURE = replace(GATEWAY, has_node_key=True)
NAMED = replace(DNS, configured={"node_name": "S1", "datacenter": "dc1"})
CONFIGURED_ID = replace(CONSENSUS, configured={"node_id": SERVER.id})
DEV = replace(CONSENSUS, gossip=AddressKind.SOCKET, has_log_in_memory=True)


@pytest.mark.parametrize(
    ("setup", "last", "reported", "wrong_for_s", "decision"),
    [
        (GATEWAY, None, OWN, 0, Decision.ACCEPT),
        (GATEWAY, OWN, OWN, 0, Decision.ACCEPT),
        (GATEWAY, OWN, MOVED, 0, Decision.ACCEPT),
        (GATEWAY, OWN, RENAMED, 0, Decision.ACCEPT),
        (GATEWAY, OWN, UNPINNED, 0, Decision.ACCEPT),
        (GATEWAY, UNPINNED, OWN, 0, Decision.ACCEPT),
        (GATEWAY, OWN, NAMESAKE, 14, Decision.ASK_AGAIN),
        (GATEWAY, OWN, NAMESAKE, 15, Decision.REFUSE),
        (BY_IP, OWN, NAMESAKE, 0, Decision.REFUSE),
        (SECURE, OWN, NAMESAKE, 0, Decision.ACCEPT),
        (DNS, OWN, NAMESAKE, 15, Decision.REFUSE),
        (DNS, OWN, OTHER, 14, Decision.ASK_AGAIN),
        (DNS, OWN, OTHER, 15, Decision.ACCEPT),
        (GATEWAY, OWN, OTHER, 15, Decision.REFUSE),
        (GATEWAY, OWN, NEW_ID, 14, Decision.ASK_AGAIN),
        (GATEWAY, OWN, NEW_ID, 15, Decision.ACCEPT),
        (BY_IP, OWN, NEW_ID, 0, Decision.ACCEPT),
        (GATEWAY, OWN, replace(NEW_ID, cluster="theirs"), 15, Decision.REFUSE),
        (CONSENSUS, WITH_LOG, NEW_ID, 14, Decision.ASK_AGAIN),
        (CONFIGURED_ID, WITH_LOG, NEW_ID, 15, Decision.ACCEPT),
        (CONFIGURED_ID, OWN, NEW_ID, 15, Decision.REFUSE),
        (GATEWAY, CLIENT, OTHER_CLIENT, 15, Decision.ACCEPT),
        (GATEWAY, CLIENT, replace(OTHER_CLIENT, joined_cluster=""), 15, Decision.ACCEPT),
        (GATEWAY, CLIENT, replace(OTHER_CLIENT, joined_cluster="theirs"), 15, Decision.REFUSE),
        (GATEWAY, CLIENT, OTHER, 15, Decision.REFUSE),
        (GATEWAY, OWN, OTHER_CLIENT, 15, Decision.REFUSE),
        (BY_SOCKET, OWN, OTHER, 0, Decision.ACCEPT),
        (NAMED, None, OWN, 0, Decision.ACCEPT),
        (NAMED, None, OTHER, 14, Decision.ASK_AGAIN),
        (NAMED, None, OTHER, 15, Decision.REFUSE),
    ],
)
def test_a_start(setup, last, reported, wrong_for_s, decision):
    assert rules.decide_at_start(setup, last, reported, wrong_for_s) is decision


@pytest.mark.parametrize(
    ("setup", "taken", "is_source_in_cluster", "wrong_for_s", "start", "change"),
    [
        (DNS, "gossip consensus catalog", True, 15, Decision.ACCEPT, Decision.RESTART),
        (DNS, "gossip consensus catalog gateway local", True, 15, Decision.ACCEPT, Decision.RESTART),
        (DNS, "gossip consensus catalog", True, 14, Decision.ASK_AGAIN, Decision.ASK_AGAIN),
        (DNS, "gossip consensus catalog", False, 99, Decision.REFUSE, Decision.ASK_AGAIN),
        (DNS, "gossip consensus catalog dns", True, 99, Decision.REFUSE, Decision.ASK_AGAIN),
        (BY_IP, "gossip consensus catalog", True, 0, Decision.ACCEPT, Decision.RESTART),
        (GATEWAY, "gossip local", True, 15, Decision.ACCEPT, Decision.RESTART),
        (GATEWAY, "gossip gateway", True, 99, Decision.REFUSE, Decision.ASK_AGAIN),
        (LOCAL, "gossip gateway", True, 15, Decision.ACCEPT, Decision.RESTART),
        (LOCAL, "gossip local", True, 99, Decision.REFUSE, Decision.ASK_AGAIN),
        (CONSENSUS, "gossip", True, 99, Decision.REFUSE, Decision.ASK_AGAIN),
    ],
)
def test_a_rebuilt_server_is_followed_but_no_other_copy_of_the_deployment(setup, taken, is_source_in_cluster, wrong_for_s, start, change):
    survey = RebuildEvidence(frozenset(taken.split()), is_source_in_cluster, is_newer=True)
    assert rules.decide_at_start(setup, OWN, NAMESAKE, wrong_for_s, survey) is start
    assert rules.decide_while_running(setup, OWN, NAMESAKE, wrong_for_s, survey, is_confirmed=True) is change


@pytest.mark.parametrize(
    ("setup", "known", "reported", "node_id"),
    [
        (CONSENSUS, WITH_LOG, NEW_ID, SERVER.id),
        (replace(CONSENSUS, configured={"node_id": "id-9"}), WITH_LOG, NEW_ID, "id-9"),
        (CONSENSUS, OWN, NEW_ID, "id-9"),
        (CONSENSUS, None, NEW_ID, "id-9"),
        (CONSENSUS, WITH_LOG, replace(NEW_ID, cluster="theirs"), "id-9"),
        (CONSENSUS, WITH_LOG, OTHER, "id-2"),
    ],
)
def test_a_raft_log_keeps_its_node_id_only_beside_its_own_gossip(setup, known, reported, node_id):
    assert rules.with_log_node_id(setup, known, reported).identity.id == node_id


@pytest.mark.parametrize(
    ("setup", "has_own_tokens", "shares_token_file", "needs"),
    [
        (DNS, True, False, True),
        (GATEWAY, True, False, True),
        (DNS, True, True, False),
        (DNS, False, False, False),
        (CONSENSUS, True, False, False),
    ],
)
def test_a_process_that_serves_with_tokens_gets_them_from_gossip_or_its_file(setup, has_own_tokens, shares_token_file, needs):
    assert rules.needs_tokens_from_gossip(replace(setup, has_own_tokens=has_own_tokens), shares_token_file=shares_token_file) is needs


@pytest.mark.parametrize(
    ("waited_s", "wrong_for_s", "was_refused", "may_start"),
    [(2, None, False, False), (3, None, False, True), (99, None, True, False), (99, 29, False, False), (99, 30, False, True)],
)
def test_a_start_without_gossip(waited_s, wrong_for_s, was_refused, may_start):
    assert rules.may_start_without_gossip(waited_s, wrong_for_s, was_refused=was_refused) is may_start


@pytest.mark.parametrize(
    ("last", "reported", "was_refused", "has_missed_gossip", "yields"),
    [
        (OWN, OWN, True, False, True),
        (OWN, OWN, False, True, False),
        (None, OWN, False, True, True),
        (None, OWN, False, False, False),
        (None, UNPINNED, False, True, False),
    ],
)
def test_who_yields_to_a_predecessor(last, reported, was_refused, has_missed_gossip, yields):
    assert rules.may_have_predecessor(last, reported, was_refused=was_refused, has_missed_gossip=has_missed_gossip) is yields


@pytest.mark.parametrize(
    ("setup", "known", "reported", "when_confirmed", "before"),
    [
        (DNS, OWN, OWN, Decision.ACCEPT, Decision.ACCEPT),
        (DNS, UNPINNED, OWN, Decision.ACCEPT, Decision.ACCEPT),
        (DNS, OWN, MOVED, Decision.RESTART, Decision.RESTART),
        (DNS, OWN, RENAMED, Decision.RESTART, Decision.RESTART),
        (DNS, OWN, replace(OWN, enforces=True), Decision.RESTART, Decision.RESTART),
        (DNS, OWN, OTHER, Decision.ASK_AGAIN, Decision.RESTART),
        (DNS, OWN, NAMESAKE, Decision.ASK_AGAIN, Decision.RESTART),
        (SECURE, OWN, NAMESAKE, Decision.RESTART, Decision.RESTART),
        (DEV, OWN, OWN, Decision.ACCEPT, Decision.ACCEPT),
        (DEV, OWN, MOVED, Decision.ASK_AGAIN, Decision.RESTART),
    ],
)
def test_a_running_process(setup, known, reported, when_confirmed, before):
    assert rules.decide_while_running(setup, known, reported, 0, is_confirmed=True) is when_confirmed
    assert rules.decide_while_running(setup, known, reported, 0, is_confirmed=False) is before


@pytest.mark.parametrize(
    ("setup", "known", "named", "asks_again"),
    [
        (DNS, UNPINNED, "", True),
        (DNS, UNPINNED, "ours", False),
        (BY_SOCKET, UNPINNED, "", False),
        (BY_SOCKET, OWN, "", True),
        (DNS, CLIENT, "", True),
        (GATEWAY, CLIENT, "", True),
        (GATEWAY, CLIENT, "ours", False),
        (BY_SOCKET, CLIENT, "", False),
    ],
)
def test_gossip_is_queried_until_it_has_named_its_cluster(setup, known, named, asks_again):
    pinned, joined = (named, "ours") if known.identity.server else ("", named)
    assert rules.awaits_cluster(setup, known, replace(known, cluster=pinned, joined_cluster=joined)) is asks_again


@pytest.mark.parametrize(
    ("setup", "reported", "wrong_for_s", "decision"),
    [
        (BY_IP, NEW_ID, 14, Decision.ASK_AGAIN),
        (BY_IP, NEW_ID, 15, Decision.RESTART),
        (BY_IP, OTHER, 99, Decision.ASK_AGAIN),
        (BY_IP, replace(NEW_ID, cluster="theirs"), 99, Decision.ASK_AGAIN),
        (DEV, NEW_ID, 99, Decision.ASK_AGAIN),
    ],
)
def test_a_running_process_takes_a_new_id_only_from_its_own_gossip(setup, reported, wrong_for_s, decision):
    assert rules.decide_while_running(setup, OWN, reported, wrong_for_s, is_confirmed=True) is decision


@pytest.mark.parametrize(
    ("role", "flags", "setup"),
    [
        ("gateway", "-gossip=gossip -full-gateway -server", GATEWAY),
        ("gateway", "-gossip=10.0.0.1 -full-gateway -server", BY_IP),
        ("dns", "-node=n1", ProcessSetup(gossip=AddressKind.SOCKET, roles=DNS.roles, configured={"node_name": "n1"})),
        ("catalog", "-observer", ProcessSetup(gossip=AddressKind.SOCKET, roles=frozenset({"observer"}))),
    ],
)
def test_the_setup_follows_the_settings(role, flags, setup, tmp_path):
    assert setup_of(load([f"-data-dir={tmp_path}", *flags.split()], {}, role=role)) == setup


@pytest.mark.parametrize(("setup", "log_id", "restarts"), [(BY_IP, "id-9", True), (BY_IP, SERVER.id, False), (GATEWAY, "id-9", False)])
def test_the_id_of_the_raft_log_needs_no_wait_unless_a_name_may_be_stale(setup, log_id, restarts):
    assert (rules.decide_while_running(setup, OWN, NEW_ID, 0, is_confirmed=True, log_id=log_id) is Decision.RESTART) is restarts
