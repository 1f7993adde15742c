"""A gossip role that has pages of two entries, and streams that go on."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import Any

from rostra.v1 import common_pb2, gossip_pb2, gossip_pb2_grpc

PAGE = 2


class SmallGossip(gossip_pb2_grpc.GossipServiceServicer):
    """``names`` are those of the members, in order. ``more`` lets the streams send another message."""

    def __init__(self, *names: str) -> None:
        self.names = names
        self.more = asyncio.Event()

    async def GetStatus(self, request: Any, context: Any) -> gossip_pb2.GetStatusResponse:
        return gossip_pb2.GetStatusResponse(node=common_pb2.NodeIdentity(name=self.names[0]), build="1")

    async def ListMembers(self, request: gossip_pb2.ListMembersRequest, context: Any) -> gossip_pb2.ListMembersResponse:
        names, more = self._page(request)
        return gossip_pb2.ListMembersResponse(members=[gossip_pb2.Member(name=name) for name in names], settled=True, more=more)

    async def ListCoordinates(self, request: gossip_pb2.ListCoordinatesRequest, context: Any) -> gossip_pb2.ListCoordinatesResponse:
        names, more = self._page(request)
        found = [gossip_pb2.MemberCoordinate(name=name, coordinate=gossip_pb2.Coordinate(vec=[0.0] * 8)) for name in names]
        return gossip_pb2.ListCoordinatesResponse(coordinates=found, more=more)

    async def WatchMembers(self, request: Any, context: Any) -> AsyncIterator[gossip_pb2.WatchMembersResponse]:
        members = [gossip_pb2.Member(name=name) for name in self.names]
        yield gossip_pb2.WatchMembersResponse(snapshot=gossip_pb2.MemberSnapshot(members=members, settled=True))
        await self.more.wait()
        yield gossip_pb2.WatchMembersResponse(change=gossip_pb2.MemberChange(member=members[0]))

    async def WatchUserEvents(self, request: Any, context: Any) -> AsyncIterator[gossip_pb2.WatchUserEventsResponse]:
        while True:
            yield gossip_pb2.WatchUserEventsResponse(user_event=gossip_pb2.UserEvent(name="deploy"))
            await self.more.wait()

    def _page(self, request: Any) -> tuple[Sequence[str], bool]:
        names = [name for name in self.names if name > request.after]
        return (names[:PAGE], len(names) > PAGE) if request.paged else (names, False)
