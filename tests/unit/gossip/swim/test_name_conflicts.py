"""Name conflicts as one member sees them. ``tests/simulation/gossip`` tests them with whole pools."""

import math
import random

import pytest

from rostra.gossip.swim.awareness import Awareness
from rostra.gossip.swim.broadcasts import BroadcastQueue
from rostra.gossip.swim.membership import Membership, NamedAddress, Node, NodeState, alive_message
from rostra.gossip.swim.name_conflicts import NameConflictDetector, Namesake
from rostra.gossip.swim.probe import Send
from rostra.gossip.swim.timing import LAN
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.messages import Ack, Dead, Ping, encode_message
from rostra.gossip.wire.tags import encode_tags
from rostra.gossip.wire.versions import OURS

HOME, HOLDER, RIVAL, SERVER = (Address(bytes((10, 0, 0, number)), 7946) for number in range(1, 5))


def node(name: str, address: Address, node_id: str) -> Node:
    return Node(name, address, encode_tags({"id": node_id}), OURS, 1, NodeState.ALIVE, 0.0)


class Bench:
    """The client ``me``, which has received an alive message from each of ``others``."""

    def __init__(self, *others: Node) -> None:
        self.now = 0.0
        self.queue = BroadcastQueue(LAN.retransmit_mult)
        self.membership = Membership(
            node("me", HOME, "own"), timing=LAN, awareness=Awareness(8), broadcasts=self.queue, rng=random.Random(1)
        )
        self.namesakes = NameConflictDetector(self.membership, 1.0, lambda: [SERVER])
        for other in others:
            self.membership.on_alive(alive_message(other), self.now)

    def run(self, rounds: int, *responding: Address) -> list[Send]:
        """Returns all that was sent."""
        sent = []
        for _ in range(rounds):
            self.now += 1.0
            for send in self.namesakes.tick(self.now):
                sent.append(send)
                (message,) = send.messages
                if isinstance(message, Ping) and send.address in responding:
                    self.namesakes.on_ack(Ack(sequence=message.sequence), self.now)
        return sent


def conflict(rival_id: str = "second") -> Bench:
    """Two processes respond as ``peer``. The holder has the node ID ``first``."""
    bench = Bench(node("peer", HOLDER, "first"), node("peer", RIVAL, rival_id))
    bench.run(5, HOLDER, RIVAL)
    assert bench.namesakes.take_events() == [Namesake(NamedAddress("peer", HOLDER), NamedAddress("peer", RIVAL), lasts=True)]
    return bench


def test_a_member_that_responds_keeps_its_name() -> None:
    assert conflict().membership.nodes["peer"].address == HOLDER


def test_the_claim_of_a_silent_process_ends() -> None:
    bench = conflict()
    bench.run(15, HOLDER)
    assert not bench.membership.claims
    assert bench.namesakes.deadline == math.inf


@pytest.mark.parametrize("is_forgotten", [False, True])
def test_the_claimant_gets_the_name_of_a_failed_member_and_the_conflict_ends(*, is_forgotten: bool) -> None:
    bench = conflict()
    bench.membership.on_dead(Dead(incarnation=1, node="peer", accuser="other"), bench.now)
    bench.now += LAN.dead_node_reclaim_s
    if is_forgotten:
        bench.membership.forget("peer")
    bench.run(2, RIVAL)
    assert bench.membership.nodes["peer"].address == RIVAL
    assert not bench.membership.claims
    assert [event.lasts for event in bench.namesakes.take_events()] == [False]


@pytest.mark.parametrize(
    ("rival_id", "preferred_id", "preferred_at", "winner", "loser"),
    [
        pytest.param("second", "second", HOLDER, RIVAL, HOLDER, id="the rival's ID"),
        pytest.param("second", "third", RIVAL, HOLDER, RIVAL, id="another ID"),
        pytest.param("first", "first", RIVAL, RIVAL, HOLDER, id="the rival's host"),
        pytest.param("first", "first", HOLDER, HOLDER, RIVAL, id="the holder's host"),
    ],
)
def test_the_name_goes_to_the_preferred_node_id_and_then_to_the_preferred_host(
    rival_id: str, preferred_id: str, preferred_at: Address, winner: Address, loser: Address
) -> None:
    bench = conflict(rival_id)
    bench.namesakes.prefer("peer", preferred_id, preferred_at.host, bench.now)
    assert bench.membership.nodes["peer"].address == winner
    assert list(bench.membership.claims) == [NamedAddress("peer", loser)]


def test_a_client_stops_watching_a_long_conflict_between_others() -> None:
    bench = conflict()
    bench.run(25, HOLDER, RIVAL)
    assert [event.lasts for event in bench.namesakes.take_events()] == [False]
    assert bench.run(1) == []


def test_a_member_keeps_sending_its_own_claim_to_the_rival_and_the_servers() -> None:
    bench = Bench(node("me", RIVAL, "second"))
    bench.run(30, RIVAL)
    claim = alive_message(bench.membership.local)
    assert {send.address for send in bench.run(5, RIVAL) if claim in send.messages} == {RIVAL, SERVER}


def test_a_name_that_differs_only_in_case_is_a_conflict() -> None:
    other = node("Me", RIVAL, "second")
    bench = Bench(other)
    bench.namesakes.on_joined(other)
    bench.run(5, RIVAL)
    assert bench.namesakes.take_events() == [Namesake(NamedAddress("me", HOME), NamedAddress("Me", RIVAL), lasts=True)]


def test_a_member_that_receives_its_own_ping_declares_its_former_address_dead() -> None:
    bench = Bench(node("me", RIVAL, "own"))
    (ping,) = [message for send in bench.run(1) for message in send.messages if isinstance(message, Ping)]
    assert bench.namesakes.on_ping(ping)
    assert encode_message(Dead(incarnation=1, node="me", accuser=str(HOME))) in bench.queue.take(1400, 2, 1, 255)
    assert not bench.membership.claims
