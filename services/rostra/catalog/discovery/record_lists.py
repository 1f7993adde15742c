"""Builds the encoded responses of ListNodes, ListServiceInstances and ListChecks.

A response is a concatenation of fragments, each of which is one encoded record. A list that is read repeatedly takes them from a
``Listing``, a cache in the publisher of its topic. Any other list encodes the records from the store. A ``Sieve`` selects the records by
the caller's permissions and the request's conditions; ``wanted`` is its compiled filter expression. A listing holds its records in
*blocks*, and a list's *form* says how its records are encoded and ordered. ``near`` is Consul's parameter that sorts a list by network
distance from a node.
"""

import hashlib
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import islice
from operator import attrgetter
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.discovery import forms
from rostra.catalog.discovery.reads import Entries
from rostra.catalog.discovery.repeated_lists import RepeatedLists
from rostra.catalog.selection.sieve import Sieve
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.topic_types import ANY
from rostra.catalog.store.visibility import record_set, visible_set
from rostra.catalog.topics.listing import Block, ListForm, Listing, Select, Selected
from rostra.catalog.topics.publications import Publications
from rostra.common.access.caller import Caller, ReportingCaller
from rostra.common.access.levels import Resource
from rostra.common.filters import Predicate
from rostra.common.loop.time_slices import TimeSlice, in_slices, sorted_in_slices, start_request
from rostra.common.model.conditions import Conditions
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.distance import distances_from
from rostra.common.model.proto import node_to_proto, status_from_proto
from rostra.common.model.topics import NODES, Topic, TopicKind
from rostra.common.rpc.fragments import fragment_of
from rostra.common.rpc.pages import CHUNK, USE_PAGES_ADVICE, NamedPage
from rostra.errors import BadRequest, RostraError
from rostra.v1 import catalog_pb2
from rostra.v1.common_pb2 import ReadMeta

TOO_LARGE_ADVICE: Final = 'select fewer entries with a filter, or set "paged" instead of "near"'

type ListRequest = catalog_pb2.ListNodesRequest | catalog_pb2.ListServiceInstancesRequest | catalog_pb2.ListChecksRequest
type ListResponse = catalog_pb2.ListNodesResponse | catalog_pb2.ListServiceInstancesResponse | catalog_pb2.ListChecksResponse


class _ListRead(Struct, frozen=True, kw_only=True):
    """One request for a list."""

    topic: Topic
    form: ListForm
    page: NamedPage
    stored: Callable[[Entries], Iterable[tuple[object, Any]]]
    """Reads the records from the store."""
    select: Select
    selection: bytes | None
    """The cache key of ``select``, or None if its results must not be cached."""
    node_name: Callable[[Any], str]


def check_near(request: ListRequest) -> None:
    """Raises ``BadRequest`` if the request wants pages sorted by distance. Coordinates change between pages, so entries would be skipped or
    repeated."""
    if request.near and request.paged:
        raise BadRequest('pages are sorted by name, so "paged" cannot be set with "near"', field="paged")


class RecordLists:
    """Builds the lists. ``store`` returns the current store, and ``member_coordinates`` the coordinates from gossip.

    Each method captures its records before its first await, so that an unpaginated list matches the index in ``meta``.
    """

    def __init__(
        self, store: Callable[[], Store], publications: Publications, member_coordinates: Callable[[], Awaitable[Mapping[str, Coordinate]]]
    ) -> None:
        self._store = store
        self._publications = publications
        self._member_coordinates = member_coordinates
        self._repeated = RepeatedLists(store, publications)

    async def nodes(self, request: catalog_pb2.ListNodesRequest, meta: ReadMeta, caller: Caller, wanted: Predicate | None) -> bytes:
        sieve, selection = _sieve(request, caller, Conditions.of(node_meta=request.node_meta.items()), wanted)
        read = _ListRead(
            topic=NODES,
            form=forms.NODES,
            page=_page(request, "nodes", parts=1),
            stored=lambda entries: entries.of_table(lambda store: store.nodes),
            select=sieve.nodes,
            selection=selection,
            node_name=attrgetter("name"),
        )
        return await self._respond(read, request.near, caller, catalog_pb2.ListNodesResponse(meta=meta))

    async def instances(
        self, request: catalog_pb2.ListServiceInstancesRequest, meta: ReadMeta, caller: Caller, wanted: Predicate | None
    ) -> bytes:
        service = fold(request.service)
        conditions = Conditions.of(request.tags, request.node_meta.items(), passing_only=request.passing_only)
        sieve, selection = _sieve(request, caller, conditions, wanted)
        read = _ListRead(
            topic=Topic(TopicKind.SERVICE, service),
            form=forms.WITHOUT_OUTPUTS[forms.INSTANCES] if request.without_check_outputs else forms.INSTANCES,
            page=_page(request, f"instances/{service}", parts=2),
            stored=lambda entries: entries.instances(service),
            select=sieve.instances,
            selection=selection,
            node_name=attrgetter("node.name"),
        )
        return await self._respond(read, request.near, caller, catalog_pb2.ListServiceInstancesResponse(meta=meta))

    async def checks(self, request: catalog_pb2.ListChecksRequest, meta: ReadMeta, caller: Caller, wanted: Predicate | None) -> bytes:
        stored: Callable[[Entries], Iterable[tuple[object, Any]]]
        match request.WhichOneof("scope"):
            case "node":
                topic, form = Topic(TopicKind.NODE, fold(request.node)), forms.CHECKS
                page = _page(request, f"checks/node/{topic.name}", parts=2)
                page.after = (topic.name, page.after[1])
                stored = partial(Entries.checks_on, node=topic.name, after=page.after[1])
            case "service":
                topic, form = Topic(TopicKind.SERVICE, fold(request.service)), forms.SERVICE_CHECKS
                page = _page(request, f"checks/service/{topic.name}", parts=3)
                stored = partial(Entries.checks_of_service, service=topic.name)
            case _:
                status = status_from_proto(request.state) if request.state else None
                topic, form = Topic(TopicKind.CHECKS, ANY if status is None else status.value), forms.CHECKS
                page = _page(request, f"checks/state/{request.state}", parts=2)
                stored = partial(Entries.checks_in, status=status)
        sieve, selection = _sieve(request, caller, Conditions.of(node_meta=request.node_meta.items()), wanted)
        store = self._store()
        node_of = store.nodes.finder(is_frozen=True) if request.node_meta and page.is_whole else store.nodes.get
        read = _ListRead(
            topic=topic,
            form=forms.WITHOUT_OUTPUTS[form] if request.without_check_outputs else form,
            page=page,
            stored=stored,
            select=partial(sieve.checks, node_of=node_of, store=store),
            selection=None if request.node_meta else selection,  # the metadata of a node can change while its checks do not
            node_name=attrgetter("node"),
        )
        return await self._respond(read, request.near, caller, catalog_pb2.ListChecksResponse(meta=meta))

    async def _respond(self, read: _ListRead, near: str, caller: Caller, response: ListResponse) -> bytes:
        """Returns the encoded response. ``response`` holds its fields other than the list."""
        page, listing = read.page, self._repeated.find(read.topic, read.form)
        parts = self._from_store(read) if listing is None else self._from_listing(read, listing)
        fragments: list[bytes] = []
        nodes: list[str] = []
        try:
            time_slice = await start_request()
            for part in parts:
                fragments += page.take(part.fragments, part.size, part.records, read.form.key)
                if page.next:
                    break
                if near:
                    nodes += map(read.node_name, part.records)
                if time_slice.is_over():
                    await time_slice.next()
        finally:
            if listing is not None:
                self._publications.update_size(read.topic)
        if listing is None and not page.next:
            self._repeated.note_read(read.topic, read.form)
        if near and (distance := await self._distances(near, caller, time_slice)) is not None:
            in_order = await sorted_in_slices(zip(nodes, fragments, strict=True), lambda each: distance(each[0]), time_slice)
            fragments = [fragment async for _, fragment in in_slices(in_order, time_slice)]
            response.sorted = not caller.hides(Resource.NODE, near)  # it would reveal that a hidden node exists
        response.next = page.next
        fragments.append(response.SerializeToString())
        return b"".join(fragments)

    def _from_store(self, read: _ListRead) -> Iterator[Selected]:
        entries = iter(read.stored(Entries(self._store, read.page)))
        chunks = iter(lambda: list(islice(entries, CHUNK)), [])
        return (read.form.encode(read.select([record for _, record in chunk if record is not None])) for chunk in chunks)

    def _from_listing(self, read: _ListRead, listing: Listing) -> Iterator[Selected]:
        parts = _selected(read, listing, listing.capture(read.page.after))
        if read.form is forms.NODES and (coordinates := self._store().coordinates):
            return map(partial(_with_coordinates, coordinates.copy() if read.page.is_whole else coordinates), parts)
        return parts

    async def _distances(self, origin: str, caller: Caller, time_slice: TimeSlice) -> Callable[[str], float] | None:
        """Returns the distance of each node from ``origin``, as the HTTP API computes it. None if ``origin`` has no known coordinate."""
        try:
            from_gossip = await self._member_coordinates()
        except RostraError:
            return None
        stored = in_slices(self._store().coordinates.copy().items(), time_slice)
        visible = {name: coordinate async for name, coordinate in stored if not caller.hides(Resource.NODE, name)}
        return distances_from(origin, {**visible, **from_gossip})


def _page(request: ListRequest, name: str, *, parts: int) -> NamedPage:
    return NamedPage(request, name, parts=parts, advice=TOO_LARGE_ADVICE if request.near else USE_PAGES_ADVICE)


def _sieve(request: ListRequest, caller: Caller, conditions: Conditions, wanted: Predicate | None) -> tuple[Sieve, bytes | None]:
    """Returns the request's ``Sieve``, and a digest of it to use as a cache key.

    In report-only mode the digest is None, because the missing permissions of each token must be logged.
    """
    if isinstance(caller, ReportingCaller):
        return Sieve(caller, conditions, wanted), None
    # Identifies what the caller may read; empty if that is everything.
    visible = visible_set(caller, (Resource.NODE,)) if isinstance(request, catalog_pb2.ListNodesRequest) else record_set(caller)
    digest = hashlib.sha256(msgspec.msgpack.encode((visible, conditions, request.options.filter))).digest()
    return Sieve(caller if visible else None, conditions, wanted), digest


def _selected(read: _ListRead, listing: Listing, blocks: list[Block]) -> Iterator[Selected]:
    rest = iter(blocks)
    if not read.page.is_whole:  # the previous page may have ended within the first block
        first = listing.select(next(rest), read.select, read.selection)
        start = bisect_right(first.records, read.page.after, key=read.form.key)
        yield Selected.of(first.records[start:], first.fragments[start:])
    for block in rest:
        yield listing.select(block, read.select, read.selection)


def _with_coordinates(coordinates: Mapping[str, Coordinate], part: Selected) -> Selected:
    """Re-encodes the nodes that have a coordinate, because topics omit coordinates."""
    if coordinates.keys().isdisjoint(map(attrgetter("name"), part.records)):
        return part
    fragments = [
        fragment_of(node_to_proto(replace(node, coordinate=coordinates[node.name]))) if node.name in coordinates else fragment
        for node, fragment in zip(part.records, part.fragments, strict=True)
    ]
    return Selected.of(part.records, fragments)
