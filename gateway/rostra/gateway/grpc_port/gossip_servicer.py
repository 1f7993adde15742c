"""GossipService on the public gRPC port, with access control.

The gossip role, in this process or another one, serves the calls. This module omits what the request's token may not read. A stream of
changes needs read permission on all names: with only some of them, the client's list would be wrong after its permissions change.

The internal listener for roles offers the service without this filter, because the node's own roles use it there.
"""

from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any

from grpc import aio

from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide
from rostra.common.access.levels import Level, Resource
from rostra.common.role_clients.calls import messages_of
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.status import error_from_rpc
from rostra.v1 import gossip_pb2, gossip_pb2_grpc
from rostra.views.access.callers import Callers, current_caller


class PublicGossip(gossip_pb2_grpc.GossipServiceServicer):
    """Filters the gossip role's responses. ``channel`` connects to the gossip role, and ``node`` is the name of this node."""

    def __init__(self, channel: aio.Channel, callers: Callers, node: str) -> None:
        self._role = gossip_pb2_grpc.GossipServiceStub(channel)
        self._callers = callers
        self._node = node

    async def GetStatus(self, request: gossip_pb2.GetStatusRequest, context: Any) -> gossip_pb2.GetStatusResponse:
        await self._require(Resource.AGENT, self._node)
        return await _call(self._role.GetStatus, request, context)

    async def ListMembers(self, request: gossip_pb2.ListMembersRequest, context: Any) -> gossip_pb2.ListMembersResponse:
        caller = await current_caller(self._callers)
        hides = _may_hide(caller, request.name)
        while True:
            page = await _call(self._role.ListMembers, request, context)
            visible = [member for member in page.members if _sees(caller, member.name)]
            if visible or not page.more:
                after = visible[-1].name if page.more else ""  # the gossip role's cursor may be a hidden name
                return gossip_pb2.ListMembersResponse(members=visible, settled=page.settled, more=page.more, next=after, may_hide=hides)
            request = gossip_pb2.ListMembersRequest(pool=request.pool, status=request.status, paged=True, after=page.members[-1].name)

    async def ListCoordinates(self, request: gossip_pb2.ListCoordinatesRequest, context: Any) -> gossip_pb2.ListCoordinatesResponse:
        caller = await current_caller(self._callers)
        while True:
            page = await _call(self._role.ListCoordinates, request, context)
            visible = [each for each in page.coordinates if _sees(caller, each.name)]
            if visible or not page.more:
                after = visible[-1].name if page.more else ""
                return gossip_pb2.ListCoordinatesResponse(coordinates=visible, more=page.more, next=after, may_hide=_may_hide(caller))
            request = gossip_pb2.ListCoordinatesRequest(pool=request.pool, paged=True, after=page.coordinates[-1].name)

    async def WatchMembers(self, request: gossip_pb2.WatchMembersRequest, context: Any) -> AsyncIterator[gossip_pb2.WatchMembersResponse]:
        async for message in self._watch(self._role.WatchMembers, request, Resource.NODE):
            yield message

    async def WatchUserEvents(
        self, request: gossip_pb2.WatchUserEventsRequest, context: Any
    ) -> AsyncIterator[gossip_pb2.WatchUserEventsResponse]:
        async for message in self._watch(self._role.WatchUserEvents, request, Resource.EVENT):
            yield message

    async def _watch(self, method: Any, request: Any, resource: Resource) -> AsyncIterator[Any]:
        """Forwards the messages of a stream, as long as the token may read this resource under every name."""
        await self._require(resource)
        async with aclosing(messages_of(method, request)) as messages:
            async for message in messages:
                await self._require(resource)
                yield message

    async def _require(self, resource: Resource, name: str | None = None) -> None:
        """Raises ``PermissionDenied`` if the token may not read the resource with this name, or with every name if it is None."""
        caller = await current_caller(self._callers)
        if caller is None:
            return
        if name is None:
            caller.require_all(resource, Level.READ, "")
        else:
            caller.require(resource, Level.READ, name)


async def _call[Request, Response](method: aio.UnaryUnaryMultiCallable[Request, Response], request: Request, context: Any) -> Response:
    remaining = context.time_remaining()
    try:
        return await method(request, timeout=HOLD_S if remaining is None else remaining)
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None


def _sees(caller: Caller | None, node: str) -> bool:
    return caller is None or caller.allows(Resource.NODE, Level.READ, node)


def _may_hide(caller: Caller | None, node: str = "") -> bool:
    return caller is not None and may_hide(caller, Resource.NODE, node)
