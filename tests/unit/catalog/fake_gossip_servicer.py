"""GossipService as one member list that a test changes."""

import asyncio
import math
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Any

from rostra.common.model.members import Member, MemberStatus
from rostra.errors import BadRequest, Unavailable
from rostra.v1 import gossip_pb2 as pb
from tests.support.waiting import until

from .partial import Partial

STATUSES = {
    MemberStatus.ALIVE: pb.MEMBER_STATUS_ALIVE,
    MemberStatus.LEAVING: pb.MEMBER_STATUS_LEAVING,
    MemberStatus.LEFT: pb.MEMBER_STATUS_LEFT,
    MemberStatus.FAILED: pb.MEMBER_STATUS_FAILED,
}
KINDS = {
    MemberStatus.ALIVE: pb.MEMBER_CHANGE_KIND_JOINED,
    MemberStatus.LEAVING: pb.MEMBER_CHANGE_KIND_LEAVING,
    MemberStatus.LEFT: pb.MEMBER_CHANGE_KIND_LEFT,
    MemberStatus.FAILED: pb.MEMBER_CHANGE_KIND_FAILED,
}


class FakeGossip(Partial):
    """Watchers get the list, then every change. ``user_events`` counts the events that were sent. ``sought`` has the names that were
    looked for. While it ``hangs``, nothing new is answered; open streams stay open."""

    def __init__(self) -> None:
        self.tags: dict[str, str] = {}
        self.members: dict[str, Member] = {}
        self.wan: FakeGossip | None = None
        """The members of the WAN pool; None: there is no such pool."""
        self.settled = True
        self.user_events = 0
        self.status = pb.GetStatusResponse()
        self.status_calls = 0
        self.sought: set[str] = set()
        self.hangs = False
        self._watchers: list[asyncio.Queue[pb.WatchMembersResponse | None]] = []

    def change(self, member: Member) -> None:
        self.members[member.name] = member
        self._notify(pb.MemberChange(kind=KINDS[member.status], member=member_to_proto(member)))

    def reap(self, name: str) -> None:
        gone = self.members.pop(name)
        self._notify(pb.MemberChange(kind=pb.MEMBER_CHANGE_KIND_REAPED, member=member_to_proto(gone)))

    def settle(self) -> None:
        self.settled = True
        for watcher in self._watchers:
            watcher.put_nowait(pb.WatchMembersResponse(settled=pb.PoolSettled(members=len(self.members))))

    def restart(self, *members: Member, settled: bool) -> None:
        """The process with gossip is another one, which knows these members."""
        self.members = {member.name: member for member in members}
        self.settled = settled
        for watcher in self._watchers:
            watcher.put_nowait(None)

    def _notify(self, change: pb.MemberChange) -> None:
        for watcher in self._watchers:
            watcher.put_nowait(pb.WatchMembersResponse(change=change))

    async def SendUserEvent(self, request: pb.SendUserEventRequest, context: Any) -> pb.SendUserEventResponse:
        self.user_events += 1
        return pb.SendUserEventResponse(ltime=self.user_events)

    async def SetTags(self, request: pb.SetTagsRequest, context: Any) -> pb.SetTagsResponse:
        self.tags |= request.set
        return pb.SetTagsResponse(tags=self.tags)

    async def _wake(self) -> None:
        await until(lambda: not self.hangs, math.inf)

    async def GetStatus(self, request: Any, context: Any) -> pb.GetStatusResponse:
        await self._wake()
        self.status_calls += 1
        return self.status

    async def ReportMissing(self, request: pb.ReportMissingRequest, context: Any) -> pb.ReportMissingResponse:
        self.sought |= {member.name for member in request.sought}
        for each in request.failed:
            if each.name not in self.members:
                self.change(Member(each.name, each.address, 0, dict(each.tags), MemberStatus.FAILED, incarnation=0))
        return pb.ReportMissingResponse()

    async def WatchMembers(self, request: Any, context: Any) -> AsyncIterator[pb.WatchMembersResponse]:
        if request.pool == pb.POOL_WAN and self.wan is None:
            raise BadRequest("there is no WAN pool", field="pool")
        async with aclosing((self.wan if request.pool == pb.POOL_WAN else self).changes()) as messages:
            async for message in messages:
                yield message

    async def changes(self) -> AsyncGenerator[pb.WatchMembersResponse]:
        await self._wake()
        queue: asyncio.Queue[pb.WatchMembersResponse | None] = asyncio.Queue()
        members = [member_to_proto(member) for member in self.members.values()]
        self._watchers.append(queue)
        try:
            yield pb.WatchMembersResponse(snapshot=pb.MemberSnapshot(members=members, settled=self.settled))
            while (message := await queue.get()) is not None:
                yield message
            raise Unavailable("gossip was restarted by the test")
        finally:
            self._watchers.remove(queue)


def member_to_proto(member: Member) -> pb.Member:
    return pb.Member(
        name=member.name,
        address=member.address,
        port=member.port,
        tags=member.tags,
        status=STATUSES[member.status],
        incarnation=member.incarnation,
    )
