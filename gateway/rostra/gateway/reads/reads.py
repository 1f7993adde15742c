"""Executes reads from the views: with the requested consistency, blocking if requested, and with Consul's headers (docs/architecture.md, "A
read").

A ``Read`` is a prepared request, and its ``ResultSet`` caches the rendered body and its index. A ``Reading`` is the current views of its
topics, with ``contact``, the server's last heartbeat, which says how fresh they are. A ``Lookup`` names the topics of a read and renders
them; its ``listing`` reads the same list from the catalog, without views. A blocking query is *due* when the response differs from the one
that its index identifies. A read is *quick* if it can be rendered without yielding to the event loop. A view ``hides`` if ACLs omit some of
its entries.

``Reads.serve`` handles every case and may wait, so it needs a task. The connection code uses these methods for frequent cases:

``cached_response``   returns the encoded response, if that needs no waiting
``encoded_response``  returns the encoded response, and renders it if it is not cached
``render``            returns the response for the current views, not yet encoded
``render_in_slices``  does the same for responses that are slow to render or compress; only this one needs a task
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from operator import attrgetter
from typing import Final

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.distance import distances_from
from rostra.common.model.selections import ListedTopic
from rostra.common.role_clients import catalog
from rostra.common.role_clients.topic_lists import TopicListClient
from rostra.errors import Busy, NoPath, NotReady, RostraError, Unavailable, Unsupported
from rostra.gateway import metrics
from rostra.gateway.http.compression import GZIP, LARGE_BYTES, MIN_BYTES, compress, compressed, should_compress
from rostra.gateway.http.encoding import indent_json
from rostra.gateway.http.request import ReadOptions
from rostra.gateway.http.response import (
    FILTERED,
    Header,
    HttpResponse,
    StreamedResponse,
    encode,
    error_response,
    filtered_if,
    json_response,
)
from rostra.gateway.reads.anonymous import NEEDS_TOKEN, TokenNeed, token_need, token_need_headers
from rostra.gateway.reads.hidden import may_lack_entries
from rostra.gateway.reads.large_lists import (
    ReadHistory,
    catalog_rows,
    list_response,
    needs_streamed_indent,
    view_rows,
    with_completion_callback,
)
from rostra.gateway.reads.lookup import Listing, Lookup, Match, Views
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.resultsets import EncodedResponse, ResultSet, ResultSets
from rostra.gateway.reads.slices import SlicedRenderer, is_quick
from rostra.gateway.reads.view_warmup import ViewWarmup
from rostra.gateway.settings import GatewaySettings
from rostra.views import read_rules
from rostra.views.access.callers import EVERYBODY, TokenPermissions
from rostra.views.barriers import Barrier
from rostra.views.reader import BarrierReader, Reading

JITTER_FRACTION: Final = 1 / 16
"""Maximum random extension of a blocking query, as a fraction of its wait time, so that queries that started together time out at different
times."""

CONSISTENCY_HEADERS: Final[Mapping[Consistency, Header]] = {
    Consistency.DEFAULT: (b"X-Consul-Effective-Consistency", b"leader"),
    Consistency.CONSISTENT: (b"X-Consul-Effective-Consistency", b"consistent"),
    Consistency.STALE: (b"X-Consul-Effective-Consistency", b"stale"),
}
"""The header for the requested consistency."""

type Coordinates = Callable[[], Awaitable[Mapping[str, Coordinate]]]
"""Returns the network coordinates of the nodes, by node name."""

_TOPIC_BYTES: Final = 64
"""Approximate memory for a topic, excluding its name."""

_hides: Final = attrgetter("hides")


def contact_headers(index: int, contact: Contact) -> tuple[Header, ...]:
    """Returns the headers for index and freshness, in the spelling of Consul's server."""
    return (
        (b"X-Consul-Index", b"%d" % index),
        (b"X-Consul-Knownleader", b"true" if contact.known_leader else b"false"),
        (b"X-Consul-Lastcontact", b"%d" % contact.last_contact_ms),
    )


def read_response(read: Read, body: bytes, reading: Reading) -> HttpResponse:
    """Returns the response of a read that succeeded."""
    return json_response(body, headers=_view_headers(read, reading, read.results.index))


def _view_headers(read: Read, reading: Reading, index: int) -> tuple[Header, ...]:
    headers = _headers(read, index, reading.contact, hides=any(map(_hides, reading.views)))
    return (*token_need_headers(read.token_need, reading.views), *headers)


def _headers(read: Read, index: int, contact: Contact, *, hides: bool) -> tuple[Header, ...]:
    headers = [FILTERED] if hides else []
    if read.is_cached:
        headers += [(b"X-Cache", b"HIT"), (b"Age", b"%d" % (contact.last_contact_ms // 1000))]
    return (*headers, CONSISTENCY_HEADERS[read.options.consistency], *contact_headers(index, contact))


class QuerySlots:
    """The limit on blocking queries. Use it as a context manager, or call ``acquire`` and ``release``."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.taken = 0

    def acquire(self) -> None:
        """Raises ``Busy`` if all slots are taken."""
        if self.taken >= self.limit:
            metrics.REFUSED.labels("blocked_queries").inc()
            raise Busy(f"Too many blocking queries (limit: {self.limit})", retry_after_s=1.0)
        self.taken += 1

    def release(self) -> None:
        self.taken -= 1

    def __enter__(self) -> None:
        self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()


class _CacheGeneration:
    """A period in which no view, no information about the leader and no ``Date`` header changed. A response cached in the current
    generation is still valid. Compared by identity."""

    __slots__ = ("changes", "contact", "date")

    def __init__(self, changes: int, contact: Contact, date: bytes) -> None:
        self.changes = changes
        self.contact = contact
        self.date = date


class Reads:
    """Serves the catalog and health reads of one datacenter."""

    def __init__(self, reader: BarrierReader, lists: TopicListClient, coordinates: Coordinates, settings: GatewaySettings) -> None:
        self.reader = reader
        self.query_slots = QuerySlots(settings.limits.blocked_queries)
        self.read_history = ReadHistory(lists.may_be_large)
        """Which topics were read before."""
        self._lists = lists
        self._coordinates = coordinates
        self._settings = settings
        self.results = ResultSets(max_bytes=settings.limits.response_bytes)
        self.slices = SlicedRenderer()
        self._warmup = ViewWarmup(reader, self.slices, is_remote=lists.is_remote)
        """Builds the view of a very large list in the background, once the list has been read often enough."""
        self._catalog_reads = 0
        """The number of first reads of large lists that are waiting for the catalog."""
        self._generation = _CacheGeneration(-1, Contact(), b"")

    def prepare(
        self,
        lookup: Lookup,
        options: ReadOptions,
        *,
        filter_text: str = "",
        match: Match | None = None,
        pretty: bool = False,
        cacheable: bool = False,
        near: str = "",
        gzip: bool = False,
        permissions: TokenPermissions = EVERYBODY,
        restricted: tuple[bool, ...] = (),
    ) -> Read:
        """Prepares a read. ``filter_text`` is a filter expression, and ``match`` its compiled form, or None if the lookup applies it.
        ``permissions`` decide what the response shows. ``cacheable`` is whether the endpoint supports ``?cached``. ``restricted`` says for
        each topic whether the token's rules could hide entries."""
        topics = permissions.scope_topics(lookup.topics)
        render = (lookup.render_all or lookup.render) if match is None else partial(lookup.render, match=match)
        key_bytes = len(repr((lookup.key, filter_text))) + sum([len(topic.name) + _TOPIC_BYTES for topic in topics])
        results = self.results.get((topics, lookup.key, filter_text), render, lookup.wake_index, lookup.earlier_index, key_bytes)
        # when the response must report that an anonymous client would see more with a token
        need = token_need(permissions, topics, has_filter=bool(filter_text))
        return Read(lookup, results, options, topics=topics, filter_text=filter_text, match=match, pretty=pretty, cacheable=cacheable,
                    near=near, gzip=gzip, token_need=need, restricted=restricted)  # fmt: skip

    async def serve(self, read: Read, *, may_block: bool = True) -> HttpResponse | StreamedResponse:
        """Returns the response. A blocking query waits until the response changes, unless ``may_block`` is false. An error becomes a
        response with the usual headers."""
        # a stale read becomes a default read if the server's state is older than ``max_stale``
        read = read.with_staleness_limit(self.reader.contact)
        try:
            if read.is_cached:
                self.reader.subscribe(read.topics)
            if response := await self.serve_first_read(read):
                return response
            reading = await self.reader.read(read.topics, read.consistency)
            if (fresher := read.with_staleness_limit(reading.contact)) is not read:  # a cached result may be older than the last heartbeat
                return await self.serve(fresher, may_block=may_block)
            results = read.results
            await self.slices.refreshed(read, reading.views)
            if may_block and read.options.index and not results.is_due(read.options.index):
                reading = await self._block(read)
            return await self._finish(read, reading)
        except RostraError as error:
            is_large = read_rules.may_be_size_error(error, read.consistency, self.reader.contact)
            return (is_large and await self.serve_without_views(read, may_block=may_block)) or self.failed_response(error)

    async def serve_first_read(self, read: Read, view_read: Read | None = None) -> HttpResponse | StreamedResponse | None:
        """Serves the first read of a large list from the catalog, without a view, and also later reads while a very large list has no view
        yet. Returns None if the views must serve the read. ``view_read`` names the views to build, if they are not those of ``read``."""
        view_read = view_read or read
        if not self.read_history.may_skip_view(read) or self._warmup.is_ready(view_read):
            return None
        if self.read_history.gets_view(read.topics[0], self._catalog_reads):
            return None  # a burst is served sooner by one view
        assert read.lookup.listing is not None
        listing = read.lookup.listing()
        self.read_history.record(read.topics[0])
        is_requested = read_rules.list_is_requested(listing.selection, self.reader.contact, is_remote=self._lists.is_remote)
        found = await self._select_if_large(read, listing) if is_requested else None
        is_very_large = found is not None and self._lists.is_very_large(listing.selection)
        self.read_history.set_very_large(read.topics[0], is_very_large=is_very_large)
        if found is None:
            return None
        if read.results.index or read.results.in_progress:  # the views have served this read meanwhile, possibly with a lower index
            await found.pages.aclose()
            return None
        # Counts the read towards building the view. That build needs this request's token, which is in the context.
        count = partial(copy_context().run, self._warmup.count, view_read, (read.lookup.key, read.filter_text))
        return await self._catalog_list_response(read, listing, found, count if is_very_large else None)

    async def _select_if_large(self, read: Read, listing: Listing) -> ListedTopic | None:
        self._catalog_reads += 1
        try:
            return await self._lists.list(
                listing.selection, catalog.ReadOptions(read.consistency, filter=read.filter_text), only_if_large=True
            )
        except Unsupported, Busy, NoPath:
            return None
        finally:
            self._catalog_reads -= 1

    async def serve_without_views(self, read: Read, *, may_block: bool = True) -> HttpResponse | StreamedResponse | None:
        """Has the catalog select the list. Returns None if the read is not a list, or if a link cannot apply its filter."""
        try:
            return await self._list_from_catalog(read.with_staleness_limit(self.reader.contact), may_block=may_block)
        except Unsupported:
            return None
        except RostraError as error:
            return self.failed_response(error)

    async def _list_from_catalog(self, read: Read, *, may_block: bool) -> HttpResponse | StreamedResponse | None:
        if read.lookup.listing is None:
            return None
        listing, found = read.lookup.listing(), None
        if may_block and read.options.index:
            blocking = catalog.ReadOptions(read.consistency, read.options.index, max(self.wait_s(read), 0.001), read.filter_text)
            with self.query_slots, suppress(Unavailable):  # if the server is lost, the next one responds without blocking
                found = await self.reader.outages.enforce(read.consistency, self._lists.list(listing.selection, blocking))
        options = catalog.ReadOptions(read.consistency, filter=read.filter_text)
        found = found or await self._lists.list(listing.selection, options)
        return None if found is None else await self._catalog_list_response(read, listing, found)

    async def _catalog_list_response(
        self, read: Read, listing: Listing, found: ListedTopic, on_complete: Callable[[], None] | None = None
    ) -> HttpResponse | StreamedResponse:
        headers = _headers(read, found.index, found.contact, hides=found.hides)
        if read.token_need and (found.hides or (read.token_need is TokenNeed.IF_EMPTY_OR_HIDDEN and found.is_empty)):
            headers = (NEEDS_TOKEN, *headers)
        distance = await self._distance(read.near) if read.near else None
        parts = catalog_rows(listing, found, by_node=distance is not None)
        return await list_response(
            read, listing, parts if on_complete is None else with_completion_callback(parts, on_complete), headers, distance
        )

    def failed_response(self, error: RostraError) -> HttpResponse:
        """Returns the response to a failed read. Its index 1 makes the client start over."""
        refusal = error_response(error)
        return HttpResponse(refusal.status, (*refusal.headers, *contact_headers(1, Contact())), refusal.body)

    def render(self, read: Read, reading: Reading) -> HttpResponse:
        """Renders the response for the current views. If the client accepts gzip, the body is compressed, provided that it is small or its
        compressed form is cached. That is guaranteed after ``can_render_now``."""
        return self._render(read, self._results_of(read, reading), reading)

    def _render(self, read: Read, results: ResultSet, reading: Reading) -> HttpResponse:
        to_response = read.lookup.to_response
        if to_response is None:
            response = read_response(read, results.formatted_body(read.pretty), reading)
        else:
            hidden = filtered_if(may_lack_entries(read.restricted, reading.views))
            headers = (*token_need_headers(read.token_need, reading.views), *hidden, *contact_headers(results.index, reading.contact))
            response = to_response(results.body, read.pretty, headers)
        if not read.gzip or len(response.body) < MIN_BYTES:
            return response
        compressed_body = results.compressed_bodies.get(read.pretty)
        if compressed_body is None and len(response.body) < LARGE_BYTES:
            compressed_body = compress(response.body)
            results.cache_compressed(read.pretty, compressed_body)
        return response if compressed_body is None else HttpResponse(response.status, (GZIP, *response.headers), compressed_body)

    def can_render_now(self, read: Read, reading: Reading) -> bool:
        """Whether ``render`` returns the complete response without blocking the loop for long."""
        results = read.results
        if not results.is_current(reading.views):
            if not is_quick(read, reading.views):
                return False
            results.refresh(reading.views)
        if read.pretty and needs_streamed_indent(read):
            return False
        return not read.gzip or len(results.body) < LARGE_BYTES // 2 or read.pretty in results.compressed_bodies

    async def render_in_slices(self, read: Read, reading: Reading) -> HttpResponse | StreamedResponse:
        """Returns the complete response. Renders it again in time slices if its body was evicted, and compresses a large one in a
        thread."""
        while read.results.is_body_dropped:
            await self.slices.refreshed(read, reading.views)
        results = self._results_of(read, reading)
        if needs_streamed_indent(read):
            return await self._stream_from_views(read, reading, None)
        body, response = results.body, self.render(read, reading)
        if not read.gzip or not should_compress(response.headers, response.body):
            return response
        response = await compressed(response)
        if results.body is body:
            results.cache_compressed(read.pretty, response.body)
        return response

    def cached_response(self, read: Read, barrier: Barrier | None, date: bytes, extra: tuple[Header, ...]) -> bytes:
        """Returns ``encoded_response`` if that needs neither waiting nor a thread, else empty bytes. ``barrier`` is None for a stale read,
        and ``extra`` has further headers. If nothing has changed, a repeated stale read costs only a dictionary lookup."""
        generation = self._current_generation(date) if barrier is None else None
        if generation is not None:
            cached = read.results.encoded_responses.get(read.variant)
            if cached is not None and cached.generation is generation:
                return cached.encoded
        try:
            reading = self.reader.peek(read.topics, barrier)
        except RostraError:
            return b""  # the read in a task hits the same error, and reports it
        is_first = not read.results.index
        if reading is None or not self.can_render_now(read, reading):
            return b""
        # Do not cache the first response of a one-shot view (records fetched once, without a subscription): it would be valid for at most a
        # second, and few names repeat so soon.
        if is_first and not reading.views[0].is_full_view:
            return self._encode(read, reading, date, extra)
        encoded = self.encoded_response(read, reading, date, extra)
        read.results.encoded_responses[read.variant].generation = generation
        return encoded

    def _current_generation(self, date: bytes) -> _CacheGeneration:
        """Returns the same object as long as no input of any response changes. The date changes every second, so cached responses read
        their views that often, which keeps the hub active."""
        changes, contact, generation = self.reader.changes, self.reader.contact, self._generation
        if generation.changes != changes or generation.contact is not contact or generation.date is not date:
            generation = self._generation = _CacheGeneration(changes, contact, date)
        return generation

    def encoded_response(self, read: Read, reading: Reading, date: bytes, extra: tuple[Header, ...]) -> bytes:
        """Returns the whole response as bytes, for a connection that stays open. Equal reads get the same object while nothing changes."""
        results, contact = self._results_of(read, reading), reading.contact
        cached = results.encoded_responses.get(read.variant)
        hides = any(map(_hides, reading.views))
        if cached is not None and cached.matches(date, contact, hides=hides):
            return cached.encoded
        encoded = self._encode(read, reading, date, extra)
        results.cache_response(read.variant, EncodedResponse(encoded, date, contact, hides=hides))
        return encoded

    def _encode(self, read: Read, reading: Reading, date: bytes, extra: tuple[Header, ...]) -> bytes:
        response = self._render(read, read.results, reading)
        return encode(HttpResponse(response.status, (*response.headers, *extra), response.body), date)

    def _results_of(self, read: Read, reading: Reading) -> ResultSet:
        """Returns the result set for the current views. If rendering would be slow, returns it unchanged; the caller must have awaited
        ``slices.refreshed`` first."""
        results, views = read.results, reading.views
        return results if results.is_current(views) or not is_quick(read, views) else results.refresh(views)

    def wait_s(self, read: Read) -> float:
        """Returns how long this read may block, with jitter."""
        return read.options.wait_s * (1 + random.random() * JITTER_FRACTION)

    async def _block(self, read: Read) -> Reading:
        """Waits until the response differs from the client's. After a timeout, reads once more with the requested consistency."""
        index, results = read.options.index, read.results

        def may_be_due(reading: Reading) -> bool:
            return not is_quick(read, reading.views) or results.refresh(reading.views).is_due(index)

        until = asyncio.get_running_loop().time() + self.wait_s(read)
        with self.query_slots, suppress(NotReady):  # the hub may have released the node list, which resolves a node ID
            while (left_s := until - asyncio.get_running_loop().time()) > 0:
                reading = await self.reader.wait(read.topics, read.consistency, may_be_due, timeout_s=left_s)
                await self.slices.refreshed(read, reading.views)
                if results.is_due(index):
                    return reading
        reading = await self.reader.read(read.topics, read.with_staleness_limit(self.reader.contact).consistency)
        await self.slices.refreshed(read, reading.views)
        return reading

    async def _finish(self, read: Read, reading: Reading) -> HttpResponse | StreamedResponse:
        if not read.near:
            return await self.render_in_slices(read, reading)
        distance = await self._distance(read.near)
        await self.slices.refreshed(read, reading.views)
        if needs_streamed_indent(read):
            return await self._stream_from_views(read, reading, distance)
        views, headers = await self._freeze(read, reading)
        body = read.lookup.assemble(views, await self.slices.rows(read, views), distance)
        response = json_response(indent_json(body) if read.pretty else body, headers=headers)
        return await compressed(response) if read.gzip else response

    async def _stream_from_views(
        self, read: Read, reading: Reading, distance: Callable[[str], float] | None
    ) -> HttpResponse | StreamedResponse:
        assert read.lookup.listing is not None
        views, headers = await self._freeze(read, reading)
        return await list_response(read, read.lookup.listing(), view_rows(read, views), headers, distance)

    async def _freeze(self, read: Read, reading: Reading) -> tuple[Views, tuple[Header, ...]]:
        """Returns copies of the views that do not change, and the headers of the same state."""
        frozen = Reading(tuple(view.frozen() for view in reading.views), reading.contact, reading.consistency)
        return frozen.views, _view_headers(read, frozen, await self.slices.index_of(read, frozen.views))

    async def _distance(self, near: str) -> Callable[[str], float] | None:
        """Returns the distance of each node from ``near``; ``_agent`` means this node. Returns None if the coordinate of ``near`` is not
        known: lists then keep their order, as in Consul."""
        origin = self._settings.node_name if near == "_agent" else near
        try:
            return distances_from(origin, await self._coordinates())
        except RostraError:
            return None
