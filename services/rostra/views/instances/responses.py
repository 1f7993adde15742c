"""Builds the messages of ``WatchServiceInstances``, and the response of ``ListServiceInstances``, from this process's copy of a service."""

from collections.abc import AsyncGenerator, Sequence
from typing import Protocol

from rostra.common.rpc.handlers import Encoded
from rostra.common.rpc.pages import NamedPage
from rostra.v1 import catalog_pb2
from rostra.v1.common_pb2 import ReadMeta
from rostra.views.instances.selected import InstanceList, Selection, ServiceState, select


class ServiceReader(Protocol):
    """Reads one service for one call."""

    is_partitioned: bool
    """Whether this is a stale watch that may be missing changes, as of the last state."""

    async def next(self) -> ServiceState:
        """Returns the service: first as fresh as requested, then after each change of the service or of the permissions."""
        ...

    async def check_token(self) -> None:
        """Raises ``PermissionDenied`` if the token was deleted or has expired."""
        ...


async def watch_responses(reader: ServiceReader, selection: Selection, *, in_parts: bool) -> AsyncGenerator[Encoded]:
    """Yields the list whenever it or ``is_partitioned`` has changed. Nothing is queued: a slow client skips to the latest state."""
    sent: tuple[bool, bool, Sequence[bytes]] | None = None
    while True:
        found, meta = await _next_list(reader, selection)
        before, sent = sent, (reader.is_partitioned, meta.may_hide, found.contents)
        is_same = before == sent
        del before  # an idle stream keeps only one list
        if is_same:
            continue
        parts = found.parts(in_parts=in_parts)
        for number, part in enumerate(parts, 1):
            await reader.check_token()  # a slow client may take minutes for one list
            yield Encoded(part, catalog_pb2.WatchServiceInstancesResponse(meta=meta, more=number < len(parts)).SerializeToString())


async def list_response(state: ServiceState, selection: Selection, page: NamedPage) -> Encoded:
    """Returns one page, or the whole list."""
    instances = (await select(state, selection)).page(page, page.after)
    return Encoded(instances, catalog_pb2.ListServiceInstancesResponse(meta=state.meta, next=page.next).SerializeToString())


async def _next_list(reader: ServiceReader, selection: Selection) -> tuple[InstanceList, ReadMeta]:
    state = await reader.next()
    return await select(state, selection), state.meta
