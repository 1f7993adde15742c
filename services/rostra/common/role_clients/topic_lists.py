"""Client for paged lists of a topic (nodes, services, instances or checks) that the catalog filters, so that the caller needs no view.

It uses a direct call if the catalog is in this process, and ``CatalogStreamService.ListTopic`` otherwise.
"""

from functools import partial
from typing import Final, Self

from grpc import aio
from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.catalog import Check, HealthStatus, Node, ServiceInstance, ServiceSummary
from rostra.common.model.consistency import Contact
from rostra.common.model.packed_instances import LAYOUT, unpack_page
from rostra.common.model.proto import topic_to_proto
from rostra.common.model.proto_topics import entry_from_proto
from rostra.common.model.selections import SMALL_TOPIC_ENTRIES, InProcessLists, ListedTopic, Page, Selection
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.calls import RetryPolicy, ServerChoice, ServerClient, converted
from rostra.common.role_clients.catalog import ReadOptions, options_to_proto
from rostra.v1.catalog_stream_pb2 import FilterFields, ListTopicRequest, ListTopicResponse, MetaPair
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub

_RECORDS: Final[dict[TopicKind, type[Struct]]] = {
    TopicKind.NODES: Node,
    TopicKind.SERVICES: ServiceSummary,
    TopicKind.SERVICE: ServiceInstance,
    TopicKind.CHECKS: Check,
}


class TopicListClient(ServerClient):
    """Lists topics in pages. With ``translates_wan``, the records of other datacenters have their WAN addresses. ``in_process`` gives
    direct access to the catalog behind ``servers``, if it is in this process."""

    stub = CatalogStreamServiceStub

    def __init__(
        self,
        servers: ServerChoice | aio.Channel,
        datacenter: str = "",
        *,
        translates_wan: bool = False,
        in_process: InProcessLists | None = None,
    ) -> None:
        super().__init__(servers, datacenter)
        self._translates_wan = translates_wan
        self._in_process = in_process

    def of(self, datacenter: str) -> Self:
        return type(self)(self._servers, datacenter, translates_wan=self._translates_wan) if datacenter else self

    @property
    def is_remote(self) -> bool:
        """Whether the catalog is in another process."""
        return self._in_process is None

    def may_be_large(self, topic: Topic) -> bool:
        """Whether to request pages before trying a view. For a catalog in another process, a single service counts as small, because most
        are."""
        if self._in_process is not None:
            return self._in_process.is_large(topic)
        return topic.kind is not TopicKind.SERVICE

    def is_very_large(self, selection: Selection) -> bool:
        """Whether a selection (a topic with filter conditions) that was listed with ``only_if_large`` has more than ``SMALL_TOPIC_ENTRIES``
        records. Always True for a catalog in another process, which returns only such selections."""
        return self._in_process is None or self._in_process.count_records(selection) > SMALL_TOPIC_ENTRIES

    async def list(self, selection: Selection, options: ReadOptions, *, only_if_large: bool = False) -> ListedTopic | None:
        """Returns the pages of the selected records that pass the filter of ``options``. With ``only_if_large``, a catalog in another
        process returns None for a small topic. Raises ``Unsupported`` if a link cannot apply the filter."""
        if (in_process := self._in_process) is not None:
            list_topic = partial(in_process.list, replace(selection, filter=options.filter), options.consistency)
            return await self._servers.call_with_retries(
                lambda _, hold_s: list_topic(hold_s, wait_index=options.wait_index, wait_s=options.wait_s), RetryPolicy.FREELY
            )
        conditions = selection.conditions
        request = ListTopicRequest(
            options=options_to_proto(options),
            topic=topic_to_proto(selection.topic),
            fields=FilterFields.ValueType(selection.fields),
            node_meta=[MetaPair(key=key, value=value) for key, value in conditions.node_meta],
            tags=conditions.tags,
            passing_only=conditions.worst is HealthStatus.PASSING,
            wan_addresses=self._translates_wan and bool(self._datacenter),
            only_if_large=only_if_large,
            packed_layout=LAYOUT,
        )
        first, others = await self._stream("ListTopic", request)
        if first.is_small:
            await anext(others, None)  # a call that is closed before its end counts as failed
            return None
        contact = Contact(known_leader=first.meta.known_leader, last_contact_ms=first.meta.last_contact_ms)
        pages = converted(partial(_page, _RECORDS[selection.topic.kind]), others, first)
        await anext(pages)  # the first part has no records; closing ``pages`` now cancels the call
        return ListedTopic(first.meta.index, contact, first.hides, first.is_empty, pages)


def _page(record: type[Struct], part: ListTopicResponse) -> Page:
    if packed := part.packed_records:
        return unpack_page(record, packed)
    return [entry_from_proto(each).value for each in part.entries]
