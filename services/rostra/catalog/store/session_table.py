"""The catalog's table of sessions, with an index of the sessions that must be invalidated when a check fails or a node is removed."""

from collections import Counter
from collections.abc import Iterator
from functools import partial

from rostra.catalog.store.tables import Table
from rostra.catalog.store.undo import Journal
from rostra.catalog.store.untracked import untracked
from rostra.common.model.sessions import Session, has_ttl
from rostra.common.model.topics import SESSIONS_TOPIC, Topic, TopicKind
from rostra.common.model.virtual_nodes import has_virtual_name

type Binding = tuple[str, str]
"""Something that a session depends on: a lowercase node name and a lowercase check ID. An empty check ID means the node itself."""


class SessionTable(Table[str, Session]):
    """Sessions by lowercase ID."""

    __slots__ = ("_bound", "_invalidated", "_journal", "changed", "never_expiring")

    def __init__(self, journal: Journal) -> None:
        super().__init__()
        self._journal = journal
        self._bound: dict[Binding, dict[str, None]] = untracked({})
        """The sessions that depend on each binding."""
        self._invalidated: set[str] = set()
        self.never_expiring: Counter[str] = Counter()
        """The number of sessions with neither a TTL nor a check, by node. Only for the names of virtual nodes, which have no agent."""
        self.changed: set[str] | None = None
        """Collects the keys of changed sessions, once the leader's timers have assigned a set. It is not part of the replicated state."""

    def set(self, key: str, record: Session | None) -> None:
        """Stores the session under its lowercase ID. None removes it."""
        old = self.get(key)
        self._journal.undo_with(partial(self.set, key, old))
        self._journal.touch(SESSIONS_TOPIC, key)
        self._journal.touch(Topic(TopicKind.SESSION, key), key)
        for session, added in ((old, -1), (record, 1)):
            if session is not None:
                self._journal.touch(Topic(TopicKind.NODE_SESSIONS, node := session.node.lower()), key)
                if has_virtual_name(node) and not (session.node_checks or session.service_checks or has_ttl(session)):
                    self.never_expiring[node] += added
                    if not self.never_expiring[node]:
                        del self.never_expiring[node]
        if self.changed is not None:
            self.changed.add(key)
        if old is not None:
            for binding in bindings(old):
                del self._bound[binding][key]
                if not self._bound[binding]:
                    del self._bound[binding]
        if record is not None:
            for binding in bindings(record):
                self._bound.setdefault(binding, untracked({}))[key] = None
        super().set(key, record)

    def on(self, node: str) -> list[Session]:
        """Returns the sessions on the node with this lowercase name, in order of ID."""
        return [session for key in sorted(self._bound.get((node, ""), ())) if (session := self.get(key)) is not None]

    def count_on(self, node: str) -> int:
        """Returns the number of sessions on the node with this lowercase name."""
        return len(self._bound.get((node, ""), ()))

    def invalidate_bound(self, binding: Binding) -> None:
        """Marks the sessions that depend on a check or node as invalid, because the check is critical or the check or node was removed."""
        bound = self._bound.get(binding)
        if bound:
            self._invalidated.update(bound)

    def take_invalidated(self) -> list[str]:
        """Returns and clears the IDs of the sessions that must be destroyed now, in order."""
        if not self._invalidated:
            return []
        lost, self._invalidated = self._invalidated, set()
        return sorted(lost)


def bindings(session: Session) -> Iterator[Binding]:
    """Yields what the session depends on: its node, and its checks on that node."""
    node = session.node.lower()
    yield node, ""
    for check in {check.lower() for check in (*session.node_checks, *session.service_checks) if check}:
        yield node, check
