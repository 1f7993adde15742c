"""Computes a unified diff of two texts, with a limit on the work. ``difflib`` is not used because it has no such limit.

The algorithm is from E. Myers, "An O(ND) Difference Algorithm and Its Variations", 1986.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

CONTEXT: Final = 3
"""Unchanged lines before and after a change."""
LINES_MAX: Final = 1_000_000
"""The maximum number of lines of both texts together, from the first change to the last."""
STEPS_PER_LINE: Final = 4
SPARE_STEPS: Final = 2_000_000
"""The budget of search steps beyond ``STEPS_PER_LINE``, enough for about 1,000 moved lines. Lines that occur in only one text cost no
steps."""


class _Change(NamedTuple):
    """The numbers of the old lines, and of the new lines that replace them."""

    old: range
    new: range


class LineDiff:
    """Compares texts. All comparisons share one budget of ``SPARE_STEPS``, so the work for many texts grows only with their size."""

    def __init__(self) -> None:
        self._steps_left = SPARE_STEPS

    def unified(self, old: Sequence[str], new: Sequence[str]) -> Iterator[str] | None:
        """Returns the lines of the hunks, or None if finding them takes too much work."""
        start = _common_length(old, new)
        end = min(_common_length(reversed(old), reversed(new)), len(old) - start, len(new) - start)
        old_end, new_end = len(old) - end, len(new) - end
        line_count = old_end + new_end - 2 * start
        if line_count > LINES_MAX:
            return None
        self._steps_left = min(max(self._steps_left, 0), SPARE_STEPS) + STEPS_PER_LINE * line_count
        shared = set(old[start:old_end]).intersection(new[start:new_end])
        in_old = [number for number in range(start, old_end) if old[number] in shared]
        in_new = [number for number in range(start, new_end) if new[number] in shared]
        rounds = self._search([old[number] for number in in_old], [new[number] for number in in_new])
        if rounds is None:
            return None
        equal = [(in_old[x], in_new[y]) for x, y in _walk_back(rounds, len(in_old), len(in_new))]
        return (line for hunk in _hunks(start, [*reversed(equal), (old_end, new_end)]) for line in _lines(hunk, old, new))

    def _search(self, old: Sequence[str], new: Sequence[str]) -> list[list[int]] | None:
        """Runs Myers' search, and returns None if the budget runs out.

        In the result, ``rounds[edits][removals]`` is the furthest position in ``old`` that can be reached with that many edits, of which
        ``removals`` are deletions.
        """
        rounds: list[list[int]] = []
        while True:
            edits = len(rounds)
            rounds.append([])
            for removals in range(edits + 1):
                x = first = _last_edit(rounds, edits, removals)[0]
                shift = edits - 2 * removals
                while x < len(old) and x + shift < len(new) and old[x] == new[x + shift]:
                    x += 1
                rounds[edits].append(x)
                self._steps_left -= 1 + x - first
                if x == len(old) and x + shift == len(new):
                    return rounds
                if self._steps_left < 0:
                    return None


def _common_length(old: Iterable[str], new: Iterable[str]) -> int:
    length = 0
    for one, other in zip(old, new, strict=False):
        if one != other:
            break
        length += 1
    return length


def _last_edit(rounds: Sequence[Sequence[int]], edits: int, removals: int) -> tuple[int, int]:
    """Returns the position in the old text after the last edit of the best path, and the number of deletions before that edit."""
    if not edits:
        return 0, 0
    before = rounds[edits - 1]
    if removals == 0 or (removals < edits and before[removals - 1] < before[removals]):
        return before[removals], removals
    return before[removals - 1] + 1, removals - 1


def _walk_back(rounds: Sequence[Sequence[int]], old_count: int, new_count: int) -> Iterator[tuple[int, int]]:
    """Yields the old and new line number of each unchanged line, from the last to the first."""
    removals = (len(rounds) - 1 + old_count - new_count) // 2
    for edits in reversed(range(len(rounds))):
        first, removals_before = _last_edit(rounds, edits, removals)
        for x in reversed(range(first, rounds[edits][removals])):
            yield x, x + edits - 2 * removals
        removals = removals_before


def _hunks(start: int, equal: Iterable[tuple[int, int]]) -> list[list[_Change]]:
    """Returns the changes between the equal lines, grouped into hunks. Changes whose contexts touch share a hunk."""
    hunks: list[list[_Change]] = []
    old_start = new_start = start
    for x, y in equal:
        if x > old_start or y > new_start:
            if not hunks or old_start - hunks[-1][-1].old.stop > 2 * CONTEXT:
                hunks.append([])
            hunks[-1].append(_Change(range(old_start, x), range(new_start, y)))
        old_start, new_start = x + 1, y + 1
    return hunks


def _lines(hunk: Sequence[_Change], old: Sequence[str], new: Sequence[str]) -> Iterator[str]:
    first, last = hunk[0], hunk[-1]
    before, after = min(CONTEXT, first.old.start), min(CONTEXT, len(old) - last.old.stop)
    shown = first.old.start - before
    yield f"@@ -{_span(shown, last.old.stop + after)} +{_span(first.new.start - before, last.new.stop + after)} @@"
    for change in hunk:
        yield from (f" {line}" for line in old[shown : change.old.start])
        yield from (f"-{old[number]}" for number in change.old)
        yield from (f"+{new[number]}" for number in change.new)
        shown = change.old.stop
    yield from (f" {line}" for line in old[shown : shown + after])


def _span(start: int, stop: int) -> str:
    """Formats a range for a hunk header. Lines count from 1, and an empty range names the line before it."""
    return str(stop) if stop - start == 1 else f"{min(start + 1, stop)},{stop - start}"
