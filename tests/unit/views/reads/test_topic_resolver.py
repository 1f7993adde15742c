"""From topics that are asked for to views that answer. Most tests have a server of version 0.2, for which the lists decide."""

import itertools

import pytest

from rostra.common.model.catalog import Node, ServiceSummary
from rostra.common.model.topics import ANY_CHECKS, NO_NAME, NODES, SERVICES, Entry, Topic, TopicKind, node_key
from rostra.common.role_clients.messages import Delta, SnapshotPart
from rostra.views.reads.topic_resolver import TopicResolver
from rostra.views.subscriptions.table import Subscriptions

CLUSTER = "0c6a3b1e-0000-4000-8000-000000000001"
NODE_ID = "5a1c0d52-91d4-4c0f-9d0e-0d9b1a4a2f11"
WEB = Topic(TopicKind.SERVICE, "web")


@pytest.fixture
def subscriptions() -> Subscriptions:
    subscriptions = Subscriptions(itertools.count(1), max_topics=100, idle_s=600.0)
    subscriptions.open(CLUSTER)
    subscriptions.supports_one_shot_reads = False
    node = Entry(node_key("Foo"), 5, Node("Foo", "127.0.0.1", NODE_ID))
    subscriptions.snapshot(SnapshotPart(subscriptions.get_or_add(NODES, 0.0).number, 5, (node,)))
    subscriptions.snapshot(
        SnapshotPart(subscriptions.get_or_add(SERVICES, 0.0).number, 6, (Entry("web", 6, ServiceSummary("web", (), 1)),))
    )
    return subscriptions


def test_a_name_that_its_list_knows_is_subscribed(subscriptions: Subscriptions) -> None:
    view, source = TopicResolver(subscriptions).find(WEB, 0.0)
    assert source.view is view
    assert source.topic == WEB
    assert len(subscriptions) == 3


@pytest.mark.parametrize(("kind", "index"), [(TopicKind.SERVICE, 6), (TopicKind.NODE, 5)])
def test_a_name_that_its_list_does_not_know_is_absent_as_of_the_list_and_not_subscribed(
    subscriptions: Subscriptions, kind: TopicKind, index: int
) -> None:
    view, source = TopicResolver(subscriptions).find(Topic(kind, "nobody"), 0.0)
    assert (len(view), view.index, view.history) == (0, index, subscriptions.history.name)
    assert source in (subscriptions.get_or_add(NODES, 0.0), subscriptions.get_or_add(SERVICES, 0.0))
    assert len(subscriptions) == 2


def test_absence_follows_the_list(subscriptions: Subscriptions) -> None:
    lookup = TopicResolver(subscriptions)
    topic = Topic(TopicKind.SERVICE, "api")
    first = lookup.find(topic, 0.0)[0]
    assert lookup.find(topic, 0.0)[0] is first
    subscriptions.delta(Delta(subscriptions.get_or_add(SERVICES, 0.0).number, 9, ()))
    assert lookup.find(topic, 0.0)[0].index == 9
    subscriptions.delta(Delta(subscriptions.get_or_add(SERVICES, 0.0).number, 10, (Entry("api", 10, ServiceSummary("api", (), 1)),)))
    assert lookup.find(topic, 0.0)[1].topic == topic


def test_a_service_is_found_in_any_case_and_subscribed_as_the_list_spells_it(subscriptions: Subscriptions) -> None:
    spelled = Topic(TopicKind.SERVICE, "WebApp")
    assert TopicResolver(subscriptions).find(Topic(TopicKind.SERVICE, "webapp"), 0.0)[1].topic != spelled
    subscriptions.delta(Delta(subscriptions.get_or_add(SERVICES, 0.0).number, 9, (Entry("WebApp", 9, ServiceSummary("WebApp", (), 1)),)))
    for asked in ("WebApp", "webapp", "WEBAPP"):
        assert TopicResolver(subscriptions).find(Topic(TopicKind.SERVICE, asked), 0.0)[1].topic == spelled
    subscriptions.delta(Delta(subscriptions.get_or_add(SERVICES, 0.0).number, 10, (Entry("webapp", 10, ServiceSummary("webapp", (), 1)),)))
    assert TopicResolver(subscriptions).find(Topic(TopicKind.SERVICE, "webapp"), 0.0)[1].topic.name == "webapp"


@pytest.mark.parametrize("asked", ["Foo", "FOO", "foo", NODE_ID, NODE_ID.upper()])
def test_a_node_is_found_by_name_in_any_case_or_by_id_and_subscribed_as_the_list_spells_it(
    subscriptions: Subscriptions, asked: str
) -> None:
    assert TopicResolver(subscriptions).find(Topic(TopicKind.NODE, asked), 0.0)[1].topic == Topic(TopicKind.NODE, "Foo")


def test_checks_are_subscribed_on_demand(subscriptions: Subscriptions) -> None:
    assert TopicResolver(subscriptions).find(ANY_CHECKS, 0.0)[1].topic == ANY_CHECKS


@pytest.mark.parametrize(("asked", "name"), [("WEB", "web"), ("", NO_NAME), ("\udcff", NO_NAME), ("x" * 70_000, NO_NAME)], ids=range(4))
def test_a_server_that_supports_one_shot_reads_gets_any_name_that_can_be_sent(subscriptions: Subscriptions, asked: str, name: str) -> None:
    subscriptions.supports_one_shot_reads = True
    assert TopicResolver(subscriptions).find(Topic(TopicKind.SERVICE, asked), 0.0)[1].topic.name == name
