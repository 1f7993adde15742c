"""The leader's queue of reads that wait for proof of its leadership: Raft's ReadIndex (thesis section 6.4).

A read takes the commit index at its arrival. Then it waits until a quorum has responded to a round (a numbered set of appends) that was
sent *after* the arrival. A round serves exactly the reads that arrived before it was sent. While one round is in flight, new reads wait for
the next one.
"""

from collections import deque
from collections.abc import Iterator

from rostra.consensus.core.model import PeerId

type ReadContext = tuple[PeerId | None, int]
"""The server that requested the read (None for this server), and its number for the read."""


class ReadQueue:
    """The waiting reads of one leader in one term."""

    def __init__(self) -> None:
        self._early: list[ReadContext] = []
        self._unsent: list[tuple[ReadContext, int]] = []
        self._sent: deque[tuple[int, list[tuple[ReadContext, int]]]] = deque()

    @property
    def wants_round(self) -> bool:
        """Whether reads wait for a new round, and no other round is in flight."""
        return bool(self._unsent) and not self._sent

    @property
    def awaits_round(self) -> bool:
        """Whether reads wait for a round that is in flight."""
        return bool(self._sent)

    def add_early(self, context: ReadContext) -> None:
        """Adds a read that arrived before an entry of this term was committed. Its index is not known yet."""
        self._early.append(context)

    def take_early(self) -> list[ReadContext]:
        """Removes and returns the early reads. Called when an entry of this term is committed: they can now be handled like any other."""
        early, self._early = self._early, []
        return early

    def add(self, context: ReadContext, commit_index: int) -> None:
        """Adds a read that needs the next round."""
        self._unsent.append((context, commit_index))

    def round_sent(self, round_: int) -> None:
        """Records that a round is being sent. It serves all reads that wait now, and none that arrives later."""
        if self._unsent:
            self._sent.append((round_, self._unsent))
            self._unsent = []

    def confirmed(self, round_: int) -> Iterator[tuple[ReadContext, int]]:
        """Removes and yields the context and index of each read that ``round_`` confirms. A quorum's response to a round confirms every
        earlier round too."""
        while self._sent and self._sent[0][0] <= round_:
            yield from self._sent.popleft()[1]

    def fail(self) -> list[ReadContext]:
        """Removes and returns all reads, which get no index. Called when leadership is lost."""
        contexts = self.take_early()
        contexts += [context for context, _ in self._unsent]
        contexts += [context for _, reads in self._sent for context, _ in reads]
        self._unsent = []
        self._sent.clear()
        return contexts
