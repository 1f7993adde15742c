"""Whether a recorded history of calls has an order in which each call takes effect at one moment between its beginning and its end.

Keys are independent objects, so each is checked alone (Herlihy and Wing 1990, section 3.3). The search is that of Wing and Gong (1993),
in the form of Lowe (Testing for linearizability, 2017): calls take effect as late as possible, only when a call that ends needs them.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import NamedTuple, Protocol


class Timed(Protocol):
    """A call. ``ended`` is infinite if its outcome is unknown: it may take effect at any later time, or never."""

    @property
    def began(self) -> float: ...

    @property
    def ended(self) -> float: ...


type Step[State, Call: Timed] = Callable[[State, Call], State | None]
"""The state after a call that took effect in this state; None if the call cannot have had its response there."""


class Possible[State](NamedTuple):
    """A state that is possible at some moment, with the calls under way that took effect before it."""

    state: State
    certain: frozenset[int]
    unknown: frozenset[int]


def first_unexplained[Call: Timed, State](calls: Sequence[Call], start: State, step: Step[State, Call]) -> Call | None:
    """The call at whose end no order is left that explains all answers so far; None if the whole history has one."""
    events = sorted(
        [(call.began, 0, number) for number, call in enumerate(calls)]
        + [(call.ended, 1, number) for number, call in enumerate(calls) if math.isfinite(call.ended)]
    )
    possible = [Possible(start, frozenset(), frozenset())]
    open_calls: dict[int, Call] = {}
    for _, has_ended, number in events:
        if not has_ended:
            open_calls[number] = calls[number]
            continue
        possible = _in_which(number, possible, open_calls, step)
        if not possible:
            return calls[number]
        del open_calls[number]
    return None


def _in_which[State, Call: Timed](
    ended: int, possible: Iterable[Possible[State]], open_calls: dict[int, Call], step: Step[State, Call]
) -> list[Possible[State]]:
    """What is possible once the call ``ended`` has taken effect, with any other open calls before it."""
    found, explored = _Fewest[State](), _Fewest[State]()
    waiting = [each for each in possible if explored.add(each)]
    while waiting:
        following = []
        for each in waiting:
            if ended in each.certain:
                found.add(each._replace(certain=each.certain - {ended}))
                continue
            for number, call in open_calls.items():
                if number in each.certain or number in each.unknown or (state := step(each.state, call)) is None:
                    continue
                if math.isfinite(call.ended):
                    after = Possible(state, each.certain | {number}, each.unknown)
                else:
                    after = Possible(state, each.certain, each.unknown | {number})
                if explored.add(after):
                    following.append(after)
        waiting = following
    return found.all


class _Fewest[State]:
    """Leaves out what needs more calls of unknown outcome than another way to the same state: whatever follows is possible there too."""

    def __init__(self) -> None:
        self.all: list[Possible[State]] = []
        self._unknown: dict[tuple[State, Collection[int]], list[frozenset[int]]] = defaultdict(list)

    def add(self, new: Possible[State]) -> bool:
        """Whether it is new."""
        known = self._unknown[new.state, new.certain]
        if any(each <= new.unknown for each in known):
            return False
        known.append(new.unknown)
        self.all.append(new)
        return True
