"""Finds the view (this process's copy of a part of the catalog) that serves a requested topic.

Services are found by name, and nodes by name or ID, case-insensitively. Normally each name is a topic of its own, whether it exists or not.
Two cases need the list of all nodes or services, which is then subscribed like any other topic:

- The name looks like a node ID.
- The server runs version 0.2, which has no one-shot reads, so each random name would become a subscription.

If the list lacks the name, the result is an empty view with the index of the list. A topic's *visible set* names what its reader's token
may see; the list is read with the same one.
"""

import re
from typing import Final

from rostra.common.model.catalog import Node
from rostra.common.model.topics import MAX_NAME, NAMED, NO_NAME, NODES, SERVICES, Topic, TopicKind, for_older_server, node_key
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.subscriptions.table import Subscriptions
from rostra.views.view import View, name_bytes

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
        looked up in a list."""
        if topic.kind not in NAMED or not self._subscriptions.supports_one_shot_reads:
            return None
        if topic.kind is TopicKind.NODE and _UUID.fullmatch(topic.name):
            return None
        # A name that cannot be sent is replaced by ``NO_NAME``, which never exists.
        name = topic.name.lower() if _can_be_sent(topic.name) else NO_NAME
        return topic if name == topic.name else Topic(topic.kind, name, topic.visible_set)

    def find(self, topic: Topic, now: float) -> ResolvedTopic:
        """Returns the view for a topic."""
        known: Topic | None = topic if self._subscriptions.supports_one_shot_reads else for_older_server(topic)
        if (name := self.one_shot_topic(topic)) is not None:
            known = name
        elif (own := self._subscriptions.get(topic, now)) is not None and own.loaded:
            pass
        elif topic.kind is TopicKind.SERVICE:
            names = self._list(SERVICES, topic, now)
            known = _known_service(names.view, topic)
        elif topic.kind is TopicKind.NODE:
            names = self._list(NODES, topic, now)
            known = _known_node(names.view, topic)
        if known is None:
            return self._absent_from(names).view(topic), names
        subscription = self._subscriptions.get_or_add(known, now)
        return subscription.view, subscription

    def _list(self, names: Topic, topic: Topic, now: float) -> TopicSubscription:
        """Returns the list that decides whether the reader of the topic may know its name."""
        return self._subscriptions.get_or_add(Topic(names.kind, "", topic.visible_set), now)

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


def _known_service(services: View, topic: Topic) -> Topic | None:
    """Returns the topic with the list's spelling of the name. Several spellings are one topic; the requested one is preferred."""
    if topic.name in services:
        return topic
    name = services.memo("names by lower case", lambda: {entry.key.lower(): entry.key for entry in services.entries()}).get(
        topic.name.lower()
    )
    return Topic(TopicKind.SERVICE, name, topic.visible_set) if name is not None else None


def _known_node(nodes: View, topic: Topic) -> Topic | None:
    """Returns the topic with the list's spelling of the name."""
    entry = nodes.get(node_key(topic.name))
    if entry is not None and isinstance(entry.value, Node):
        name = entry.value.name
    elif _UUID.fullmatch(topic.name):
        name = nodes.memo("names by ID", lambda: _names_by_id(nodes)).get(topic.name.lower(), "")
    else:
        return None
    if name == topic.name:
        return topic
    return Topic(TopicKind.NODE, name, topic.visible_set) if name else None


def _names_by_id(nodes: View) -> dict[str, str]:
    return {node.id.lower(): node.name for node in nodes.values() if isinstance(node, Node) and node.id}


class _EmptyViews:
    """Empty views for names that are not in a list. They are valid until the list changes."""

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
            view = View(topic)
            view.load(*as_of, ())
            # The views of long names are not cached, because of their memory.
            if not name_bytes(topic):
                self._views[topic] = view
        view.hides = self.list.view.hides  # a hidden name looks like one that does not exist
        return view
