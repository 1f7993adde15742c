"""A read as a pure function: which topics its response needs, and how the JSON is made from their views.

Lookups are compared by topics and key. Two requests for which both are equal get the same bytes.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, TypeAlias

from msgspec import Struct

from rostra.common.model.selections import Page, Selection
from rostra.common.model.topics import Topic, Value
from rostra.gateway.http.response import Header, HttpResponse
from rostra.views.view import View

Views: TypeAlias = Sequence[View]
Record: TypeAlias = Value
Match: TypeAlias = Callable[[Record], bool]
"""A filter expression, compiled for the type of record that the endpoint lists."""


class Row(NamedTuple):
    """An item of a list: the record for the filter, the name of its node, and its JSON."""

    record: Record
    node: str
    encoded: bytes


class Listing(Struct, frozen=True):
    """How a list is read without views."""

    selection: Selection
    render: Callable[[Page], bytes]
    """Returns the JSON of a page that the catalog has selected, with ``brackets`` around it."""
    node_of: Callable[[Any], str]
    """Returns the name of the node of a record."""
    brackets: bytes = b"[]"


class Lookup(Struct, frozen=True):
    """One read. ``rows`` selects the items by every condition except the filter; it may yield None for each other one, so that
    its caller can pause. ``shape`` joins encoded rows into the response.

    ``whole`` is a faster way to the same response if there are no conditions.
    """

    topics: tuple[Topic, ...]
    key: Hashable
    rows: Callable[[Views], Iterable[Row | None]]
    shape: Callable[[Views, list[bytes]], bytes]
    whole: Callable[[Views], bytes] | None = None
    nearness: bool = False
    """Whether ``?near`` sorts the response."""
    is_heavy: bool = False
    """Whether a long response is rendered in slices after every change. For others, only the first time takes long."""
    present: Callable[[bytes, bool, Sequence[Header]], HttpResponse] | None = None
    """Makes the HTTP answer from the rendered one, for endpoints that do not simply show it as JSON. The arguments are the rendered answer,
    whether to indent it, and the headers with its index."""
    signal: Callable[[Views], int] | None = None
    """Returns a log index. When it grows, the response counts as changed even if its bytes are the same."""
    since: Callable[[Views], int] | None = None
    """Returns an index that names the response too, although it may be below that of the views; 0 if there is none."""
    listing: Callable[[], Listing] | None = None
    """For a list that can be too large for views."""

    def render(self, views: Views, match: Match | None = None, near: Callable[[str], float] | None = None) -> bytes:
        """The response. ``near`` returns the distance of a node."""
        if self.whole is not None and match is None and near is None:
            return self.whole(views)
        return self.put_together(views, [row for row in self.rows(views) if row and (match is None or match(row.record))], near)

    def steps(self, views: Views, match: Match | None) -> Iterator[Row | None]:
        """Yields the rows for ``render``, and None for each row that the filter excludes. So the caller can pause after every row."""
        for row in self.rows(views):
            yield row if row and (match is None or match(row.record)) else None

    def put_together(self, views: Views, rows: list[Row], near: Callable[[str], float] | None = None) -> bytes:
        """The response from the selected rows."""
        if near is not None and self.nearness:
            rows.sort(key=lambda row: near(row.node))
        return self.shape(views, [row.encoded for row in rows])
