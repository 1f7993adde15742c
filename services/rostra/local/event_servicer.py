"""EventService: converts between proto and domain types."""

from collections.abc import AsyncIterator
from typing import Any

from rostra.common.access.levels import Resource
from rostra.common.agent_api.guard import Guard
from rostra.common.model.proto import event_to_proto
from rostra.local.events import EventLog
from rostra.v1 import event_pb2, event_pb2_grpc
from rostra.views.access.callers import Callers, current_caller


class EventServicer(event_pb2_grpc.EventServiceServicer):
    """Sends the events of ``log`` that the token of the request may read. With ``callers=None``, access control is off."""

    def __init__(self, log: EventLog, callers: Callers | None = None) -> None:
        self._log = log
        self._callers = callers

    async def WatchEvents(self, request: event_pb2.WatchEventsRequest, context: Any) -> AsyncIterator[event_pb2.WatchEventsResponse]:
        last_may_hide: bool | None = None  # the value in the last message
        async for arrived in self._log.follow(request.name, request.after_id):
            guard = Guard(await current_caller(self._callers))
            events, hides = guard.visible_events(arrived.events), guard.may_hide(Resource.EVENT, request.name)
            if events or arrived.lost or hides != last_may_hide:
                yield event_pb2.WatchEventsResponse(
                    events=map(event_to_proto, events), lost=arrived.lost, resumed=arrived.resumed, may_hide=hides
                )
                last_may_hide = hides
