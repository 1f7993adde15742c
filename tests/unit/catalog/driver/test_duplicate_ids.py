"""Two machines with one name or one node ID: the first keeps the entry while it lives, and neither flaps."""

import pytest
from msgspec.structs import replace

from rostra.catalog.driver.duplicate_ids import Sender, refuse_duplicate_id
from rostra.common.model.authors import AGENT
from rostra.common.model.catalog import Deregistration, HealthStatus
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.members import Member, MemberStatus
from rostra.errors import Conflict

from ..conftest import World
from ..helpers import ID_1, ID_2, Book, alive, check, member, registration, service

HERE, ELSEWHERE = "10.0.0.1", "10.0.0.2"
PASSING, CRITICAL = HealthStatus.PASSING, HealthStatus.CRITICAL
FAILED, LEFT = MemberStatus.FAILED, MemberStatus.LEFT
TAKEN, REFUSED, FOR_NOW = "taken", "refused", "refused for now"
USER = Sender()


def at(
    name: str, address: str, *, port: int = 8301, status: MemberStatus = MemberStatus.ALIVE, node_id: str = ID_1, run: int = 1
) -> Member:
    return replace(member(name, status, id=node_id), address=address, port=port, incarnation=run)


def holding(status: HealthStatus | None) -> Book:
    """``first`` has the ID, at ``HERE``."""
    book = Book()
    book.ok(registration("first", HERE, node_id=ID_1, service=service()))
    if status is not None:
        book.ok(registration("first", HERE, node_id=ID_1, checks=(check("serfHealth", status=status),)))
    return book


def decision(book: Book, members: list[Member] | None, command: Command, sender: Sender = USER) -> str:
    """``members`` is None if gossip cannot be asked."""

    def named(name: str) -> list[Member]:
        return [each for each in members or () if each.name.lower() == name.lower()]

    try:
        refuse_duplicate_id(command, sender, book.state.store, None if members is None else named)
    except Conflict as conflict:
        return FOR_NOW if conflict.retry_after_s else REFUSED
    return TAKEN


@pytest.mark.parametrize(
    ("status", "address", "members", "expected"),
    [
        (PASSING, ELSEWHERE, [at("first", HERE), at("second", ELSEWHERE)], REFUSED),
        (CRITICAL, ELSEWHERE, [at("first", HERE), at("second", ELSEWHERE)], REFUSED),
        (PASSING, ELSEWHERE, [], TAKEN),
        (PASSING, ELSEWHERE, [at("first", HERE, node_id=ID_2)], TAKEN),
        (PASSING, ELSEWHERE, None, FOR_NOW),
        (CRITICAL, ELSEWHERE, None, TAKEN),
        (None, ELSEWHERE, [], TAKEN),
        (PASSING, HERE, [], TAKEN),
        (PASSING, HERE, [at("first", HERE), at("second", HERE, run=2)], TAKEN),
        (PASSING, HERE, [at("first", HERE, run=2), at("second", HERE)], REFUSED),
        (PASSING, HERE, [at("first", HERE), at("second", HERE, port=9)], REFUSED),
        (PASSING, HERE, [at("first", HERE, status=FAILED), at("second", HERE, port=9)], TAKEN),
    ],
)
def test_an_id_stays_with_the_node_that_gossip_shows_alive_unless_it_is_the_same_agent_renamed(
    status: HealthStatus | None, address: str, members: list[Member] | None, expected: str
) -> None:
    second = registration("second", address, node_id=ID_1.upper())
    skipping = replace(second, skip_node_update=True, service=service())  # it makes the node all the same where there is none
    for command in (second, CommandGroup((registration("x"), second)), skipping):
        for sender in (USER, Sender("second", ID_1, is_sync=True)):
            assert decision(holding(status), members, command, sender) == expected


@pytest.mark.ci
@pytest.mark.parametrize("name", ["first", "FIRST"])
@pytest.mark.parametrize("is_sync", [True, False])
@pytest.mark.parametrize(
    ("status", "members", "expected"),
    [
        (PASSING, [at("first", HERE)], REFUSED),
        (CRITICAL, [at("first", HERE)], REFUSED),
        (None, [at("first", HERE)], REFUSED),
        (PASSING, [], FOR_NOW),
        (PASSING, None, FOR_NOW),
        (PASSING, [at("first", ELSEWHERE, node_id=ID_2)], FOR_NOW),
        (CRITICAL, [at("first", HERE, status=FAILED)], FOR_NOW),
        (CRITICAL, [at("first", HERE, status=FAILED, run=0)], TAKEN),
        (CRITICAL, [at("first", HERE, status=LEFT)], TAKEN),
        (CRITICAL, [at("first", ELSEWHERE, node_id=ID_2)], TAKEN),
        (None, [], TAKEN),
    ],
)
def test_every_write_of_a_namesake_has_the_same_decision(
    name: str, status: HealthStatus | None, members: list[Member] | None, expected: str, *, is_sync: bool
) -> None:
    node = registration(name, ELSEWHERE, node_id=ID_2)
    writes = (
        node,
        replace(node, skip_node_update=True, service=service("cache")),
        replace(node, skip_node_update=True, checks=(check("_node_maintenance"),)),
        Deregistration(name, service_id="web"),
        Deregistration(name, check_id="any"),
    )
    for command in (*writes, *(CommandGroup((each,)) for each in writes)):
        assert decision(holding(status), members, command, Sender(name, ID_2, is_sync)) == expected


@pytest.mark.parametrize("name", ["first", "FIRST"])
@pytest.mark.parametrize(
    ("members", "expected"), [([at("first", HERE)], REFUSED), ([at("first", HERE, status=FAILED)], TAKEN), ([], TAKEN), (None, FOR_NOW)]
)
def test_a_copy_at_another_address_gets_the_entry_only_when_the_first_is_not_alive(name: str, members: list[Member], expected: str) -> None:
    for skip in (True, False):
        command = registration(name, ELSEWHERE, node_id=ID_1, skip=skip, service=service())
        assert decision(holding(PASSING), members, command, Sender(name, ID_1, is_sync=True)) == expected


def test_the_node_itself_may_write_whatever_else_gossip_shows_and_however_its_address_is_spelled() -> None:
    sender = Sender("first", ID_1, is_sync=True)
    for address, members in ((ELSEWHERE, [at("first", HERE, node_id=ID_2)]), ("FD00:0::1", [at("first", "fd00::1")])):
        for command in (registration("first", address, node_id=ID_1), Deregistration("first", service_id="web")):
            assert decision(holding(PASSING), members, command, sender) == TAKEN


def test_users_may_write_any_node_also_through_a_namesake() -> None:
    for command in (
        registration("first", ELSEWHERE, node_id=ID_1),
        registration("second", ELSEWHERE),
        registration("FIRST"),
        registration("FIRST", node_id=ID_1, skip=True),
        registration("first", skip=True, service=service("cache")),
        Deregistration("first"),
    ):
        for sender in (USER, Sender("first", ID_2)):
            assert decision(holding(PASSING), [at("first", HERE)], command, sender) == TAKEN
    assert decision(holding(PASSING), [at("first", HERE)], Deregistration("first", service_id="web"), Sender("other", ID_2)) == TAKEN


@pytest.mark.parametrize("name", ["second", "FIRST"])
@pytest.mark.parametrize(
    ("members", "expected"), [([at("first", HERE)], REFUSED), (None, FOR_NOW), ([at("first", HERE, status=FAILED)], TAKEN), ([], TAKEN)]
)
def test_only_its_agent_renames_a_live_node_at_the_same_address(name: str, members: list[Member] | None, expected: str) -> None:
    book, renamed = holding(PASSING), registration(name, HERE, node_id=ID_1)
    for user in (USER, Sender("first", ID_1)):
        assert decision(book, members, renamed, user) == expected
    for agent in (Sender(is_sync=True), Sender(name, ID_1)):
        assert decision(book, members, renamed, agent) == TAKEN
    assert decision(holding(None), None, renamed) == TAKEN


async def test_the_agent_of_a_server_is_bound_to_its_id_too(in_process_world: World) -> None:
    name = in_process_world.role._identity.name
    await in_process_world.client.register(registration(name, node_id=ID_1, service=service(), checks=alive()))
    with pytest.raises(Conflict, match="is reserved by node"):
        await in_process_world.role.writes.write(Deregistration(name, service_id="web"), author=AGENT)
    await in_process_world.role.writes.write(Deregistration(name, service_id="web"))


async def test_a_clone_is_not_taken_in_until_the_first_is_gone(in_process_world: World) -> None:
    in_process_world.consensus.lead(1, here=True)
    in_process_world.gossip.change(at("first", HERE))
    await in_process_world.until(lambda: Book(in_process_world.role.driver.state).check("first", "serfHealth") is not None)
    await in_process_world.client.register(registration("first", HERE, node_id=ID_1, skip=True, service=service()))
    node = Book(in_process_world.role.driver.state).node("first")
    in_process_world.gossip.change(at("second", ELSEWHERE))
    with pytest.raises(Conflict, match="which is alive in gossip"):
        await in_process_world.client.register(registration("second", ELSEWHERE, node_id=ID_1, service=service("api")))
    in_process_world.consensus.lead(2, here=True)  # taking office, everything is compared
    in_process_world.gossip.change(at("third", "10.0.0.3"))  # of the same ID too
    await in_process_world.until(
        lambda: "second" in in_process_world.role.leader_loop.refused and "third" in in_process_world.role.leader_loop.refused
    )
    book = Book(in_process_world.role.driver.state)
    assert book.node("first") == node
    assert book.service("first", "web") is not None
    assert (book.node("second"), book.node("third")) == (None, None)
    in_process_world.gossip.change(at("first", HERE, status=MemberStatus.LEFT))
    await in_process_world.until(
        lambda: any(Book(in_process_world.role.driver.state).node(name) is not None for name in ("second", "third"))
    )
    assert book.node("first") is None
