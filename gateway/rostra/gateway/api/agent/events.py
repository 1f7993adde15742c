"""``/v1/event``: user events. https://developer.hashicorp.com/consul/api-docs/event"""

import asyncio
import contextlib
import uuid
from collections.abc import Sequence
from typing import Final

from msgspec import Struct, field

from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide
from rostra.common.access.levels import Resource
from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.events import Event, encode_event
from rostra.common.text.patterns import Pattern, PatternError, compile_pattern
from rostra.errors import BadRequest, Unavailable
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import READ, WRITE, On, Requirement
from rostra.gateway.api.base.route import JSON_ONLY, PAYLOAD_TYPE, TENANCY_CHECKS, RateLimiting, Route
from rostra.gateway.http.render import required
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpError, HttpResponse, filtered_if
from rostra.gateway.reads.anonymous import NEEDS_TOKEN, is_anonymous

MAX_EVENTS: Final = 256
"""Maximum number of events in a response. An agent keeps this many."""
EMPTY_LIST_INDEX: Final = 1
"""The index of an empty list."""
FILTERS: Final = ("node", "service", "tag")
_LIST_FILTER_DESCRIPTION: Final = "Regular expression. Omits events that were sent with a {} filter that it does not match."


class EventRecord(Struct, rename="pascal"):
    """A user event."""

    id: str = field(name="ID")
    name: str
    payload: bytes | None
    node_filter: str
    service_filter: str
    tag_filter: str
    version: int
    l_time: int = field(name="LTime")


class EventEndpoints(EndpointGroup):
    """The endpoints for user events. Their blocking queries count towards the gateway's limit on blocking queries."""

    def routes(self) -> Sequence[Route]:
        return [
            Route("PUT", "/v1/event/fire/{name}", "Sends a user event to every agent. The body is its payload.", self.fire,
                  (Requirement(Resource.EVENT, WRITE, On.PATH),), ("dc", "node", "service", "tag"), checks=TENANCY_CHECKS,
                  body_type=PAYLOAD_TYPE, responses=JSON_ONLY,
                  descriptions={name: f"Regular expression: only agents with a matching {name} store the event." for name in FILTERS}),
            Route("GET", "/v1/event/list", "Lists the most recent user events that this agent received.", self.list,
                  (Requirement(Resource.EVENT, READ, hides=True),), ("name", *FILTERS, "index", "wait"), checks=TENANCY_CHECKS,
                  rated=RateLimiting.NEVER, version=self._versions.events,
                  descriptions={name: _LIST_FILTER_DESCRIPTION.format(name) for name in FILTERS}),
        ]  # fmt: skip

    async def fire(self, request: Request) -> HttpResponse:
        """Sends an event. The response has the Lamport time 0, as in Consul. Invalid events get Consul's status 500 and its texts."""
        node, service, tag = (request.parameters.get(name) for name in FILTERS)
        event = Event(str(uuid.uuid4()), required(request.tail, "name"), request.body, node, service, tag)
        try:
            encode_event(event)  # refuses a large payload here, because a message to the servers is limited too
            await self._catalog_client(request).fire_event(event)
        except BadRequest as error:
            if error.field == "payload":
                raise HttpError(500, f'1 error occurred:\n\t* error broadcasting event to segment "": {error}\n\n') from None
            raise HttpError(500, str(error)) from None
        return self._json(request, _record(event))

    async def list(self, request: Request) -> HttpResponse:
        """Lists the recent events. A blocking query waits while ``index`` still identifies the newest event."""
        name, options = request.parameters.get("name"), self._options(request)
        patterns = [_pattern(request, each) for each in FILTERS]
        async with contextlib.aclosing(self._backends.events.watch_events(name)) as arriving:
            events = await _matching(await anext(arriving), patterns)
            if options.index == index_of(events):
                # if the local role is unavailable, this returns the known events, and the client's next query waits for that role
                with self._query_slots, contextlib.suppress(TimeoutError, Unavailable):
                    async with asyncio.timeout(options.wait_s):
                        while not (later := await _matching(await anext(arriving), patterns)):
                            pass
                        events = [*events, *later][-MAX_EVENTS:]
        headers = [
            (b"X-Consul-Index", b"%d" % index_of(events)),
            *([NEEDS_TOKEN] if _needs_token(request.permissions.caller, name) else []),
        ]
        headers += filtered_if(may_hide(request.permissions.caller, Resource.EVENT, name))
        return self._json(request, [_record(event) for event in events], headers)


def _needs_token(caller: Caller, name: str) -> bool:
    """Whether the request has no token, and the anonymous token may not read all the requested events."""
    return is_anonymous(caller) and not (caller.allows(Resource.EVENT, READ, name) if name else caller.allows_all(Resource.EVENT, READ, ""))


def _pattern(request: Request, name: str) -> Pattern | None:
    try:
        return compile_pattern(text, ignore_case=True) if (text := request.parameters.get(name)) else None
    except PatternError as error:
        raise HttpError(400, f"Invalid {name} filter: {error}") from None


async def _matching(events: Sequence[Event], patterns: Sequence[Pattern | None]) -> Sequence[Event]:
    """Returns the events whose filters match ``patterns``. An event without a filter is for all nodes, services or tags, so it always
    matches."""
    if not any(patterns):
        return events
    return [
        event
        async for event in in_slices(events, await start_request())
        if all(
            pattern is None or not text or pattern.is_found_in(text)
            for pattern, text in zip(patterns, (event.node_filter, event.service_filter, event.tag_filter), strict=True)
        )
    ]


def index_of(events: Sequence[Event]) -> int:
    """Returns Consul's index for a list of events: the XOR of the two halves of the newest event's ID. It does not grow with time. It is
    never 0, which would make the client's next query non-blocking."""
    if not events:
        return EMPTY_LIST_INDEX
    number = int(events[-1].id.replace("-", ""), 16)
    return (number >> 64) ^ (number & (1 << 64) - 1) or EMPTY_LIST_INDEX


def _record(event: Event) -> EventRecord:
    return EventRecord(
        id=event.id,
        name=event.name,
        payload=event.payload or None,
        node_filter=event.node_filter,
        service_filter=event.service_filter,
        tag_filter=event.tag_filter,
        version=event.version,
        l_time=event.ltime,
    )
