"""The sessions, and which of them end when a check or a node does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial
from typing import TypeAlias

from rostra.catalog.store.tables import Table
from rostra.catalog.store.undo import Journal
from rostra.common.model.sessions import Session, has_ttl
from rostra.common.model.topics import SESSIONS_TOPIC, Topic, TopicKind
from rostra.common.model.virtual_nodes import has_virtual_name

Binding: TypeAlias = tuple[str, str]
"""Folded node name, and folded check ID; empty for the node itself."""


class SessionTable(Table[str, Session]):
    """Sessions by folded ID."""

    __slots__ = ("_bound", "_journal", "_lost", "changed", "endless")

    def __init__(self, journal: Journal) -> None:
        super().__init__()
        self._journal = journal
        self._bound: dict[Binding, dict[str, None]] = {}
        """The sessions that depend on each. The garbage collector would visit a set, but not a dictionary of strings."""
        self._lost: set[str] = set()
        self.endless: Counter[str] = Counter()
        """The sessions with neither a TTL nor a check, by node. Only for names that a virtual node can have."""
        self.changed: set[str] | None = None
        """Collects the keys that are set, if the leader's timers have put a set here. It is no part of the replicated state."""

    def set(self, key: str, record: Session | None) -> None:
        """Stores the session under its folded ID. None removes it."""
        old = self.get(key)
        self._journal.undo_with(partial(self.set, key, old))
        self._journal.touch(SESSIONS_TOPIC, key)
        self._journal.touch(Topic(TopicKind.SESSION, key), key)
        for session, added in ((old, -1), (record, 1)):
            if session is not None:
                self._journal.touch(Topic(TopicKind.NODE_SESSIONS, node := session.node.lower()), key)
                if has_virtual_name(node) and not (session.node_checks or session.service_checks or has_ttl(session)):
                    self.endless[node] += added
                    if not self.endless[node]:
                        del self.endless[node]
        if self.changed is not None:
            self.changed.add(key)
        if old is not None:
            for binding in bindings(old):
                del self._bound[binding][key]
                if not self._bound[binding]:
                    del self._bound[binding]
        if record is not None:
            for binding in bindings(record):
                self._bound.setdefault(binding, {})[key] = None
        super().set(key, record)

    def on(self, node: str) -> list[Session]:
        """The sessions on the node of that folded name, in order of ID."""
        return [session for key in sorted(self._bound.get((node, ""), ())) if (session := self.get(key)) is not None]

    def count_on(self, node: str) -> int:
        """The number of sessions on the node of that folded name."""
        return len(self._bound.get((node, ""), ()))

    def lose(self, binding: Binding) -> None:
        """Notes that the check is critical, or that the check or node is gone."""
        bound = self._bound.get(binding)
        if bound:
            self._lost.update(bound)

    def take_lost(self) -> list[str]:
        """The sessions that must end now, in order of ID."""
        if not self._lost:
            return []
        lost, self._lost = self._lost, set()
        return sorted(lost)


def bindings(session: Session) -> Iterator[Binding]:
    """What the session depends on: its node, and checks on that node."""
    node = session.node.lower()
    yield node, ""
    for check in {check.lower() for check in (*session.node_checks, *session.service_checks) if check}:
        yield node, check
