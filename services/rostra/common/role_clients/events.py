"""Client of ``EventService``: the user events that reached a node."""

from collections.abc import AsyncGenerator, Sequence

from grpc import aio

from rostra.common.model.events import Event
from rostra.common.model.proto import event_from_proto
from rostra.common.role_clients.calls import converted, messages_of
from rostra.v1 import event_pb2
from rostra.v1.event_pb2_grpc import EventServiceStub


class EventClient:
    """Watches user events. To send one, use ``CatalogClient.fire_event``."""

    def __init__(self, channel: aio.Channel) -> None:
        self._stub = EventServiceStub(channel)

    def watch_events(self, name: str = "", after_id: str = "") -> AsyncGenerator[Sequence[Event]]:
        """Yields first the events that the agent remembers, oldest first and possibly none, and then new events as they arrive.

        ``name``, if set, selects the events with that name. ``after_id`` resumes an earlier watch after the event with this ID, if the
        agent remembers it. Close the generator, because it holds a stream.
        """
        messages = messages_of(self._stub.WatchEvents, event_pb2.WatchEventsRequest(name=name, after_id=after_id))
        return converted(lambda message: [event_from_proto(event) for event in message.events], messages)
