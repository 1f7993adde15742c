"""Client of ``CatalogStreamService.ListTopic``: lists that a catalog filters, and sends in parts."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Self

from grpc import aio
from msgspec import Struct

from rostra.common.model.consistency import Contact
from rostra.common.model.proto import topic_to_proto
from rostra.common.model.proto_topics import entry_from_proto
from rostra.common.model.topics import Entry, Topic
from rostra.common.role_clients.calls import ServerChoice, ServerClient
from rostra.common.role_clients.catalog import ReadOptions, options_to_proto
from rostra.v1.catalog_stream_pb2 import FILTER_FIELDS_UNSPECIFIED, FilterFields, ListTopicRequest, ListTopicResponse, MetaPair
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub


class Selection(Struct, frozen=True):
    """A topic, and the conditions besides the filter. The fields are those of ``ListTopicRequest``."""

    topic: Topic
    node_meta: tuple[tuple[str, str], ...] = ()
    fields: FilterFields.ValueType = FILTER_FIELDS_UNSPECIFIED
    tags: tuple[str, ...] = ()
    passing_only: bool = False


class ListedTopic(Struct, frozen=True):
    """The first part of a ``ListTopicResponse``, and the call that brings the others."""

    index: int
    contact: Contact
    hides: bool
    is_empty: bool
    _others: AsyncGenerator[ListTopicResponse, None]

    async def next_part(self) -> list[Entry]:
        """Returns an empty list at the end."""
        part = await anext(self._others, None)
        return [] if part is None else list(map(entry_from_proto, part.entries))

    async def aclose(self) -> None:
        await self._others.aclose()


class TopicListClient(ServerClient):
    """``translates_wan``: the records of other datacenters have their WAN addresses."""

    stub = CatalogStreamServiceStub

    def __init__(self, servers: ServerChoice | aio.Channel, datacenter: str = "", *, translates_wan: bool = False) -> None:
        super().__init__(servers, datacenter)
        self._translates_wan = translates_wan

    def of(self, datacenter: str) -> Self:
        return type(self)(self._servers, datacenter, translates_wan=self._translates_wan)

    async def list(self, selection: Selection, options: ReadOptions, *, only_if_large: bool = False) -> ListedTopic | None:
        """Returns None for a small topic with ``only_if_large``. Close the result. Raises ``Unsupported`` for a server of version 0.4."""
        request = ListTopicRequest(
            options=options_to_proto(options),
            topic=topic_to_proto(selection.topic),
            fields=selection.fields,
            node_meta=[MetaPair(key=key, value=value) for key, value in selection.node_meta],
            tags=selection.tags,
            passing_only=selection.passing_only,
            wan_addresses=self._translates_wan and bool(self._datacenter),
            only_if_large=only_if_large,
        )
        first, others = await self._stream("ListTopic", request)
        if first.is_small:
            await anext(others, None)  # a call that is closed before its end counts as failed
            return None
        contact = Contact(known_leader=first.meta.known_leader, last_contact_ms=first.meta.last_contact_ms)
        return ListedTopic(first.meta.index, contact, first.hides, first.is_empty, others)
