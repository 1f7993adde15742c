"""When a holder and its rival each believed that they held a lock. Times are seconds after the start of the fault."""

import math
from collections.abc import Sequence

import msgspec

from .scenes import Kind, Place


class Term(msgspec.Struct, frozen=True, array_like=True):
    """A period in which a program believed that it held the lock."""

    start_s: float
    end_s: float | None = None
    """None if it still believed so at the end of the scene."""

    def __str__(self) -> str:
        return f"{self.start_s:.1f} to {'the end' if self.end_s is None else f'{self.end_s:.1f}'}"


class Contest(msgspec.Struct, frozen=True):
    """Two programs of one kind that want the same lock. The holder has it before the fault."""

    place: Place
    """The node that the holder uses."""
    kind: Kind
    holder: Sequence[Term]
    rival: Sequence[Term]

    def __str__(self) -> str:
        holder, rival = (", ".join(map(str, terms)) or "never" for terms in (self.holder, self.rival))
        return f"{self.kind} at the {self.place}: holder {holder}; rival {rival}"

    @property
    def told_s(self) -> float | None:
        """When the holder first learned of a loss."""
        return self.holder[0].end_s

    @property
    def rival_s(self) -> float | None:
        """When the rival first held the lock."""
        return self.rival[0].start_s if self.rival else None

    @property
    def is_kept(self) -> bool:
        return self.told_s is None and self.rival_s is None

    @property
    def holders(self) -> int:
        """How many of the two believe that they hold the lock now."""
        return sum(term.end_s is None for term in (*self.holder, *self.rival))

    @property
    def overlap_s(self) -> float:
        """For how long both believed that they held the lock. Infinite if they still do."""
        return sum(_overlap_s(one, other) for one in self.holder for other in self.rival)


def _overlap_s(*terms: Term) -> float:
    end_s = min(math.inf if term.end_s is None else term.end_s for term in terms)
    return max(0.0, end_s - max(term.start_s for term in terms))
