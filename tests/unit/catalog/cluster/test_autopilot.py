"""What autopilot decides, from what gossip shows and what Raft knows."""

from collections.abc import Collection, Mapping

import pytest
from msgspec.structs import replace

from rostra.catalog.cluster.autopilot import ChangeKind, ClusterFacts, Departures, MemberKey, MembershipChange, due_changes, servers_by_id
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.members import Member, MemberStatus
from rostra.common.role_clients.consensus import Configuration, RaftMember

from .servers import ALL, SETTINGS, THREE, raft, server

NOW = 1000.0


def decide(seen: ClusterFacts, settings: AutopilotConfiguration) -> MembershipChange | None:
    return next(due_changes(seen, settings), None)


def decided(
    members: Collection[RaftMember],
    servers: Collection[Member],
    *,
    stable: Mapping[MemberKey, float] | None = None,
    leaving: Collection[str] = (),
    settled: bool = True,
    overdue: Collection[str] = (),
    settings: AutopilotConfiguration = SETTINGS,
) -> MembershipChange | None:
    configuration = Configuration(7, "cluster", list(members), leader_id="1")
    seen = ClusterFacts(configuration, {each.tags["id"]: each for each in servers}, stable or {}, leaving, settled, 100, NOW, overdue)
    return decide(seen, settings)


LOST = 60_000


@pytest.mark.parametrize(
    ("others", "where"),
    [
        ([server("3")], "10.0.0.3"),
        ([server("3", MemberStatus.FAILED), server("3", address="10.0.0.9")], "10.0.0.9"),
        ([server("3", address="10.0.0.9"), server("3")], "10.0.0.3"),
        ([server("3"), server("3", address="10.0.0.9")], "10.0.0.3"),
        ([server("3", address="10.0.0.8"), server("3", address="10.0.0.9")], None),
        ([server("3", MemberStatus.FAILED), server("3", address="10.0.0.8"), server("3", address="10.0.0.9")], None),
        ([server("3", MemberStatus.LEFT), server("3", MemberStatus.FAILED, "10.0.0.9")], "10.0.0.3"),
    ],
)
def test_a_server_that_runs_on_a_copy_of_anothers_directory_is_not_followed(others: list[Member], where: str | None) -> None:
    found = servers_by_id([server("1"), *others], Configuration(7, "cluster", THREE, leader_id="1"))
    assert (found["3"].address if "3" in found else None) == where


def test_a_server_of_another_cluster_does_not_count() -> None:
    servers = [replace(server(name), tags={**server(name).tags, "cluster": tag}) for name, tag in zip("123", ("own", "", "x"), strict=True)]
    assert set(servers_by_id(servers, Configuration(7, "own", THREE, leader_id="1"))) == {"1", "2"}


def test_of_several_servers_at_new_addresses_the_leader_is_followed_first() -> None:
    moved = {name: server(name, address=f"10.0.1.{name}") for name in "123"}
    change = decide(ClusterFacts(Configuration(7, "own", THREE, leader_id="3"), moved, {}, (), True, 100, NOW), SETTINGS)
    assert change is not None
    assert (change.kind, change.member.node_id) == (ChangeKind.MOVE, "3")


def test_nothing_is_done_while_gossip_and_raft_agree() -> None:
    assert decided(THREE, ALL) is None


def test_a_server_that_gossip_shows_alive_becomes_a_learner() -> None:
    change = decided(THREE, [*ALL, server("4")])
    assert change is not None
    assert (change.kind, change.member.node_id, change.member.voter) == (ChangeKind.ADD, "4", False)
    assert change.member.address == "10.0.0.4:8300"


@pytest.mark.parametrize("status", [MemberStatus.FAILED, MemberStatus.LEFT, MemberStatus.LEAVING])
def test_one_that_is_not_alive_does_not(status: MemberStatus) -> None:
    assert decided(THREE, [*ALL, server("4", status)]) is None


@pytest.mark.parametrize(("since", "match", "promoted"), [(NOW - 10, 100, True), (NOW - 9, 100, False), (NOW - 10, -151, False)])
def test_a_learner_votes_once_it_has_been_stable_and_follows_closely(since: float, match: int, promoted: bool) -> None:
    change = decided([*THREE, raft("4", voter=False, match=match)], [*ALL, server("4")], stable={("4", "first"): since})
    assert (change is not None and change.kind is ChangeKind.PROMOTE) == promoted


def test_a_server_that_left_is_removed_once_raft_has_lost_it() -> None:
    servers = [server("1"), server("2"), server("3", MemberStatus.LEFT)]
    assert decided(THREE, servers) is None, "raft still hears it"
    change = decided([raft("1"), raft("2"), raft("3", contact_ms=LOST)], servers)
    assert change is not None
    assert (change.kind, change.member.node_id) == (ChangeKind.REMOVE, "3")


def test_one_that_only_failed_is_removed_while_three_voters_remain_and_kept_otherwise() -> None:
    failed = server("4", MemberStatus.FAILED)
    change = decided([*THREE, raft("4", contact_ms=LOST)], [*ALL, failed])
    assert change is not None
    assert (change.kind, change.member.node_id) == (ChangeKind.REMOVE, "4")
    assert decided([raft("1"), raft("2"), raft("4", contact_ms=LOST)], [server("1"), server("2"), failed]) is None


@pytest.mark.parametrize("settings", [replace(SETTINGS, cleanup_dead_servers=False), replace(SETTINGS, min_quorum=4)])
def test_settings_keep_one_that_failed(settings: AutopilotConfiguration) -> None:
    assert decided([*THREE, raft("4", contact_ms=LOST)], [*ALL, server("4", MemberStatus.FAILED)], settings=settings) is None


def test_one_that_gossip_does_not_know_counts_as_failed_when_its_time_is_over() -> None:
    members = [*THREE, raft("4", contact_ms=LOST)]
    assert decided(members, ALL) is None
    change = decided(members, ALL, overdue={"4"})
    assert change is not None
    assert (change.kind, change.member.node_id) == (ChangeKind.REMOVE, "4")


def test_the_rules_for_a_failed_server_protect_one_that_gossip_does_not_know() -> None:
    members = [*THREE, raft("4", contact_ms=LOST)]
    assert decided([*THREE, raft("4")], ALL, overdue={"4"}) is None, "raft still hears it"
    assert decided(members[1:], ALL[1:], overdue={"4"}) is None, "two voters would remain"
    assert decided(members, ALL, overdue={"4"}, settled=False) is None
    for settings in (replace(SETTINGS, cleanup_dead_servers=False), replace(SETTINGS, min_quorum=4)):
        assert decided(members, ALL, overdue={"4"}, settings=settings) is None


def test_nobody_is_removed_before_gossip_has_settled_or_while_a_learner_catches_up() -> None:
    members, servers = [*THREE, raft("4", contact_ms=LOST)], [*ALL, server("4", MemberStatus.LEFT)]
    assert decided(members, servers, settled=False) is None
    learner = raft("5", voter=False, match=0)
    assert decided([*members, learner], [*servers, server("5")], stable={("5", "first"): NOW}) is None


@pytest.mark.parametrize("status", [MemberStatus.LEFT, MemberStatus.FAILED])
def test_a_learner_that_never_catches_up_delays_a_removal_only_for_the_stabilization_time(status: MemberStatus) -> None:
    members = [*THREE, raft("4", contact_ms=LOST), raft("5", voter=False, match=0)]
    servers = [*ALL, server("4", status), server("5")]
    assert decided(members, servers, stable={("5", "first"): NOW - 9}) is None
    change = decided(members, servers, stable={("5", "first"): NOW - 10})
    assert change is not None
    assert (change.kind, change.member.node_id) == (ChangeKind.REMOVE, "4")


def test_the_leader_is_never_removed() -> None:
    assert decided([raft("1", contact_ms=LOST), raft("2")], [server("1", MemberStatus.LEFT), server("2")]) is None


def test_who_does_not_lead_any_more_decides_nothing() -> None:
    """It hears nobody, as Raft has it, and its gossip may have been cut off. What it asked for, the next leader would do."""
    unheard = [raft(node_id, contact_ms=None) for node_id in "12345"]
    servers = [*ALL, server("4"), server("5", MemberStatus.FAILED)]
    assert decided(unheard, servers) is None
    assert decided([*(raft(node_id) for node_id in "1234"), raft("5", contact_ms=LOST)], servers) is not None


def test_members_of_another_engine_are_left_alone() -> None:
    configuration = Configuration(7, "cluster", [raft("1"), raft("2", contact_ms=LOST)], leader_id="1", engine="etcd")
    servers = {each.tags["id"]: each for each in (server("1"), server("2", MemberStatus.LEFT), server("3"))}
    assert decide(ClusterFacts(configuration, servers, {}, (), True, 100, NOW), SETTINGS) is None


def test_a_new_address_is_followed_and_the_vote_stays() -> None:
    change = decided(THREE, [server("1"), server("2"), server("3", address="10.9.9.9")])
    assert change is not None
    assert (change.kind, change.member.address, change.member.voter) == (ChangeKind.MOVE, "10.9.9.9:8300", True)


def test_a_node_that_raft_does_not_hear_may_have_another_store() -> None:
    change = decided([raft("1"), raft("2"), raft("3", contact_ms=LOST)], ALL)
    assert change is not None
    assert (change.kind, change.member.node_id, change.member.store_id) == (ChangeKind.PROBE, "3", "")


def test_the_old_store_of_a_node_goes_when_the_new_one_is_ready_to_vote_in_its_place() -> None:
    old, new = raft("3", contact_ms=LOST), raft("3", voter=False, store="second")
    assert decided([raft("1"), raft("2"), old, new], ALL, stable={("3", "second"): NOW}) is None
    change = decided([raft("1"), raft("2"), old, new], ALL, stable={("3", "second"): NOW - 10})
    assert change is not None
    assert (change.kind, change.member.store_id) == (ChangeKind.REMOVE, "first")
    change = decided([raft("1"), raft("2"), new], ALL, stable={("3", "second"): NOW - 10})
    assert change is not None
    assert (change.kind, change.member.store_id) == (ChangeKind.PROMOTE, "second")


def settle(members: list[RaftMember], running: str | None) -> list[tuple[str, bool]]:
    """Makes the changes for node 3 until none is due, and returns its stores with their votes. It runs on that store, or has failed."""
    servers = [*ALL[:2], server("3", MemberStatus.ALIVE if running else MemberStatus.FAILED)]
    stores = {each.store_id: each.voter for each in members}
    for _ in range(10):
        own = [raft("3", store=store, voter=voter, contact_ms=10 if store == running else LOST) for store, voter in stores.items()]
        change = decided([raft("1"), raft("2"), *own], servers, stable={("3", running): NOW - 10} if running else {})
        if change is None:
            return list(stores.items())
        assert change.member.node_id == "3"
        if change.kind is ChangeKind.PROBE:
            stores.setdefault(running, False)
        elif change.kind is ChangeKind.PROMOTE:
            assert not any(stores.values()), "a node has one vote"
            stores[change.member.store_id] = True
        else:
            assert change.kind is ChangeKind.REMOVE
            assert change.member.store_id != running
            assert not stores.pop(change.member.store_id) or running in stores, "a voter goes only for its replacement"
    raise AssertionError(f"the changes do not end: {stores}")


@pytest.mark.ci
@pytest.mark.parametrize("voter", [True, False])
@pytest.mark.parametrize("learners", ["b", "bd", "bdf"])
@pytest.mark.parametrize("running", "abcg")
def test_a_node_ends_with_the_store_that_runs_however_many_it_has_lost(voter: bool, learners: str, running: str) -> None:
    """The store is a new one, or an old one that was put back. The first voter may be removed already."""
    members = [raft("3", store="a", voter=voter), *(raft("3", store=store, voter=False) for store in learners)]
    assert settle(members, running) == [(running, True)]


@pytest.mark.parametrize("voter", [True, False])
def test_learners_that_fail_are_removed_and_the_voter_stays(voter: bool) -> None:
    members = [raft("3", store="a", voter=voter), raft("3", store="b", voter=False), raft("3", store="c", voter=False)]
    assert settle(members, None) == ([("a", True)] if voter else [])


def test_a_failed_learner_stays_without_the_cleanup() -> None:
    members, servers = [*THREE, raft("4", voter=False, contact_ms=LOST)], [*ALL, server("4", MemberStatus.FAILED)]
    assert decided(members, servers, settings=replace(SETTINGS, cleanup_dead_servers=False)) is None


def test_a_learner_that_is_only_silent_is_not_removed() -> None:
    change = decided([*THREE[:2], raft("3", contact_ms=LOST), raft("3", voter=False, store="second", contact_ms=LOST)], ALL)
    assert change is not None
    assert change.kind is ChangeKind.PROBE


def test_a_store_that_has_not_answered_this_leader_replaces_no_other() -> None:
    """After an election, and after it is added, a dead store looks as if it had just been heard."""
    old = [raft("3", contact_ms=LOST), raft("3", voter=False, store="second", contact_ms=LOST)]
    unheard = raft("3", voter=False, store="third", match=0)
    assert decided([*THREE[:2], *old, unheard], ALL, stable={("3", "third"): NOW - 10}) is None


def test_a_new_leader_removes_the_old_learner_of_its_own_node_and_never_itself() -> None:
    members = [raft("1", contact_ms=None), *THREE[1:]]
    assert decided([*members, raft("1", voter=False, store="second", match=0)], ALL, stable={("1", "second"): NOW - 10}) is None
    old = raft("1", voter=False, store="second", match=0, contact_ms=LOST)
    change = decided([*members, old], ALL)
    assert change is not None
    assert (change.kind, change.member) == (ChangeKind.REMOVE, old)


def test_a_server_that_leaves_is_not_taken_in_again_while_gossip_still_shows_it_alive() -> None:
    departures = Departures()
    alive = {each.tags["id"]: each for each in ALL}
    with_all, without = Configuration(7, "cluster", THREE, "1"), Configuration(8, "cluster", THREE[:2], "1")
    assert not departures.update(with_all, alive, NOW)
    leaving = departures.update(without, alive, NOW + 1)
    assert set(leaving) == {"3"}
    assert decided(THREE[:2], ALL, leaving=leaving) is None
    assert not departures.update(without, alive | {"3": server("3", MemberStatus.LEFT)}, NOW + 2)
    assert not departures.update(without, alive, NOW + 3), "it has returned"


def test_a_server_that_was_removed_by_hand_returns_after_a_minute() -> None:
    departures = Departures()
    alive = {each.tags["id"]: each for each in ALL}
    departures.update(Configuration(7, "cluster", THREE, "1"), alive, NOW)
    without = Configuration(8, "cluster", THREE[:2], "1")
    assert set(departures.update(without, alive, NOW)) == {"3"}
    assert set(departures.update(without, alive, NOW + 59)) == {"3"}
    assert not departures.update(without, alive, NOW + 60)


def dev(node_id: str) -> Member:
    return replace(server(node_id), tags={**server(node_id).tags, "dev_join": "1"})


def test_a_joining_dev_agent_gets_no_vote_and_delays_no_removal() -> None:
    learner, stable = raft("4", voter=False), {("4", "first"): 0.0}
    assert decided([*THREE, learner], [*ALL, dev("4")], stable=stable) is None
    change = decided([*THREE, learner, raft("5", contact_ms=LOST)], [*ALL, dev("4"), server("5", MemberStatus.LEFT)], stable=stable)
    assert (change.kind, change.member.node_id) == (ChangeKind.REMOVE, "5")


def test_a_joining_dev_agent_loses_its_vote_once_the_others_can_do_without() -> None:
    servers = [dev("1"), server("2")]
    assert decided([raft("1")], [dev("1")]) is None
    assert decided([raft("1"), raft("2", match=0)], servers) is None
    change = decided([raft("1"), raft("2")], servers)
    assert (change.kind, change.member.node_id) == (ChangeKind.REMOVE, "1")
    assert decided([raft("1")], [server("1"), dev("2")], leaving={"2"}).kind is ChangeKind.ADD


@pytest.mark.parametrize("tag", [{"expect": "3"}, {"bootstrap": "1"}])
def test_a_dev_leader_adds_no_servers_that_can_bootstrap(tag) -> None:
    founder = replace(server("3"), tags={**server("3").tags, **tag})
    assert decided([raft("1")], [dev("1"), server("2"), founder]) is None
    assert decided([raft("1")], [dev("1"), founder, dev("4")]).member.node_id == "4"
    assert decided([raft("1")], [server("1"), founder]).member.node_id == "3"


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    ("statuses", "is_removed"),
    [
        ({"former": MemberStatus.LEFT, "name-3": MemberStatus.FAILED}, False),
        ({"former": MemberStatus.FAILED, "name-3": MemberStatus.LEFT}, True),
        ({"former": MemberStatus.LEFT, "other": MemberStatus.FAILED}, False),
    ],
)
def test_a_renamed_server_has_left_only_if_it_did_so_under_its_current_name(statuses, is_removed, step):
    members = [raft("1"), raft("2"), raft("3", contact_ms=LOST)]
    records = [replace(server("3", status), name=name) for name, status in statuses.items()][::step]
    found = servers_by_id([server("1"), server("2"), *records], Configuration(7, "cluster", members, leader_id="1"))
    change = decided(members, found.values(), settings=replace(SETTINGS, cleanup_dead_servers=False))
    assert (change is not None and change.kind is ChangeKind.REMOVE) == is_removed
