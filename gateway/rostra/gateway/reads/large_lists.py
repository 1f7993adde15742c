"""Streams lists that are too large for a view. The catalog selects the records and returns them in pages
(docs/design/gateway.md#large-lists).

Each page is rendered and sent before the next is fetched. A short result is sent as an ordinary response with ``Content-Length``.

``rostra.views.read_rules`` decides when a *large* or *very large* list gets a view. A ``Read`` is a prepared request; its ``results.index``
is 0 until views have served it. A ``Listing`` describes how to read its list from the catalog. A ``Row`` holds encoded JSON, and the name
of its node for ``?near``.
"""

from collections import OrderedDict
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from itertools import islice
from typing import Final

from rostra.common.loop.time_slices import start_request
from rostra.common.model.selections import ListedTopic
from rostra.common.model.topics import Topic
from rostra.gateway.http.compression import GZIP, compressed_stream
from rostra.gateway.http.encoding import indent_json
from rostra.gateway.http.response import JSON, VARY, Header, HttpResponse, StreamedResponse, json_response
from rostra.gateway.reads.lookup import Listing, Row, Views
from rostra.gateway.reads.read import Read
from rostra.views import read_rules

CHUNK_BYTES: Final = 64 * 1024
"""Rows are collected into a chunk until it reaches this size. Each chunk is sent in one call."""
PART_ROWS: Final = 128
"""Number of rows that are processed in one batch."""
MAX_INDENT_BYTES: Final = 4 * 1024 * 1024
"""The largest list from a view that is indented in one step, which takes 40 ms. A longer one is streamed too."""
MAX_TOPICS: Final = 4096

type RowBatches = AsyncGenerator[list[Row]]
type Distance = Callable[[str], float] | None


class ReadHistory:
    """Remembers which topics have been read before. Only a topic that is read repeatedly is worth a large view."""

    def __init__(self, may_be_large: Callable[[Topic], bool]) -> None:
        self._may_be_large = may_be_large
        self._is_very_large: OrderedDict[Topic, bool] = OrderedDict()
        """For each topic that was read, whether it is very large."""

    def may_skip_view(self, read: Read) -> bool:
        """Whether the catalog may have to serve this read, because it is of a large list that has no view yet."""
        if read.lookup.listing is None or read_rules.list_needs_view(
            read.consistency, blocks=read.options.index > 0, has_used_view=read.results.index > 0
        ):
            return False
        return not self.gets_view(read.topics[0]) and self._may_be_large(read.topics[0])

    def gets_view(self, topic: Topic, waiting_reads: int = 0) -> bool:
        """Whether the next read of the topic uses a view. ``waiting_reads`` is the number of lists that wait for the catalog."""
        is_very_large = self._is_very_large.get(topic)
        return read_rules.list_gets_view(was_read=is_very_large is not None, is_very_large=bool(is_very_large), waiting_reads=waiting_reads)

    def set_very_large(self, topic: Topic, *, is_very_large: bool) -> None:
        self.record(topic)
        self._is_very_large[topic] = is_very_large

    def was_read(self, topic: Topic) -> bool:
        return topic in self._is_very_large

    def record(self, topic: Topic) -> None:
        """Records a read without a view, so that the next read of the topic creates one."""
        self._is_very_large.setdefault(topic, False)
        if len(self._is_very_large) > MAX_TOPICS:
            self._is_very_large.popitem(last=False)


def needs_streamed_indent(read: Read) -> bool:
    return read.pretty and len(read.results.body) > MAX_INDENT_BYTES and read.lookup.listing is not None


async def list_response(
    read: Read, listing: Listing, parts: RowBatches, headers: Sequence[Header], distance: Distance
) -> HttpResponse | StreamedResponse:
    """Returns the response with the rows of ``parts``, and closes ``parts``. It is streamed unless it fits into one chunk."""
    json_chunks = _json_chunks(_in_order(parts, distance), listing.brackets, pretty=read.pretty)
    first, second = await anext(json_chunks), await anext(json_chunks, None)
    if second is None:
        return json_response(first, headers=headers)

    async def chunks() -> AsyncGenerator[bytes]:
        async with aclosing(json_chunks):
            yield first + second
            async for chunk in json_chunks:
                yield chunk

    if read.gzip:
        return StreamedResponse((GZIP, JSON, VARY, *headers), compressed_stream(chunks()), is_finite=True)
    return StreamedResponse((JSON, VARY, *headers), chunks(), is_finite=True)


async def catalog_rows(listing: Listing, found: ListedTopic, *, by_node: bool) -> RowBatches:
    """Renders the pages from the catalog. Each page becomes one row. With ``by_node``, each record becomes a row, so that the rows can be
    sorted by distance."""
    async with aclosing(found.pages):
        async for page in found.pages:
            if by_node:
                yield [Row(each, listing.node_of(each), inner) for each in page if (inner := listing.render([each])[1:-1])]
            elif page:
                yield [Row(page[0], "", listing.render(page)[1:-1])]


async def with_completion_callback(parts: RowBatches, on_complete: Callable[[], None]) -> RowBatches:
    """Yields the parts, and calls ``on_complete`` if all of them were consumed."""
    async with aclosing(parts):
        async for rows in parts:
            yield rows
    on_complete()


async def view_rows(read: Read, views: Views) -> RowBatches:
    """Yields, in batches, the rows that the read selects from frozen views, which are copies that do not change."""
    steps = read.lookup.filtered_rows(views, read.match)
    while batch := list(islice(steps, PART_ROWS)):
        yield list(filter(None, batch))


async def _in_order(parts: RowBatches, distance: Distance) -> AsyncGenerator[list[bytes]]:
    """Yields the encoded rows in batches. With ``distance``, they are sorted by it, so nothing is yielded until all have arrived."""
    by_distance: dict[float, list[bytes]] = {}
    async with aclosing(parts):
        time_slice = await start_request()
        async for rows in parts:
            if distance is None:
                yield [row.encoded for row in rows]
            else:
                for row in rows:
                    by_distance.setdefault(distance(row.node), []).append(row.encoded)
            if time_slice.is_over():
                await time_slice.next()
    for same_distance in map(by_distance.pop, sorted(by_distance)):
        for start in range(0, len(same_distance), PART_ROWS):
            yield same_distance[start : start + PART_ROWS]
            if time_slice.is_over():
                await time_slice.next()


async def _json_chunks(rows: AsyncGenerator[list[bytes]], brackets: bytes, *, pretty: bool) -> AsyncGenerator[bytes]:
    """Yields the JSON of all rows, in at least one chunk."""
    opening, closing = brackets[:1], brackets[1:]
    chunk, has_rows = opening, False
    async with aclosing(rows):
        async for batch in rows:
            if inner := b",".join(batch):
                chunk += (b"," if has_rows else b"") + (indent_json(opening + inner + closing)[1:-3] if pretty else inner)
                has_rows = True
            if len(chunk) >= CHUNK_BYTES:
                yield chunk
                chunk = b""
    yield chunk + (b"\n" if pretty and has_rows else b"") + closing + (b"\n" if pretty else b"")
