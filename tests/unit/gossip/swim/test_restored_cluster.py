"""When a client gives its suspected servers up for those of a restored cluster, and when it must not."""

import random

import pytest

from rostra.gossip.restored import TAKE_OVER_S, RestoredCluster
from rostra.gossip.swim.awareness import Awareness
from rostra.gossip.swim.broadcasts import BroadcastQueue
from rostra.gossip.swim.membership import Membership, Node, NodeState, alive_message
from rostra.gossip.swim.timing import LAN
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.tags import encode_tags
from rostra.gossip.wire.versions import OURS

OWN = ("s1", "s2", "s3")
OWN_HOSTS = {"10.0.0.1", "10.0.0.2", "10.0.0.4"}


def node(name, number, incarnation=1, **tags):
    return Node(name, Address(bytes((10, 0, 0, number)), 8301), encode_tags(tags), OURS, incarnation, NodeState.ALIVE, 0.0)


class Client:
    """Its cluster has three servers. ``joining_node`` is a server of another one, at another address."""

    def __init__(self, joining_node, restored="lost"):
        awareness, queue = Awareness(LAN.awareness_max_multiplier), BroadcastQueue(LAN.retransmit_mult)
        self.membership = Membership(node("me", 9), timing=LAN, awareness=awareness, broadcasts=queue, rng=random.Random(1))
        self._restored = RestoredCluster(self.membership)
        self._others = {joining_node} - set(OWN)
        for each in (node("s1", 1), node("s2", 2), node("s3", 4), node(joining_node, 3, was=restored)):
            self.membership.on_alive(alive_message(each), 0.0)

    def switches(self, now, *suspected):
        for name in suspected:
            self.membership.accuse(name, now)
        return self._restored.follow("lost", OWN, self._others, now)

    @property
    def living(self):
        return {each.address.host for each in self.membership.nodes.values() if not each.state.is_gone} - {"10.0.0.9"}


@pytest.mark.parametrize("joining_node", ["s1", "new"])
def test_it_switches_only_when_most_of_its_servers_are_suspected(joining_node):
    client = Client(joining_node)
    assert not client.switches(1.0, "s1")
    client.membership.on_alive(alive_message(node("s1", 1, incarnation=2)), 2.0)
    assert not client.switches(3.0, "s2")
    assert client.living >= OWN_HOSTS
    assert client.switches(4.0, "s1")
    assert client.living == {"10.0.0.3"}


@pytest.mark.parametrize("joining_node", ["s1", "new"])
def test_a_copy_that_has_run_beside_its_servers_gets_no_shortcut(joining_node):
    client = Client(joining_node)
    assert not client.switches(0.0)
    assert not client.switches(TAKE_OVER_S + 1, *OWN)
    assert client.living >= OWN_HOSTS


@pytest.mark.parametrize("restored", ["", "another"])
def test_an_unrelated_server_gets_no_shortcut(restored):
    client = Client("s1", restored)
    assert not client.switches(1.0, *OWN)
    assert client.living == OWN_HOSTS
