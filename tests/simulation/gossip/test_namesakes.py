"""Two processes with one name or one node ID, and members that move."""

import random

import pytest
from msgspec.structs import replace

from rostra.common.model.members import MemberChangeKind, MemberStatus
from rostra.gossip.core import Core
from rostra.gossip.swim.membership import alive_message
from rostra.gossip.swim.name_conflicts import Namesake
from rostra.gossip.wire.messages import encode_message

from .simulator import Process, Simulation


@pytest.fixture
def seed() -> int:
    return 2


class Pool(Simulation):
    """A server, four clients, and the client ``web`` with the ID 1 on the machine ``first``."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.start("server", tags={"role": "rostra", "id": "s"})
        self.others = ["server", *(self.start(f"c{number}", tags={"id": f"c{number}"}, join="server").name for number in range(4))]
        self.agent("first", "web", "1", incarnation=10)
        self.run(3)

    def agent(self, machine: str, name: str, node_id: str, *, incarnation: int = 50) -> Process:
        process = self.start(machine, tags={"id": node_id}, incarnation=incarnation)
        process.core = Core(replace(process.core.config, name=name), process.envelope, random.Random(self.rng.random()), self.now)
        self.join(machine, "server")
        return process

    def _check(self, process: Process) -> None:
        """Checks nothing: a name may pass to a lower incarnation, and pings reach a process with another name."""

    def is_at(self, machine: str, *viewers: str) -> bool:
        """Whether ``web`` is alive on this machine, for the viewers or for all others."""
        return all(
            self.status(viewer, "web") is MemberStatus.ALIVE
            and self.processes[viewer].core.serf.members.address("web") == self.address(machine)
            for viewer in viewers or self.others
        )

    def reported(self, viewer: str) -> list[bool]:
        return [event.lasts for _, event in self.processes[viewer].events if isinstance(event, Namesake)]

    def has_ended(self, *viewers: str) -> bool:
        """Whether one of the viewers, or else anybody, has seen ``web`` fail or leave."""
        kinds = (MemberChangeKind.FAILED, MemberChangeKind.LEFT)
        return any(name == "web" for viewer in viewers or self.others for kind in kinds for _, name in self.processes[viewer].changes(kind))


@pytest.mark.parametrize("node_id", ["1", "2"])
@pytest.mark.parametrize("end", ["crash", "leave", "leave aloud"])
def test_a_namesake_is_named_while_it_lives_and_its_end_does_not_count_against_the_first(seed: int, node_id: str, end: str) -> None:
    pool = Pool(seed)
    second = pool.agent("second", "web", node_id)
    pool.run(25)
    assert (pool.reported("first"), pool.reported("server")) == ([True], [True])
    if end == "leave aloud":  # as older versions do
        second.core.membership._displacing_claimants.clear()
    (pool.crash if end == "crash" else pool.leave)("second")
    pool.run(50 if end == "leave aloud" else 15)
    assert "second" not in pool.processes
    assert (pool.reported("first"), pool.reported("server")) == ([True, False], [True, False])
    assert pool.is_at("first")
    assert not (pool.has_ended("server") if end == "leave aloud" else pool.has_ended())
    assert not any(process.core.membership.claims for process in pool.processes.values())


def test_the_first_and_the_server_hear_of_a_namesake_that_only_a_client_has_met(seed: int) -> None:
    pool = Pool(seed)
    second = pool.start("second")
    second.core = Core(replace(second.core.config, name="web"), second.envelope, random.Random(seed), pool.now)
    client = pool.processes["c0"]
    client.core.receive_packet(encode_message(alive_message(second.core.membership.local)), pool.address("second"), pool.now)
    pool.settle(client)
    pool.run(10)
    assert (pool.reported("first"), pool.reported("server")) == ([True], [True])


def test_only_the_first_and_the_servers_keep_pinging_a_namesake(seed: int) -> None:
    pool = Pool(seed)
    pool.agent("second", "web", "2")
    pool.run(6)
    watchers = {name for name in pool.processes if pool.reported(name)}
    pool.run(20)
    assert {name for name in watchers if pool.reported(name) == [True]} == {"first", "second", "server"} != watchers


def test_a_namesake_leaves_without_a_word_since_older_members_would_believe_it(seed: int) -> None:
    pool = Pool(seed)
    pool.agent("second", "web", "2")
    pool.run(5)
    sent = pool.packets_sent["second"]
    pool.leave("second")
    pool.run(20)
    assert ("second" in pool.left, pool.packets_sent["second"]) == (True, sent)


@pytest.mark.parametrize(("name", "node_id"), [("WEB", "2"), ("other", "1")])
def test_a_member_in_another_case_or_with_the_same_id_is_named_by_the_first(seed: int, name: str, node_id: str) -> None:
    pool = Pool(seed)
    pool.agent("second", name, node_id)
    pool.run(30)
    pool.crash("second")
    pool.run(30)
    assert pool.reported("first") == [True, False]


def test_a_copy_that_returns_immediately_with_its_own_id_is_no_namesake_any_more(seed: int) -> None:
    pool = Pool(seed)
    pool.agent("second", "copy", "1")
    pool.run(30)
    pool.crash("second")
    pool.agent("second", "copy", "2", incarnation=60)
    pool.run(30)
    assert pool.reported("first") == [True, False]


@pytest.mark.parametrize(("end", "node_id", "within_s"), [("leave", "2", 8), ("crash", "1", 15), ("crash", "2", 45)])
def test_the_second_takes_over_when_the_first_is_gone(seed: int, end: str, node_id: str, within_s: float) -> None:
    pool = Pool(seed)
    pool.agent("second", "web", node_id)
    pool.run(20)
    getattr(pool, end)("first")
    pool.run_until(lambda: pool.is_at("second", "server"), at_most=within_s)
    pool.run(20)
    assert pool.is_at("second")
    assert pool.reported("server") == [True, False]


@pytest.mark.parametrize("name", ["web", "renamed"])
def test_a_member_that_moves_before_its_end_is_noticed_is_no_namesake(seed: int, name: str) -> None:
    pool = Pool(seed)
    pool.crash("first")
    pool.agent("second", name, "1")
    pool.run_until(pool.has_ended, at_most=20)
    if name == "web":
        pool.run_until(lambda: pool.is_at("second"), at_most=2)
    pool.run(30)
    assert not any(pool.reported(viewer) for viewer in pool.processes)


def test_two_members_that_swap_their_names_need_not_wait_for_each_others_return(seed: int) -> None:
    pool = Pool(seed)
    pool.agent("other", "db", "2", incarnation=10)
    pool.run(3)
    pool.agent("first", "db", "1")
    pool.agent("other", "web", "2")
    members = pool.processes["server"].core.serf.members
    pool.run_until(lambda: pool.is_at("other", "server") and members.address("db") == pool.address("first"), at_most=20)


def test_a_member_moves_also_if_its_machine_still_answers_at_the_old_address(seed: int) -> None:
    pool = Pool(seed)
    pool.crash("first")
    pool.agent("second", "web", "1")
    pool._by_address[pool.address("first")] = "second"
    pool.run_until(lambda: pool.is_at("second"), at_most=10)
    pool.run(10)
    assert not pool.reported("server")


def test_of_two_copies_a_server_gives_the_name_to_that_at_the_address_in_its_catalog(seed: int) -> None:
    pool = Pool(seed)
    pool.agent("original", "web", "1", incarnation=5)
    pool.run(2)
    server = pool.processes["server"]
    for at, machine in (("first", "first"), ("server", "first"), ("original", "original"), ("original", "original")):
        server.core.prefer("web", "1", pool.address(at).host, pool.now)
        pool.settle(server)
        assert pool.is_at(machine, "server")
    pool.run(60)
    assert pool.is_at("original", "server")
    assert not server.changes(MemberChangeKind.FAILED)


def test_watchers_are_notified_when_a_name_passes_between_copies_with_equal_tags(seed: int) -> None:
    pool = Pool(seed)
    pool.agent("original", "web", "1", incarnation=5)
    pool.run(2)
    server = pool.processes["server"]
    server.core.prefer("web", "1", pool.address("original").host, pool.now)
    pool.settle(server)
    assert server.changes(MemberChangeKind.UPDATED) == [(pool.now, "web")]


def test_a_server_gives_the_name_to_the_node_of_its_catalog_if_that_is_alive(seed: int) -> None:
    pool = Pool(seed)
    pool.agent("original", "web", "2", incarnation=5)
    pool.run(2)
    server = pool.processes["server"]
    for node_id, machine in (("1", "first"), ("3", "first"), ("2", "original")):
        server.core.prefer("web", node_id, "", pool.now)
        pool.settle(server)
        assert pool.is_at(machine, "server")
    pool.run(60)
    assert pool.is_at("original", "server")
    pool.crash("first")
    pool.run_until(lambda: pool.is_at("original"), at_most=90)
    assert not server.changes(MemberChangeKind.FAILED)
