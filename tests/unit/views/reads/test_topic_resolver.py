"""From topics that are asked for to views that answer."""

import itertools

import pytest

from rostra.common.model.catalog import Node
from rostra.common.model.topics import ANY_CHECKS, NO_NAME, NODES, Entry, Topic, TopicKind, node_key
from rostra.common.role_clients.messages import Delta, SnapshotPart
from rostra.views.reads.topic_resolver import TopicResolver
from rostra.views.subscriptions.table import Subscriptions

CLUSTER = "0c6a3b1e-0000-4000-8000-000000000001"
NODE_ID = "5a1c0d52-91d4-4c0f-9d0e-0d9b1a4a2f11"
OTHER_ID = "5a1c0d52-91d4-4c0f-9d0e-0d9b1a4a2f12"


@pytest.fixture
def subscriptions() -> Subscriptions:
    subscriptions = Subscriptions(itertools.count(1), max_topics=100, idle_s=600.0)
    subscriptions.open(CLUSTER)
    node = Entry(node_key("Foo"), 5, Node("Foo", "127.0.0.1", NODE_ID))
    subscriptions.snapshot(SnapshotPart(subscriptions.get_or_add(NODES, 0.0).number, 5, (node,)))
    return subscriptions


@pytest.mark.parametrize("kind", [TopicKind.SERVICE, TopicKind.NODE])
def test_a_name_is_subscribed_in_lower_case_whether_it_exists_or_not(subscriptions: Subscriptions, kind: TopicKind) -> None:
    view, source = TopicResolver(subscriptions).find(Topic(kind, "Nobody"), 0.0)
    assert (source.topic, source.view, len(subscriptions)) == (Topic(kind, "nobody"), view, 2)


@pytest.mark.parametrize("asked", [NODE_ID, NODE_ID.upper()])
def test_a_node_is_found_by_its_id_in_any_case(subscriptions: Subscriptions, asked: str) -> None:
    assert TopicResolver(subscriptions).find(Topic(TopicKind.NODE, asked), 0.0)[1].topic == Topic(TopicKind.NODE, "Foo")


def test_a_node_whose_name_is_the_id_of_another_is_found_by_its_name(subscriptions: Subscriptions) -> None:
    namesake = Entry(node_key(NODE_ID), 9, Node(NODE_ID, "127.0.0.2"))
    subscriptions.delta(Delta(subscriptions.get_or_add(NODES, 0.0).number, 9, (namesake,)))
    assert TopicResolver(subscriptions).find(Topic(TopicKind.NODE, NODE_ID), 0.0)[1].topic == Topic(TopicKind.NODE, NODE_ID)


def test_an_unknown_id_is_absent_as_of_the_list_and_not_subscribed(subscriptions: Subscriptions) -> None:
    view, source = TopicResolver(subscriptions).find(Topic(TopicKind.NODE, OTHER_ID), 0.0)
    assert (len(view), view.index, view.history) == (0, 5, subscriptions.history.name)
    assert (source.topic, len(subscriptions)) == (NODES, 1)


def test_absence_follows_the_list(subscriptions: Subscriptions) -> None:
    resolver, topic, nodes = TopicResolver(subscriptions), Topic(TopicKind.NODE, OTHER_ID), subscriptions.get_or_add(NODES, 0.0)
    first = resolver.find(topic, 0.0)[0]
    assert resolver.find(topic, 0.0)[0] is first
    subscriptions.delta(Delta(nodes.number, 9, ()))
    assert resolver.find(topic, 0.0)[0].index == 9
    subscriptions.delta(Delta(nodes.number, 10, (Entry("bar", 10, Node("bar", "127.0.0.2", OTHER_ID)),)))
    assert resolver.find(topic, 0.0)[1].topic == Topic(TopicKind.NODE, "bar")


def test_checks_are_subscribed_on_demand(subscriptions: Subscriptions) -> None:
    assert TopicResolver(subscriptions).find(ANY_CHECKS, 0.0)[1].topic == ANY_CHECKS


@pytest.mark.parametrize(("asked", "name"), [("WEB", "web"), ("", NO_NAME), ("\udcff", NO_NAME), ("x" * 70_000, NO_NAME)], ids=range(4))
def test_the_server_gets_any_name_that_can_be_sent(subscriptions: Subscriptions, asked: str, name: str) -> None:
    assert TopicResolver(subscriptions).find(Topic(TopicKind.SERVICE, asked), 0.0)[1].topic.name == name
