"""Tracks the log index at which each topic last changed, which blocking queries wait on (docs/architecture.md, "A blocking query").

Deletions count as changes. To bound memory, only a limited number of topics of removed nodes and services is remembered, and the oldest are
forgotten. Every forgotten topic last changed at or before the index ``floor``, which is all that an old snapshot has.
The table ``forgotten`` has a tighter bound for each name prefix.

All addresses, the topics of reverse lookups, share one index. So after a failover, a new server often cannot confirm a cached result, and
the agent fetches it again.
"""

from collections.abc import Callable, Iterable
from typing import Final

from rostra.catalog.store.forgotten import NAME_TERMINATOR, ForgottenDeletions
from rostra.catalog.store.untracked import untracked
from rostra.common.model.topics import NODES, SERVICES_WITH_INSTANCES, SESSIONS_TOPIC, SHARED_INDEX, SOME_SESSIONS, Topic, TopicKind

MAX_REMOVED_TOPICS: Final = 16_384
"""The maximum number of remembered topics of removed nodes and services."""


def topic_order(topic: Topic) -> tuple[int, str]:
    """Returns the sort key that gives a deterministic order to topics that changed at the same index."""
    return (topic.kind.value, topic.name)


def forgotten_name(topic: Topic) -> bytes:
    """Returns the name of a topic in ``TopicIndexes.forgotten``."""
    return b"%c%b" % (topic.kind.value, topic.name.encode(errors="surrogatepass"))


class TopicIndexes:
    """The index of each topic's last change. Changes must arrive in order of index.

    ``exists`` returns whether a topic's node or service exists; the topics of lists always exist. ``calculate`` returns the index of a
    topic that is derived from the state instead of being recorded here, and None for any other topic.
    """

    def __init__(
        self,
        exists: Callable[[Topic], bool],
        *,
        calculate: Callable[[Topic], int | None] = lambda topic: None,
        limit: int = MAX_REMOVED_TOPICS,
    ) -> None:
        self.floor = 0
        self.forgotten = ForgottenDeletions()
        self.last_service: Topic | None = None
        """The service that changed last."""
        self._calculate = calculate
        self._exists = exists
        self._limit = limit
        self._live: dict[Topic, int] = untracked({})
        """The index of each topic that exists."""
        self._removed: dict[Topic, int] = untracked({})
        """The index of each remembered topic whose node or service was removed, the oldest first."""

    def __len__(self) -> int:
        return len(self._live) + len(self._removed)

    def of(self, topic: Topic) -> int:
        """Returns the index of the topic's last change. For a forgotten topic, returns an upper bound."""
        # The topics of one session and of one node's sessions share the index of all sessions.
        if topic.kind in SOME_SESSIONS:
            topic = SESSIONS_TOPIC
        elif topic.kind in SHARED_INDEX:  # an address: the snapshot format has no index for each
            return max(self.of(SERVICES_WITH_INSTANCES), self.of(NODES))
        index = self._live.get(topic) or self._removed.get(topic) or self._calculate(topic)
        if index is not None:
            return index
        return self.forgotten.of(forgotten_name(topic)) if self.forgotten and not self._exists(topic) else self.forgotten.base

    def changed(self, index: int, topics: Iterable[Topic]) -> None:
        """Records that these topics changed at ``index``. The result is the same on every catalog."""
        removed: list[Topic] = []
        for topic in topics:
            if topic.kind in SHARED_INDEX:
                continue
            if topic.kind is TopicKind.SERVICE:
                self.last_service = topic
            self._removed.pop(topic, None)
            if self._exists(topic):
                self._live[topic] = index
            else:
                self._live.pop(topic, None)
                removed.append(topic)
        for topic in sorted(removed, key=topic_order):  # they are forgotten in this order
            self._removed[topic] = index
        while len(self._removed) > self._limit:
            oldest = next(iter(self._removed))
            removed_at = self._removed.pop(oldest)
            self.floor = max(self.floor, removed_at)
            self.forgotten.add(forgotten_name(oldest) + NAME_TERMINATOR, removed_at)
        if removed:
            self.forgotten.compact()

    def align(self) -> None:
        """Replaces the tighter bounds by ``floor``, so that this server has the same indexes as one that loaded an old snapshot.
        No index decreases."""
        self.forgotten.reset(self.floor)
        if self.of(SERVICES_WITH_INSTANCES) <= self.floor:  # snapshots do not store this topic
            self._live.pop(SERVICES_WITH_INSTANCES, None)

    def capture(self) -> tuple[dict[Topic, int], dict[Topic, int]]:
        """Returns copies of the indexes of existing topics and of removed topics. The removed ones are in the order that ``load``
        restores."""
        return self._live.copy(), self._removed.copy()

    def load(self, floor: int, notes: Iterable[tuple[Topic, int]]) -> None:
        """Loads the indexes of a snapshot. The tables must be loaded first."""
        self.floor = floor
        self.forgotten.reset(floor)
        for topic, index in sorted(notes, key=lambda note: (note[1], topic_order(note[0]))):
            (self._live if self._exists(topic) else self._removed)[topic] = index
            if topic.kind is TopicKind.SERVICE:
                self.last_service = topic
