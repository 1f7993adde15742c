"""The decisions of a process without gossip (docs/design/processes.md#identity-checks)."""

import pytest
from msgspec.structs import replace

from rostra.agent.config import load
from rostra.agent.layout import identity_rules as rules
from rostra.agent.layout.identity_rules import Address, Change, Log, NodeFacts, Setup, Start, Survey
from rostra.agent.layout.identity_search import setup_of
from rostra.common.model.identity import Identity

SERVER = Identity("s1", "id-1", "dc1", "10.0.0.1", server=True)
OWN = NodeFacts(SERVER, cluster="ours")
UNPINNED = NodeFacts(SERVER)
NAMESAKE = NodeFacts(SERVER, cluster="theirs")
MOVED = replace(OWN, identity=replace(SERVER, address="10.0.0.9"))
RENAMED = replace(OWN, identity=replace(SERVER, name="s9"))
NEW_ID = replace(OWN, identity=replace(SERVER, id="id-9"))
OTHER = replace(OWN, identity=replace(SERVER, name="s2", id="id-2"))

CLIENT = NodeFacts(replace(SERVER, server=False), joined_cluster="ours")
OTHER_CLIENT = NodeFacts(replace(OTHER.identity, server=False), joined_cluster="ours")

DNS = Setup(gossip=Address.NAME, roles=frozenset({"dns"}), derives_id=True)
GATEWAY = replace(DNS, roles=frozenset({"gateway", "local"}), has_sole_role=True)
LOCAL = replace(GATEWAY, roles=frozenset({"local"}))
CONSENSUS = replace(GATEWAY, roles=frozenset({"consensus"}))
BY_IP = replace(GATEWAY, gossip=Address.IP)
BY_SOCKET = replace(GATEWAY, gossip=Address.SOCKET)
RANDOM_ID = replace(GATEWAY, derives_id=False)
SECURE = replace(GATEWAY, has_node_key=True)
NAMED = replace(DNS, configured={"node_name": "S1", "datacenter": "dc1"})
DEV = replace(CONSENSUS, gossip=Address.SOCKET, has_log_in_memory=True)


@pytest.mark.parametrize(
    ("setup", "last", "told", "wrong_for_s", "decision"),
    [
        (GATEWAY, None, OWN, 0, Start.ACCEPT),
        (GATEWAY, OWN, OWN, 0, Start.ACCEPT),
        (GATEWAY, OWN, MOVED, 0, Start.ACCEPT),
        (GATEWAY, OWN, RENAMED, 0, Start.ACCEPT),
        (GATEWAY, OWN, UNPINNED, 0, Start.ACCEPT),
        (GATEWAY, UNPINNED, OWN, 0, Start.ACCEPT),
        (GATEWAY, OWN, NAMESAKE, 14, Start.RESOLVE_AGAIN),
        (GATEWAY, OWN, NAMESAKE, 15, Start.REFUSE_DIRECTORY),
        (BY_IP, OWN, NAMESAKE, 0, Start.REFUSE_DIRECTORY),
        (SECURE, OWN, NAMESAKE, 0, Start.ACCEPT),
        (DNS, OWN, NAMESAKE, 15, Start.REFUSE_DIRECTORY),
        (DNS, OWN, OTHER, 14, Start.RESOLVE_AGAIN),
        (DNS, OWN, OTHER, 15, Start.ACCEPT),
        (GATEWAY, OWN, OTHER, 15, Start.REFUSE_DIRECTORY),
        (GATEWAY, OWN, NEW_ID, 15, Start.REFUSE_DIRECTORY),
        (RANDOM_ID, OWN, NEW_ID, 15, Start.ACCEPT),
        (RANDOM_ID, OWN, OTHER, 15, Start.REFUSE_DIRECTORY),
        (RANDOM_ID, CLIENT, OTHER_CLIENT, 15, Start.ACCEPT),
        (RANDOM_ID, CLIENT, replace(OTHER_CLIENT, joined_cluster=""), 15, Start.ACCEPT),
        (RANDOM_ID, CLIENT, replace(OTHER_CLIENT, joined_cluster="theirs"), 15, Start.REFUSE_DIRECTORY),
        (RANDOM_ID, CLIENT, OTHER, 15, Start.REFUSE_DIRECTORY),
        (RANDOM_ID, OWN, OTHER_CLIENT, 15, Start.REFUSE_DIRECTORY),
        (BY_SOCKET, OWN, OTHER, 0, Start.ACCEPT),
        (NAMED, None, OWN, 0, Start.ACCEPT),
        (NAMED, None, OTHER, 14, Start.RESOLVE_AGAIN),
        (NAMED, None, OTHER, 15, Start.REFUSE_SETTINGS),
    ],
)
def test_a_start(setup, last, told, wrong_for_s, decision):
    assert rules.at_start(setup, last, told, wrong_for_s) is decision


@pytest.mark.parametrize(
    ("setup", "taken", "is_source_in_cluster", "wrong_for_s", "start", "change"),
    [
        (DNS, "gossip consensus catalog", True, 15, Start.ACCEPT, Change.FOLLOW),
        (DNS, "gossip consensus catalog gateway local", True, 15, Start.ACCEPT, Change.FOLLOW),
        (DNS, "gossip consensus catalog", True, 14, Start.RESOLVE_AGAIN, Change.IGNORE),
        (DNS, "gossip consensus catalog", False, 99, Start.REFUSE_DIRECTORY, Change.IGNORE),
        (DNS, "gossip consensus catalog dns", True, 99, Start.REFUSE_DIRECTORY, Change.IGNORE),
        (BY_IP, "gossip consensus catalog", True, 0, Start.ACCEPT, Change.FOLLOW),
        (GATEWAY, "gossip local", True, 15, Start.ACCEPT, Change.FOLLOW),
        (GATEWAY, "gossip gateway", True, 99, Start.REFUSE_DIRECTORY, Change.IGNORE),
        (LOCAL, "gossip gateway", True, 15, Start.ACCEPT, Change.FOLLOW),
        (LOCAL, "gossip local", True, 99, Start.REFUSE_DIRECTORY, Change.IGNORE),
        (CONSENSUS, "gossip", True, 99, Start.REFUSE_DIRECTORY, Change.IGNORE),
    ],
)
def test_a_rebuilt_server_is_followed_but_no_other_copy_of_the_deployment(setup, taken, is_source_in_cluster, wrong_for_s, start, change):
    survey = Survey(frozenset(taken.split()), is_source_in_cluster, new_for_s=20, unseen_for_s=21)
    assert rules.at_start(setup, OWN, NAMESAKE, wrong_for_s, survey) is start
    assert rules.while_running(setup, OWN, NAMESAKE, wrong_for_s, survey, is_confirmed=True) is change


@pytest.mark.parametrize("new_for_s", [None, 22])
def test_a_cluster_that_ran_beside_the_own_one_is_no_rebuilt_one(new_for_s):
    assert not rules.was_rebuilt(DNS, Survey(frozenset({"gossip"}), True, new_for_s, unseen_for_s=21))


@pytest.mark.parametrize(
    ("last", "refused_for_s", "free_for_s", "takes"),
    [
        (replace(OWN, has_log=True, writer_id="ended"), 29, 0, True),
        (replace(OWN, has_log=True, writer_id="ended"), 30, 59, False),
        (replace(OWN, has_log=True, writer_id="ended"), 30, 60, True),
        (replace(OWN, has_log=True, writer_id="running"), 999, 0, True),
        (replace(OWN, writer_id="ended"), 999, 0, True),
        (replace(OWN, has_log=True), 999, 0, True),
        (None, 999, 0, True),
    ],
)
def test_a_forgotten_consensus_waits_for_the_restart_of_its_successor(last, refused_for_s, free_for_s, takes):
    assert rules.may_take_free_role(refused_for_s, free_for_s, has_older_log=rules.has_older_log(last, ["running"])) is takes


@pytest.mark.parametrize(
    ("waited_s", "wrong_for_s", "was_refused", "may_start"),
    [(2, None, False, False), (3, None, False, True), (99, None, True, False), (99, 29, False, False), (99, 30, False, True)],
)
def test_a_start_without_gossip(waited_s, wrong_for_s, was_refused, may_start):
    assert rules.may_start_without_gossip(waited_s, wrong_for_s, was_refused=was_refused) is may_start


@pytest.mark.parametrize(
    ("last", "told", "was_refused", "has_missed_gossip", "yields"),
    [
        (OWN, OWN, True, False, True),
        (OWN, OWN, False, True, False),
        (None, OWN, False, True, True),
        (None, OWN, False, False, False),
        (None, UNPINNED, False, True, False),
    ],
)
def test_who_yields_to_a_predecessor(last, told, was_refused, has_missed_gossip, yields):
    assert rules.may_have_predecessor(last, told, was_refused=was_refused, has_missed_gossip=has_missed_gossip) is yields


@pytest.mark.parametrize(
    ("setup", "known", "told", "when_confirmed", "before"),
    [
        (DNS, OWN, OWN, Change.ACCEPT, Change.ACCEPT),
        (DNS, UNPINNED, OWN, Change.ACCEPT, Change.ACCEPT),
        (DNS, OWN, MOVED, Change.RESTART, Change.RESTART),
        (DNS, OWN, RENAMED, Change.RESTART, Change.RESTART),
        (DNS, OWN, replace(OWN, enforces=True), Change.RESTART, Change.RESTART),
        (DNS, OWN, OTHER, Change.IGNORE, Change.RESTART),
        (DNS, OWN, NAMESAKE, Change.IGNORE, Change.RESTART),
        (SECURE, OWN, NAMESAKE, Change.RESTART, Change.RESTART),
        (DEV, OWN, OWN, Change.ACCEPT, Change.ACCEPT),
        (DEV, OWN, MOVED, Change.IGNORE, Change.RESTART),
    ],
)
def test_a_running_process(setup, known, told, when_confirmed, before):
    assert rules.while_running(setup, known, told, 0, is_confirmed=True) is when_confirmed
    assert rules.while_running(setup, known, told, 0, is_confirmed=False) is before


@pytest.mark.parametrize(
    ("setup", "known", "named", "asks_again"),
    [
        (DNS, UNPINNED, "", True),
        (DNS, UNPINNED, "ours", False),
        (BY_SOCKET, UNPINNED, "", False),
        (BY_SOCKET, OWN, "", True),
        (DNS, CLIENT, "", False),
        (GATEWAY, CLIENT, "", True),
        (GATEWAY, CLIENT, "ours", False),
        (BY_SOCKET, CLIENT, "", False),
    ],
)
def test_gossip_is_queried_until_it_has_named_its_cluster(setup, known, named, asks_again):
    pinned, joined = (named, "ours") if known.identity.server else ("", named)
    assert rules.awaits_cluster(setup, known, pinned, joined) is asks_again


@pytest.mark.parametrize(
    ("held", "pinned", "result"),
    [("", "", Log.FITS), ("ours", "", Log.FITS), ("ours", "ours", Log.FITS), ("", "ours", Log.LOST), ("theirs", "ours", Log.FOREIGN)],
)
def test_the_log(held, pinned, result):
    assert rules.judge_log(held, pinned) is result


@pytest.mark.parametrize(
    ("role", "flags", "setup"),
    [
        ("gateway", "-gossip=gossip -full-gateway -server", GATEWAY),
        ("gateway", "-gossip=10.0.0.1 -full-gateway -server", BY_IP),
        ("dns", "-node=n1", Setup(gossip=Address.SOCKET, roles=DNS.roles, configured={"node_name": "n1"})),
        ("catalog", "-observer", Setup(gossip=Address.SOCKET, roles=frozenset({"observer"}))),
    ],
)
def test_the_setup_follows_the_settings(role, flags, setup, tmp_path):
    assert setup_of(load([f"-data-dir={tmp_path}", *flags.split()], {}, role=role)) == setup
