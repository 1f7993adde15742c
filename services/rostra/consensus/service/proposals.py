"""Tracks the proposals that a Raft leader has appended to its log, until their outcome is known.

A leader knows the index and the term at which it appended a proposal. If an entry of that term is committed at that index, the proposal is
committed. If an entry of another term is committed there, the proposal never will be. The outcome is unknown only if neither becomes known
in time.
"""

import asyncio
from collections import deque
from collections.abc import Callable

from msgspec import Struct, field

from rostra.common.model.consensus import Committed
from rostra.errors import NotLeader, RostraError, UnknownOutcome

type CheckCommand = Callable[[bytes], None]
"""Raises ``BadRequest`` for bytes from outside the process that the state machine could not apply."""


def accept_any(data: bytes) -> None:
    """Accepts every command, for a state machine that can apply all of them."""


type Outcome = Committed | RostraError
"""An error means that the command will never be committed, unless it is ``UnknownOutcome``."""


class Batch(Struct):
    """``count`` consecutive entries of one caller and one term, from index ``first`` on. ``size`` is in bytes, ``appended_at`` is when they
    were appended, and ``known`` has the outcomes so far."""

    first: int
    count: int
    term: int
    size: int
    future: asyncio.Future[list[Outcome]]
    appended_at: float = 0.0
    known: list[Outcome] = field(default_factory=list)

    @property
    def last(self) -> int:
        return self.first + self.count - 1


class PendingProposals:
    """Batches in the log whose outcome is not known yet. ``count`` and ``size`` are their total number of entries and bytes."""

    def __init__(self) -> None:
        self._current: deque[Batch] = deque()
        """The batches of the term in which this server still leads, oldest first."""
        self._former: list[Batch] = []
        """The batches of terms in which it led before. Another leader may have replaced their entries."""
        self.count = 0
        self.size = 0

    def add(self, batch: Batch) -> None:
        """Tracks a batch that this server has appended as the leader."""
        self._current.append(batch)
        self.count += batch.count
        self.size += batch.size

    def committed_while_leading(self, commit_index: int) -> None:
        """Completes the batches up to ``commit_index``. This server is still the leader, so none of its entries can have been replaced."""
        while self._current and self._current[0].last <= commit_index:
            batch = self._current.popleft()
            self._decide(batch, [Committed(index, batch.term) for index in range(batch.first, batch.last + 1)])

    def leadership_lost(self) -> None:
        """Records that leadership was lost. From now on, the term of each pending entry must be compared with the log."""
        self._former.extend(self._current)
        self._current.clear()

    def committed(self, commit_index: int, term_of: Callable[[int], int | None]) -> None:
        """Decides the entries of former terms up to ``commit_index``. ``term_of`` returns the term at an index, or None where the log is
        compacted."""
        for batch in list(self._former):
            while len(batch.known) < batch.count and (index := batch.first + len(batch.known)) <= commit_index:
                batch.known.append(_outcome(index, batch.term, term_of(index)))
            if len(batch.known) == batch.count or batch.future.done():
                self._former.remove(batch)
                self._decide(batch, batch.known)

    def give_up(self) -> None:
        """Completes all undecided entries with ``UnknownOutcome``, because the server is stopping."""
        for batch in [*self._former, *self._current]:
            unknown = [UnknownOutcome("this server stopped") for _ in range(batch.count - len(batch.known))]
            self._decide(batch, [*batch.known, *unknown])
        self._former.clear()
        self._current.clear()

    @property
    def oldest_appended_at(self) -> float | None:
        """When this leader appended the oldest undecided batch."""
        return self._current[0].appended_at if self._current else None

    @property
    def has_former(self) -> bool:
        """Whether any batch of a former term is undecided."""
        return bool(self._former)

    def _decide(self, batch: Batch, outcomes: list[Outcome]) -> None:
        self.count -= batch.count
        self.size -= batch.size
        if not batch.future.done():
            batch.future.set_result(outcomes)


def _outcome(index: int, term: int, found: int | None) -> Outcome:
    if found == term:
        return Committed(index, term)
    if found is None:
        return UnknownOutcome("leadership was lost, and a snapshot has replaced the log entries")
    return NotLeader()
