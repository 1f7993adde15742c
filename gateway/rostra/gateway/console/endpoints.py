"""``/v1/console``: what is wrong, since when, and what changed. For the web console, ``rostra explain`` and ``rostra changes``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final, TypeAlias

from rostra.common.access.caller import unrestricted
from rostra.common.access.levels import Resource
from rostra.common.role_clients.catalog import ReadOptions
from rostra.gateway.console.events import gzipped, plain
from rostra.gateway.console.hidden import filter_headers
from rostra.gateway.console.lists import AT_ONCE, Lists
from rostra.gateway.console.messages import Fields
from rostra.gateway.console.parameters import invalid
from rostra.gateway.console.places import Places
from rostra.gateway.console.situation import Situation
from rostra.gateway.console.watch import Watches
from rostra.gateway.http.answer import VARY, Answer, Header, StreamedAnswer
from rostra.gateway.http.compression import GZIP, accepts_gzip
from rostra.gateway.http.encoding import encode_json
from rostra.gateway.http.render import render_encoded
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.settings import GatewaySettings

EVENT_STREAM: Final = "text/event-stream"
STREAM_HEADERS: Final[tuple[Header, ...]] = (
    (b"Content-Type", EVENT_STREAM.encode()),
    (b"Cache-Control", b"no-store"),
    VARY,
    (b"X-Accel-Buffering", b"no"),  # nginx would collect the events
)
SHARED: Final = ("dc", "q", "state", "tag", "sort", "after", "limit", "service", "node", "id", "since", "until", "last", "kind", "before")
"""The parameters that decide about the answer of a list, besides the rights of the token."""
READ: Final = (Resource.KEY, Resource.NODE, Resource.OPERATOR, Resource.SERVICE, Resource.SESSION)

Source: TypeAlias = Callable[[Request, ReadOptions], Awaitable[Fields]]


class ConsoleEndpoints:
    """Each public attribute is an endpoint."""

    def __init__(self, lists: Lists, situation: Situation, places: Places, settings: GatewaySettings) -> None:
        self._settings = settings
        self._watches = Watches()
        self._watched: Mapping[str, Source] = {
            "now": situation.now,
            "services": lists.services,
            "nodes": lists.nodes,
            "instances": lists.instances,
            "changes": lists.changes,
            "locks": lists.locks,
            "cluster": situation.cluster,
        }
        self.now = self._show(situation.now)
        self.services = self._show(lists.services)
        self.nodes = self._show(lists.nodes)
        self.instances = self._show(lists.instances)
        self.changes = self._show(lists.changes)
        self.history = self._show(lists.history)
        self.impact = self._show(lists.impact)
        self.locks = self._show(lists.locks)
        self.find = self._show(lists.find)
        self.cluster = self._show(situation.cluster)
        self.coordinates = places.coordinates

    async def watch(self, request: Request) -> StreamedAnswer:
        """Streams one of the lists. A mistake in its parameters is answered as by the list itself."""
        name = request.parameters.get("list")
        source = self._watched.get(name)
        if source is None:
            raise invalid("list", name, f"one of {', '.join(self._watched)}")
        caller = request.rights.caller
        # Only the servers know whether the names of keys need the right to list them.
        listable = caller.permissions.listable_set() if name in ("now", "changes", "locks") else ""
        unchecked = request.secret if caller is unrestricted() else ""  # only the catalog knows what this token may see
        question = name, _shared(request.parameters), caller.visible_set(*READ), listable, unchecked
        events = await self._watches.stream(name, question, partial(source, request), request.rights)
        if accepts_gzip(request.headers.get("accept-encoding", "")):
            return StreamedAnswer((GZIP, *STREAM_HEADERS), gzipped(events))
        return StreamedAnswer(STREAM_HEADERS, plain(events))

    def _show(self, source: Source) -> Callable[[Request], Awaitable[Answer]]:
        """The endpoint that shows the result of ``source`` as JSON."""

        async def show(request: Request) -> Answer:
            fields = await source(request, AT_ONCE)
            return render_encoded(request, encode_json(fields), self._settings, headers=filter_headers(fields["hidden"]))

        return show


def _shared(parameters: Parameters) -> tuple[str, ...]:
    return tuple(parameters.get(name) for name in SHARED)
