"""Describes a read as a pure function: which topics its response needs, and how its JSON is rendered from their views.

The endpoints create lookups, and ``Reads`` executes them. Two requests whose lookups have equal ``topics`` and ``key`` get the same bytes,
and so share a cached response.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from msgspec import Struct

from rostra.common.model.selections import Page, Selection
from rostra.common.model.topics import Topic, Value
from rostra.gateway.http.response import Header, HttpResponse
from rostra.views.view import View

type Views = Sequence[View]
type Record = Value
type Match = Callable[[Record], bool]
"""A filter expression, compiled for the type of record that the endpoint lists."""


class Row(NamedTuple):
    """An item of a list: the record that a filter is applied to, the name of its node for ``?near``, and its JSON."""

    record: Record
    node: str
    encoded: bytes


class Listing(Struct, frozen=True):
    """Describes how to read a list from the catalog in pages, without views."""

    selection: Selection
    render: Callable[[Page], bytes]
    """Returns the JSON of a page that the catalog has selected, with ``brackets`` around it."""
    node_of: Callable[[Any], str]
    """Returns the name of the node of a record."""
    brackets: bytes = b"[]"


class Lookup(Struct, frozen=True):
    """One read, as a function of the views of ``topics``."""

    topics: tuple[Topic, ...]
    key: Hashable
    """Distinguishes different reads of the same topics."""
    rows: Callable[[Views], Iterable[Row | None]]
    """Yields the items that meet every condition except ``?filter``. It may yield None for each other item, so that its caller can yield to
    the event loop."""
    join_rows: Callable[[Views, list[bytes]], bytes]
    """Joins the encoded rows into the response body."""
    render_all: Callable[[Views], bytes] | None = None
    """A faster way to render the same body, for a read without conditions."""
    supports_near: bool = False
    """Whether ``?near`` sorts the response."""
    is_heavy: bool = False
    """Whether a long response is slow to render after every change, and so always needs time slices. Otherwise only its first rendering is
    slow."""
    to_response: Callable[[bytes, bool, Sequence[Header]], HttpResponse] | None = None
    """Builds the HTTP response, for endpoints that do not simply return the rendered body as JSON. The arguments are the body, whether to
    indent it, and the headers with its index."""
    wake_index: Callable[[Views], int] | None = None
    """Returns a log index. When it grows, the response counts as changed even if its bytes are the same."""
    earlier_index: Callable[[Views], int] | None = None
    """Returns an index that also identifies the response, although it may be below the index of the views. Returns 0 if there is none."""
    listing: Callable[[], Listing] | None = None
    """Returns how to read the same list without views. It is set for lists that can be too large for them."""

    def render(self, views: Views, match: Match | None = None, near: Callable[[str], float] | None = None) -> bytes:
        """Renders the response body. ``match`` is the filter, and ``near`` returns the distance of a node."""
        if self.render_all is not None and match is None and near is None:
            return self.render_all(views)
        return self.assemble(views, [row for row in self.rows(views) if row and (match is None or match(row.record))], near)

    def filtered_rows(self, views: Views, match: Match | None) -> Iterator[Row | None]:
        """Yields the rows for ``render``, and None for each row that the filter excludes. The caller can thus pause after every row."""
        for row in self.rows(views):
            yield row if row and (match is None or match(row.record)) else None

    def assemble(self, views: Views, rows: list[Row], near: Callable[[str], float] | None = None) -> bytes:
        """Builds the response body from the selected rows, sorted by ``near`` if given."""
        if near is not None and self.supports_near:
            rows.sort(key=lambda row: near(row.node))
        return self.join_rows(views, [row.encoded for row in rows])
