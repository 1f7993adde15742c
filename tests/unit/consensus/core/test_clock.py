"""The time of the log passes at the real rate whatever the wall clocks do, and its date follows the leader's."""

import pytest

from rostra.common.model.consensus import CommittedEntry
from rostra.consensus.core.model import Entry, EntryKind
from rostra.consensus.peers.wire import message_from_proto, message_to_proto
from rostra.consensus.service.convert import committed

from ..helpers import Cluster, Server

EPOCH_S = 1_800_000_000
DAY_S = 86_400


class Clocked(Cluster):
    """``ahead_s`` has the error of each server's wall clock."""

    def __init__(self, count: int) -> None:
        super().__init__(count)
        self.ahead_s = dict.fromkeys(self.servers, 0)
        self.read_walls()

    def read_walls(self) -> None:
        for name, server in self.servers.items():
            server.core.read_wall(round((EPOCH_S + self.now + self.ahead_s[name]) * 1e9), self.now)

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds * 10)):
            self.advance(0.1)
            self.read_walls()

    def write(self, leader: Server) -> float:
        """Returns the time of the new entry in seconds."""
        leader.propose(b"x")
        self.deliver()
        return leader.core.log.last_time_ns / 1e9


def dates(server: Server) -> list[float]:
    """By how many seconds each no-op is dated ahead of its time."""
    log = server.core.log
    entries = committed(log.slice(index, index + 1)[0] for index in range(2, log.last_index + 1))
    return [round((each.date_ns - each.time_ns) / 1e9, -1) for each in entries if each.date_ns is not None]


@pytest.mark.parametrize("step_s", [20, *(pytest.param(each, marks=pytest.mark.ci) for each in (-600, DAY_S, -DAY_S))])
def test_a_step_of_the_leaders_clock_moves_the_date_and_not_the_time(step_s: int) -> None:
    cluster = Clocked(3)
    leader = cluster.elect("n1")
    cluster.run(1)
    began, before = cluster.write(leader), len(dates(leader))
    assert began == pytest.approx(EPOCH_S + cluster.now, abs=5), "a new log begins at the date"
    for number, ahead_s in enumerate((step_s, 0), 1):
        cluster.ahead_s["n1"] = ahead_s
        cluster.run(2)
        assert cluster.write(leader) - began == pytest.approx(2 * number, abs=0.001)
    assert dates(cluster["n2"])[before:] == [step_s, 0]


@pytest.mark.parametrize("ahead_s", [DAY_S, -DAY_S])
def test_a_new_leader_continues_the_time_whatever_its_clock_says(ahead_s: int) -> None:
    cluster = Clocked(3)
    cluster.ahead_s["n2"] = ahead_s
    leader = cluster.elect("n1")
    cluster.run(1)
    began, began_at = cluster.write(leader), cluster.now
    cluster.run(5)
    cluster["n1"].core.transfer(cluster["n2"].id, cluster.now)
    cluster.run(1)
    assert cluster.write(cluster["n2"]) - began == pytest.approx(cluster.now - began_at, abs=0.001)
    assert dates(cluster["n3"])[-1] == ahead_s


def test_time_that_a_restarted_leader_has_left_out_is_not_added_by_the_next_one() -> None:
    cluster = Clocked(3)
    cluster.write(cluster.elect("n1"))
    cluster.now += 100
    cluster["n1"].start()
    cluster.read_walls()
    began, began_at = cluster.write(cluster.elect("n1")), cluster.now
    cluster["n1"].core.transfer(cluster["n2"].id, cluster.now)
    cluster.run(1)
    assert cluster.write(cluster["n2"]) - began == pytest.approx(cluster.now - began_at, abs=0.001)


def test_a_restart_under_a_wrong_clock_adds_no_time() -> None:
    cluster = Clocked(1)
    server = cluster.elect("n1")
    began = cluster.write(server)
    cluster.ahead_s["n1"] = DAY_S
    server.start()
    cluster.read_walls()
    cluster.run(3)
    assert cluster.write(server) - began == pytest.approx(3, abs=0.001)
    assert dates(server)[-1] == DAY_S


def test_the_no_op_of_an_older_leader_is_dated_by_its_time() -> None:
    assert committed([Entry(2, 2, EntryKind.NO_OP, 7, b"")]) == [CommittedEntry(2, 2, 7, b"", 7)]


@pytest.mark.ci
@pytest.mark.parametrize("odd", ["n1", "n2"])
@pytest.mark.parametrize("ahead_s", [60, -DAY_S])
def test_only_the_server_with_the_odd_clock_finds_a_difference(odd: str, ahead_s: int) -> None:
    cluster = Clocked(3)
    cluster.elect("n1")
    for wanted_s in (ahead_s, 0):
        cluster.ahead_s[odd] = wanted_s
        cluster.run(4)
        found = {name: server.core.wall.lead_s for name, server in cluster.servers.items()}
        assert found == pytest.approx({name: wanted_s if name == odd else 0 for name in found}, abs=0.5)
    for message in cluster.delivered[-4:]:
        assert message_from_proto(message_to_proto(message)).clock_ms == message.clock_ms > 0
