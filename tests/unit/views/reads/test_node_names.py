"""When the node list may deny a name. ``tests/unit/catalog/streams/test_node_names.py`` tests the lookups against a real catalog."""

import itertools

from rostra.common.model.catalog import Node
from rostra.common.model.log_position import LogPosition, Relation
from rostra.common.model.topics import NODES, Entry, Topic, TopicKind
from rostra.common.role_clients.messages import SnapshotPart
from rostra.views.reads.node_names import NodeNames
from rostra.views.subscriptions.table import Subscriptions

MISSING = Topic(TopicKind.NODE, "new")


def test_the_list_denies_no_name_until_its_server_has_caught_up():
    subscriptions = Subscriptions(itertools.count(1), max_topics=8, idle_s=60.0)
    names = NodeNames(subscriptions, population=lambda: 0, idle_s=60.0)
    subscriptions.open("cluster")
    subscriptions.history.reached(LogPosition(50, 500))
    nodes = subscriptions.get_or_add(NODES, 0.0)
    subscriptions.snapshot(SnapshotPart(nodes.number, 40, ()))
    assert names.list_for(MISSING, 0.0) is nodes

    subscriptions.close()
    assert names.list_for(MISSING, 0.0) is None

    subscriptions.open("cluster", Relation.AHEAD)
    subscriptions.history.reached(LogPosition(45, 450))
    subscriptions.snapshot(SnapshotPart(nodes.number, 40, ()))
    assert nodes.live_seq is not None
    assert names.list_for(MISSING, 0.0) is None

    subscriptions.history.reached(LogPosition(50, 500))
    assert names.list_for(MISSING, 0.0) is nodes


def test_an_idle_list_stays_until_the_names_that_it_answered_are_fetched_for_an_outage():
    subscriptions = Subscriptions(itertools.count(1), max_topics=8, idle_s=60.0)
    names = NodeNames(subscriptions, population=lambda: 0, idle_s=60.0)
    subscriptions.open("cluster")
    nodes, node = subscriptions.get_or_add(NODES, 0.0), Topic(TopicKind.NODE, "n1")
    subscriptions.snapshot(SnapshotPart(nodes.number, 40, (Entry("n1", 40, Node("n1", "10.0.0.1")),)))
    assert names.list_for(node, 0.0) is nodes
    names.sweep(100.0)
    subscriptions.sweep(100.0)
    assert subscriptions.holds(nodes)
    assert names.nodes_to_fetch(100.0) == [node]
