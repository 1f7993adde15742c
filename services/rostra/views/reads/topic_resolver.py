"""Finds the view (this process's copy of a part of the catalog) that serves a requested topic.

Services are found by name, and nodes by name or ID, case-insensitively. Normally each name is a topic of its own, whether it exists or not.
Only a name that looks like a node ID needs the list of all nodes, which is then subscribed like any other topic.

If the list lacks the ID, the result is an empty view with the index of the list. A topic's *visible set* names what its reader's token may
see; the list is read with the same one.
"""

import re
from typing import Final

from rostra.common.model.catalog import Node
from rostra.common.model.topics import MAX_NAME, NAMED, NO_NAME, NODES, Topic, TopicKind, node_key
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.subscriptions.table import Subscriptions
from rostra.views.view import View

MAX_ABSENT: Final = 1024
"""Maximum number of empty views for each list. When it is reached, all are dropped."""
MAX_LISTS: Final = 64
"""Maximum number of lists that have empty views."""

_UUID = re.compile(r"[0-9a-fA-F]{8}-([0-9a-fA-F]{4}-){3}[0-9a-fA-F]{12}")

type ResolvedTopic = tuple[View, TopicSubscription]
"""The view that serves a read, and the subscription that determines its freshness: the view's own, or that of the list."""


class TopicResolver:
    """Finds views. This marks a topic as used, and subscribes to it if necessary."""

    def __init__(self, subscriptions: Subscriptions) -> None:
        self._subscriptions = subscriptions
        self._absent: dict[TopicSubscription, _EmptyViews] = {}

    def one_shot_topic(self, topic: Topic) -> Topic | None:
        """Returns the normalized topic for a one-shot read of a service or node. Returns None for other topics, and if the name must be
        looked up in the list of nodes."""
        if topic.kind not in NAMED or (topic.kind is TopicKind.NODE and is_node_id(topic.name)):
            return None
        # A name that cannot be sent is replaced by ``NO_NAME``, which never exists.
        name = topic.name.lower() if _can_be_sent(topic.name) else NO_NAME
        return topic if name == topic.name else Topic(topic.kind, name, topic.visible_set)

    def find(self, topic: Topic, now: float) -> ResolvedTopic:
        """Returns the view for a topic."""
        if (name := self.one_shot_topic(topic)) is not None:
            topic = name
        elif topic.kind is TopicKind.NODE and not ((own := self._subscriptions.get(topic, now)) is not None and own.loaded):
            nodes = self._subscriptions.get_or_add(Topic(NODES.kind, "", topic.visible_set), now)
            if not (node_name := _node_name(nodes.view, topic.name)):
                return self._absent_from(nodes).view(topic), nodes
            topic = Topic(TopicKind.NODE, node_name, topic.visible_set)
        subscription = self._subscriptions.get_or_add(topic, now)
        return subscription.view, subscription

    def _absent_from(self, names: TopicSubscription) -> _EmptyViews:
        absent = self._absent.get(names)
        if absent is None:
            if len(self._absent) >= MAX_LISTS:
                self._absent.clear()
            absent = self._absent[names] = _EmptyViews(names)
        return absent


def is_node_id(name: str) -> bool:
    """Whether the name of a node may be its ID, which only the list of nodes can resolve."""
    return _UUID.fullmatch(name) is not None


def _can_be_sent(name: str) -> bool:
    return 0 < len(name) <= MAX_NAME and (name.isascii() or name.encode(errors="ignore").decode() == name)


def _node_name(nodes: View, name_or_id: str) -> str:
    """Returns the list's spelling of the name of the node with this name or ID; empty if there is none."""
    entry = nodes.get(node_key(name_or_id))
    if entry is not None and isinstance(entry.value, Node):
        return entry.value.name
    return nodes.memo("names by ID", lambda: _names_by_id(nodes)).get(name_or_id.lower(), "")


def _names_by_id(nodes: View) -> dict[str, str]:
    return {node.id.lower(): node.name for node in nodes.values() if isinstance(node, Node) and node.id}


class _EmptyViews:
    """Empty views for node IDs that are not in a list of nodes. They are valid until the list changes."""

    def __init__(self, source: TopicSubscription) -> None:
        self.list = source
        self._as_of = ("", 0)
        """The state of the list for which the views are valid: the name of its log (``history``), and its index."""
        self._views: dict[Topic, View] = {}

    def view(self, topic: Topic) -> View:
        as_of = (self.list.view.history, self.list.view.index)
        if as_of != self._as_of or len(self._views) >= MAX_ABSENT:
            self._views.clear()
            self._as_of = as_of
        view = self._views.get(topic)
        if view is None:
            view = self._views[topic] = View(topic)
            view.load(*as_of, ())
        view.hides = self.list.view.hides  # a hidden name looks like one that does not exist
        return view
