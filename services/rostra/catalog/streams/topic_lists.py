"""Implements ``ListTopic``, which streams a filtered list of nodes, services, instances or checks to an agent.

``LargeReads`` selects the records in pages, and this module converts the pages to messages (docs/design/gateway.md#large-lists).
"""

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import aclosing
from typing import Any

from rostra.catalog.federation.datacenters import stream_in_any_datacenter
from rostra.catalog.selection.large import LargeReads
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.store import fold
from rostra.catalog.store.topic_types import check_entry, instance_entry
from rostra.catalog.streams.messages import topic_of
from rostra.catalog.topics.publisher import MAX_PART_BYTES, MAX_PART_ENTRIES
from rostra.common.model.catalog import Check, Node, ServiceInstance, ServiceSummary
from rostra.common.model.conditions import Conditions
from rostra.common.model.packed_instances import LAYOUT, pack_page
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.proto_topics import entry_to_proto
from rostra.common.model.selections import LISTS, SMALL_TOPIC_ENTRIES, FilterFields, Page, Selection
from rostra.common.model.topics import Entry, Topic, TopicKind, node_key
from rostra.errors import BadRequest
from rostra.v1.catalog_stream_pb2 import ListTopicRequest, ListTopicResponse
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub


class TopicLists(Servicer):
    """Serves the ``ListTopic`` method of CatalogStreamService."""

    def __init__(self, parts: CatalogParts) -> None:
        super().__init__(parts)
        self.large_reads = LargeReads(parts)

    def small_lists(self) -> int:
        """Returns ``Contact.small_lists``, which saves clients the call that would only return ``is_small``."""
        counts = map(self.large_reads.count_records, LISTS)
        return sum(1 << position for position, count in enumerate(counts) if count <= SMALL_TOPIC_ENTRIES)

    @stream_in_any_datacenter(CatalogStreamServiceStub)
    async def ListTopic(self, request: ListTopicRequest, context: Any) -> AsyncIterator[ListTopicResponse]:  # noqa: N802
        selection, options = _selection(request), request.options
        consistency = consistency_from_proto(options.consistency)
        if request.only_if_large and self.large_reads.count_records(selection) <= SMALL_TOPIC_ENTRIES:
            await self._access.caller()  # refuses an unknown token
            yield ListTopicResponse(is_small=True)
            return
        found = await self.large_reads.list(
            selection, consistency, timeout_s(request.header), wait_index=options.wait_index, wait_s=options.wait_ms / 1000
        )
        async with aclosing(found.pages):
            meta = self._reads.meta(found.index, consistency, found.contact)
            yield ListTopicResponse(meta=meta, hides=found.hides, is_empty=found.is_empty)
            # A list that is filtered by the fields of instances gives its service summaries the index 0.
            latest = found.index if selection.fields is FilterFields.OWN else 0
            async for page in found.pages:
                for part in (
                    _packed_messages(page)
                    if request.packed_layout == LAYOUT
                    else _entry_messages(self._entry(each, latest) for each in page)
                ):
                    yield part

    def _entry(self, record: Node | ServiceSummary | ServiceInstance | Check, latest: int) -> Entry:
        """Returns the record as a topic entry, as a subscription would send it. ``latest`` caps the index of a service summary."""
        match record:
            case Node():
                return Entry(node_key(record.name), record.modify_index, record)
            case ServiceSummary():
                return Entry(record.name, min(self._state.topics.of(Topic(TopicKind.SERVICE, fold(record.name))), latest), record)
            case ServiceInstance():
                return instance_entry(record)
            case Check():
                return check_entry(record)


def _selection(request: ListTopicRequest) -> Selection:
    topic = topic_of(request.topic)
    try:
        fields = FilterFields(request.fields)
    except ValueError:
        raise BadRequest("topic.kind cannot be listed with these fields", field="topic.kind") from None
    conditions = Conditions.of(request.tags, [(pair.key, pair.value) for pair in request.node_meta], passing_only=request.passing_only)
    with_checks = request.packed_layout != LAYOUT or fields is not FilterFields.CATALOG_SERVICE
    return Selection(topic, conditions, fields, request.options.filter, request.wan_addresses, with_checks)


def _packed_messages(page: Page) -> Iterator[ListTopicResponse]:
    """Yields a page in rostra's compact encoding. The size of a page is only an estimate, so a page that is too large is split."""
    packed = pack_page(page)
    if len(packed) > MAX_PART_BYTES and len(page) > 1:
        yield from _packed_messages(page[: len(page) // 2])
        yield from _packed_messages(page[len(page) // 2 :])
    else:
        yield ListTopicResponse(packed_records=packed)


def _entry_messages(entries: Iterable[Entry]) -> Iterator[ListTopicResponse]:
    part, size = [], 0
    for message in map(entry_to_proto, entries):
        part.append(message)
        size += message.ByteSize()
        if size >= MAX_PART_BYTES or len(part) >= MAX_PART_ENTRIES:
            yield ListTopicResponse(entries=part)
            part, size = [], 0
    if part:
        yield ListTopicResponse(entries=part)
