"""Filters, sorts and paginates the rows of a list in the web console.

A page's cursor is a sort key, not a reference to a row. The next page is therefore correct even if the last row has changed or is gone.
"""

import re
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.console.rows import Row
from rostra.catalog.store.health_summary import State
from rostra.common.model.conditions import Conditions
from rostra.errors import BadRequest

DEFAULT_ROWS: Final = 200
MAX_ROWS: Final = 1000

type SortKey = tuple[int, int, str]
"""A row's position in a sort order. The last element is the row's key, so no two rows have the same sort key."""

_CURSOR: Final = re.compile(r"([0-3])\.([0-9]{1,19})\.(.*)", re.DOTALL)
_STATE_ORDER: Final = {State.CRITICAL: 0, State.WARNING: 1, State.MAINTENANCE: 2, State.PASSING: 3}
"""Maintenance sorts after the failures, because an operator already knows about it."""
_ORDERS: Final[Mapping[str, Callable[[Row], SortKey]]] = {
    "worst": lambda row: (_STATE_ORDER[row.state], -row.since_ms, row.key),
    "name": lambda row: (0, 0, row.key),
    "latest": lambda row: (0, -row.since_ms, row.key),
}


class Window(Struct, frozen=True):
    """Which rows to return, and in which order (``rostra.v1.Window``). A ``state`` of None matches any state."""

    query: str = ""
    state: State | None = None
    tag: str = ""
    sort: str = ""
    after: str = ""
    limit: int = 0


class Selected[R: Row](Struct, frozen=True):
    """One page of a list, with counts for the whole list. ``more`` says whether other rows follow. ``total`` and ``counts`` cover all rows,
    and ``matching`` those that pass the filter."""

    keyed_rows: list[tuple[SortKey, R]]
    more: bool
    total: int
    matching: int
    counts: Mapping[State, int]

    @property
    def rows(self) -> list[R]:
        return [row for _, row in self.keyed_rows]

    @property
    def next(self) -> str:
        """The cursor for the next page, or empty if this is the last one."""
        return _format_cursor(self.keyed_rows[-1][0]) if self.more else ""

    def first(self, count: int) -> Selected[R]:
        """Returns this page, cut to its first ``count`` rows."""
        return self if count >= len(self.keyed_rows) else replace(self, keyed_rows=self.keyed_rows[:count], more=True)


class Selection[R: Row]:
    """Builds one page from rows that are added one by one. Raises ``BadRequest`` for an invalid window. A ``limit`` replaces that of
    the window."""

    def __init__(self, window: Window, limit: int = 0) -> None:
        if window.sort and window.sort not in _ORDERS:
            raise BadRequest(f'unknown sort order "{window.sort}": must be one of: {", ".join(_ORDERS)}', field="sort")
        self._limit = limit or row_limit(window.limit)
        self._sort_key = _ORDERS[window.sort or "worst"]
        self._after = _parse_cursor(window.after) if window.after else None
        self._query, self._state = window.query.lower(), window.state
        self._conditions = Conditions.of([window.tag] if window.tag else ())
        self._found: list[tuple[SortKey, R]] = []
        self._last: SortKey | None = None
        """The cutoff: a row that sorts after this key cannot be on the page."""
        self._matching = 0
        self._counts: Counter[State] = Counter()

    def add(self, row: R) -> None:
        """Counts the row, and keeps it if it may be on the page."""
        self._counts[row.state] += 1
        if (
            (self._state is not None and row.state is not self._state)
            or (self._query and self._query not in row.text)
            or (self._conditions.tags and not self._conditions.admits_tags(row.tags))
        ):
            return
        self._matching += 1
        sort_key = self._sort_key(row)
        if (self._after is None or sort_key > self._after) and (self._last is None or sort_key < self._last):
            self._found.append((sort_key, row))
            if len(self._found) >= 4 * self._limit:
                self._sort_and_trim(self._limit + 1)

    def result(self) -> Selected[R]:
        """Returns the page for the rows added so far."""
        self._sort_and_trim(self._limit + 1)
        more = len(self._found) > self._limit
        return Selected(self._found[: self._limit], more, self._counts.total(), self._matching, self._counts)

    def _sort_and_trim(self, count: int) -> None:
        self._found.sort(key=lambda found: found[0])
        if len(self._found) >= count:
            del self._found[count:]
            self._last = self._found[-1][0]


def row_limit(requested: int) -> int:
    """Returns the page size for a requested limit, where 0 means the default. Raises ``BadRequest`` if it is too high."""
    if requested > MAX_ROWS:
        raise BadRequest(f"{requested} rows were requested; the maximum is {MAX_ROWS}", field="limit")
    return requested or DEFAULT_ROWS


def _format_cursor(sort_key: SortKey) -> str:
    return f"{sort_key[0]}.{-sort_key[1]}.{sort_key[2]}"


def _parse_cursor(text: str) -> SortKey:
    found = _CURSOR.fullmatch(text)
    if found is None:
        raise BadRequest("invalid pagination cursor", field="after")
    return int(found[1]), -int(found[2]), found[3]
