"""The decision: member list and catalog compared."""

from collections.abc import Mapping

import pytest
from msgspec.structs import replace

from rostra.catalog.cluster.reconcile import Reconciliation, ReconciliationKind, departures_first, reconcile
from rostra.common.model.catalog import Deregistration, HealthStatus, Registration
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.sessions import CreateSession, Session

from ..helpers import ID_1, ID_2, Book, check, member, service


def decide(book: Book, *members: Member, reaped: Mapping[str, Member] | None = None, settled: bool = True) -> list[Reconciliation]:
    def named(name: str) -> list[Member]:
        return [each for each in members if each.name.lower() == name.lower()]

    return list(reconcile(book.state.store, members, reaped or {}, datacenter="dc1", own_name="me", settled=settled, named=named))


def settled_book(*members: Member) -> Book:
    book = Book()
    for change in decide(book, *members):
        book.ok(change.command)
    return book


def test_what_is_as_it_should_be_needs_nothing() -> None:
    members = (member("a"), member("s", server=True, id=ID_2))
    assert not decide(settled_book(*members), *members)


def test_strangers_and_other_datacenters_are_none_of_ours() -> None:
    assert not decide(Book(), member("a", role="consul"), member("b", dc="dc2"), replace(member("c"), tags={}))


def test_what_the_agent_reported_of_its_node_stays() -> None:
    book = settled_book(member("a"))
    book.register("a", node_id=ID_1, meta={"rack": "1"})
    assert not decide(book, member("a"))
    book.register("a", node_id=ID_1, checks=(check("serfHealth", HealthStatus.CRITICAL),), meta={"rack": "1"})
    (change,) = decide(book, member("a"))
    book.ok(change.command)
    assert book.node("a").meta == {"rack": "1"}


def test_what_the_agent_reports_of_its_node_while_the_leader_decides_stays() -> None:
    book = Book()
    (change,) = decide(book, member("a"))
    book.register("a", node_id=ID_1, meta={"rack": "1"})
    book.ok(change.command)
    assert book.node("a").meta == {"rack": "1"}
    book.register("a", node_id=ID_1, checks=(check("serfHealth", HealthStatus.CRITICAL),), meta={"rack": "1"})
    (change,) = decide(book, member("a"))
    book.register("a", node_id=ID_1, meta={"rack": "2"})
    book.ok(change.command)
    assert book.node("a").meta == {"rack": "2"}
    assert not decide(book, member("a"))


def test_a_new_address_is_taken_over_and_the_wan_address_stays() -> None:
    book = settled_book(member("a"))
    (change,) = decide(book, replace(member("a"), address="10.0.0.7"))
    assert isinstance(change.command, Registration)
    assert change.command.node.address == change.command.node.tagged_addresses["lan"] == "10.0.0.7"
    assert change.command.node.tagged_addresses["wan"] == "10.0.0.1"


def test_a_server_whose_port_changed_gets_its_service_anew() -> None:
    book = settled_book(member("s", server=True))
    (change,) = decide(book, member("s", server=True, port="8400"))
    book.ok(change.command)
    assert book.service("s", "consul").port == 8400


def test_a_failed_member_without_a_node_gets_none() -> None:
    assert not decide(Book(), member("a", MemberStatus.FAILED))


def test_a_leaving_member_is_left_alone() -> None:
    assert not decide(settled_book(member("a")), member("a", MemberStatus.LEAVING))


def test_the_node_of_another_id_is_not_removed() -> None:
    book = settled_book(member("a"))
    assert not decide(book, member("a", MemberStatus.LEFT, id=ID_2))
    assert not decide(book, member("a", MemberStatus.FAILED, id=ID_2))


def test_an_external_node_under_the_name_of_a_member_that_is_gone_is_not_removed() -> None:
    """The member stays on record long after its node went; what somebody registers under its name since is not that node."""
    nobody: Mapping[str, Member] = {}
    for left, reaped in ([member("a", MemberStatus.LEFT)], nobody), ([], {"a": member("a")}):
        book = settled_book(member("a"))
        (change,) = decide(book, *left, reaped=reaped)
        book.ok(change.command)
        book.register("a", node_id="", service=service("web"))
        assert not decide(book, *left, reaped=reaped)


def test_the_node_of_a_member_is_removed_also_where_a_registration_took_its_id_away() -> None:
    book = settled_book(member("a"))
    book.register("a", node_id="", service=service("web"))
    (change,) = decide(book, member("a", MemberStatus.LEFT))
    assert change.command == Deregistration("a")


def test_nobody_removes_itself() -> None:
    book = settled_book(member("me", server=True))
    assert not decide(book, member("me", MemberStatus.LEFT, server=True))


def test_before_gossip_has_settled_there_are_only_additions() -> None:
    book = settled_book(member("a"), member("b", id=ID_2))
    members = (member("a", MemberStatus.LEFT), member("b", MemberStatus.FAILED, id=ID_2), member("c", id="3" * 36))
    assert [change.member for change in decide(book, *members, reaped={"a": member("a")}, settled=False)] == ["c"]


def test_a_node_without_a_member_stays() -> None:
    book = settled_book(member("a"))
    book.register("external", service=service())
    assert not decide(book, reaped={})


def test_a_critical_node_stays_while_its_namesake_has_only_failed_or_its_own_member_lives() -> None:
    book = settled_book(member("a", down="local"))
    assert not decide(book, member("a", MemberStatus.FAILED, id=ID_2))
    assert not decide(book, member("a", MemberStatus.LEFT, id=ID_2), member("A", MemberStatus.LEAVING))
    (change,) = decide(book, member("a", MemberStatus.LEFT, id=ID_2))
    assert change.kind.needs_confirmation


def test_a_living_node_is_critical_while_it_lacks_its_local_role() -> None:
    book = settled_book(member("a", down="catalog"))
    assert not decide(book, member("a"))
    for now, status in ((member("a", down="catalog,local"), HealthStatus.CRITICAL), (member("a"), HealthStatus.PASSING)):
        (change,) = decide(book, now)
        book.ok(change.command)
        assert isinstance(change.command, Registration)
        assert [each.status for each in change.command.checks] == [status]
        assert not decide(book, now)


def test_a_gossip_that_awaits_its_local_role_neither_fails_nor_revives_the_node() -> None:
    assert not decide(settled_book(member("a")), member("a", awaits="local"))
    book = settled_book(member("a"))
    for now, status in (
        (member("a", MemberStatus.FAILED), HealthStatus.CRITICAL),
        (member("a", awaits="local"), HealthStatus.CRITICAL),
        (member("a"), HealthStatus.PASSING),
    ):
        (change,) = decide(book, now)
        book.ok(change.command)
        assert [each.status for each in change.command.checks] == [status]
        assert not decide(book, now)


def test_a_reboot_fails_the_services_of_a_node_but_not_its_sessions() -> None:
    book = settled_book(member("a"))
    book.ok(CreateSession(Session(ID_2, "a", node_checks=("serfHealth",))))
    for now, failing, sessions in (
        (member("a", awaits="local,results"), ["_node_unchecked"], 1),
        (member("a"), [], 1),
        (member("a", awaits="local,results"), ["_node_unchecked"], 1),
        (member("a", awaits="local"), ["_node_unchecked"], 1),  # gossip has restarted again
        (member("a", down="local"), ["_node_unchecked", "serfHealth"], 0),
        (member("a"), [], 0),
    ):
        for change in decide(book, now):
            book.ok(change.command)
        store = book.state.store
        assert [each.check_id for each in store.checks if each.status is HealthStatus.CRITICAL] == failing
        assert (len(store.sessions), decide(book, now)) == (sessions, [])


def test_the_end_of_a_member_does_not_count_against_a_node_that_one_in_another_case_stands_for() -> None:
    living = member("web-1")
    book = settled_book(living)
    for status in (MemberStatus.FAILED, MemberStatus.LEFT):
        assert decide(book, member("Web-1", status), living) == []
    assert decide(book, living, reaped={"Web-1": member("Web-1", MemberStatus.FAILED)}) == []
    changes = decide(book, member("Web-1", id=ID_2), member("web-1", MemberStatus.FAILED))
    assert ReconciliationKind.FAILED in [change.kind for change in changes], "another node does not stand for it"


def test_the_failure_of_the_old_name_does_not_bring_it_back() -> None:
    book = settled_book(member("old"))
    for change in departures_first(decide(book, member("new"), member("old", MemberStatus.FAILED))):
        book.ok(change.command)
    assert book.node("old") is None
    assert book.check("new", "serfHealth").status is HealthStatus.PASSING


@pytest.mark.parametrize(("tags", "version"), [({}, "0.12.0"), ({"acls": "1"}, "0.13.0"), ({"acls": "report"}, "0.13.0")])
def test_the_leader_updates_the_version_of_a_server_only_if_its_agent_does_not(tags: dict[str, str], version: str) -> None:
    book = settled_book(member("s", server=True, build="0.12.0", **tags))
    upgraded = member("s", server=True, build="0.13.0", **tags)
    for change in decide(book, upgraded):
        book.ok(change.command)
    assert book.service("s", "consul").meta.get("version", "").endswith(f"+rostra.{version}")
    assert not decide(book, upgraded)
