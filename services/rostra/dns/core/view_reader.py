"""Reads the views for one answer, and records the dependencies of that answer, so that it can be cached."""

from collections.abc import Callable
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import CONSUL_SERVICE
from rostra.common.model.topics import NODE_ENTRY_KEY, NODES, Entry, Topic, TopicKind, node_key
from rostra.dns.core.names import Form
from rostra.dns.core.wire import Request
from rostra.dns.core.zone import Zone
from rostra.views.view import View

type GetView = Callable[[Topic], View | None]
"""Returns the current view of a topic, or None if it has to be read first. For a node, it may return the view of the node list."""

SERVERS: Final = Topic(TopicKind.SERVICE, CONSUL_SERVICE)

MAX_RENDER_BATCH: Final = 500
"""Maximum number of entries that are converted to DNS records (rendered) without yielding to the event loop. That takes a few milliseconds
at most."""


class MissingView(Exception):
    """The answer needs a view that this process does not have, or one with many entries that ``render`` has not yet converted to records.

    The caller fetches the view, renders it in slices if ``render`` is set, and then tries again. ``parsed`` holds the parsed request, so
    that it need not be parsed twice.
    """

    parsed: tuple[Request, Zone, Form | None] | None = None

    def __init__(self, topic: Topic, render: Callable[[Entry], object] | None = None) -> None:
        super().__init__(topic)
        self.topic = topic
        self.render = render


class ViewDependency(Struct, frozen=True, gc=False):
    """The answer depends on a whole view. Its state is identified by ``index`` and by ``loads``, the view's ``snapshot_number``, which
    changes whenever the view is reloaded. There is no reference to the view, so that the hub can release it."""

    topic: Topic
    loads: int
    index: int

    def is_current(self, view: View) -> bool:
        return view.snapshot_number == self.loads and view.index == self.index


class NodeDependency(Struct, frozen=True, gc=False):
    """The answer depends on the entry of one node, or on its absence."""

    topic: Topic
    entry: Entry | None

    def is_current(self, view: View) -> bool:
        return _node_entry(view, self.topic) is self.entry


def _node_entry(view: View, node: Topic) -> Entry | None:
    """Returns a node's entry from ``view``, which is either the view of that one node or the node list."""
    return view.get(NODE_ENTRY_KEY if view.topic.kind is node.kind else node.name)


type Dependency = ViewDependency | NodeDependency


class ViewReader:
    """Reads views and records them in ``dependencies``."""

    def __init__(self, get_view: GetView) -> None:
        self._get_view = get_view
        self._index = 0
        """The highest log index among the views read so far."""
        self._nodes: View | None = None
        """The node list, if it was used to look up a node. An unknown name needs it a second time."""
        self.dependencies: list[Dependency] = []

    def view(self, topic: Topic) -> View:
        """Returns the view of a topic. Raises ``MissingView`` if this process does not have it."""
        view = self._nodes if topic is NODES and self._nodes is not None else self._get(topic)
        self.dependencies.append(ViewDependency(topic, view.snapshot_number, view.index))
        return view

    def rendered(self, topic: Topic, render: Callable[[Entry], object]) -> View:
        """Returns the view of a topic. Also raises ``MissingView`` if more than ``MAX_RENDER_BATCH`` entries have yet to be rendered."""
        view = self.view(topic)
        # The result of a one-shot read is not a full view, and caches no rendered entries.
        if view.is_full_view and len(view) > MAX_RENDER_BATCH and view.count_unrendered(render) > MAX_RENDER_BATCH:
            raise MissingView(topic, render)
        return view

    def node(self, name: str) -> Entry | None:
        """Returns the entry of a node, or None. Raises ``MissingView`` if this process has neither the node nor the node list."""
        topic = Topic(TopicKind.NODE, node_key(name))
        view = self._get(topic)
        if view.topic.kind is NODES.kind:
            self._nodes = view
        entry = _node_entry(view, topic)
        self.dependencies.append(NodeDependency(topic, entry))
        return entry

    def serial(self) -> int:
        """Returns the SOA serial: the log index of the last change in the views that this answer has read. If it has read none, uses the
        view of the servers, so even a negative answer needs a view."""
        return max(1, self._index if self.dependencies else self.view(SERVERS).index)

    def _get(self, topic: Topic) -> View:
        view = self._get_view(topic)
        if view is None:
            raise MissingView(topic)
        self._index = max(self._index, view.index)
        return view
