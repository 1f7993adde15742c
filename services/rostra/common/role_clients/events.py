"""Client of ``EventService``: the user events that reached a node."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence

from grpc import aio

from rostra.common.model.events import Event
from rostra.common.model.proto import event_from_proto
from rostra.common.rpc.status import error_from_rpc, readable
from rostra.v1 import event_pb2
from rostra.v1.event_pb2_grpc import EventServiceStub


class EventClient:
    """``CatalogClient.fire_event`` sends events."""

    def __init__(self, channel: aio.Channel) -> None:
        self._stub = EventServiceStub(channel)

    async def watch_events(self, name: str = "", after_id: str = "") -> AsyncGenerator[Sequence[Event], None]:
        """Yields the remembered events with this name (empty: any), oldest first, which may be none. Then yields new ones as they arrive.
        ``after_id`` resumes an earlier watch after the event with this ID, if the agent remembers it. Close the generator, because it holds
        a stream."""
        call = self._stub.WatchEvents(event_pb2.WatchEventsRequest(name=name, after_id=after_id))
        try:
            async for message in call:
                yield [event_from_proto(event) for event in readable(message).events]
        except aio.AioRpcError as error:
            raise error_from_rpc(error) from None
        finally:
            call.cancel()
