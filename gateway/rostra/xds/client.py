"""The stream of one gRPC client."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterable, Set
from typing import Final

from rostra.common.rpc.request_lists import count_lists
from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest
from rostra.errors import Unavailable
from rostra.xds import metrics
from rostra.xds.assignments import Assignments, Key
from rostra.xds.resources import Endpoints
from rostra.xds.session import Session

log = logging.getLogger("rostra.xds")

PATIENCE_S: Final = 1.0
"""How long a new stream waits for endpoints before it is closed for lack of a leader."""
NO_SERVER: Final = "this agent reaches no server with a leader, and does not know the service"


class Client:
    """A stream: its session, and the assignments that it watches.

    A gRPC client fails over to its next agent only if a stream fails before any response (gRFC A57, A71). So a stream gets no response, not
    even a listener, until the endpoints of one of its names are known.
    """

    __slots__ = ("_assignments", "_error", "_has_ended", "_has_refused", "_is_served", "_names", "_news", "_token", "_watched", "session")

    def __init__(self, assignments: Assignments, token: str) -> None:
        self.session = Session(assignments.names)
        self._assignments = assignments
        self._token = token
        self._watched: frozenset[Key] = frozenset()
        self._names: Set[str] = frozenset()
        """The names that the session watched at the last update."""
        self._is_served = False
        self._news = asyncio.Event()
        self._has_ended = False
        self._has_refused = False
        self._error: Exception | None = None

    async def receive(self, requests: AsyncIterable[bytes]) -> None:
        """Processes the requests until there are no more."""
        try:
            async for data in requests:
                request = DiscoveryRequest.FromString(data)
                count_lists(request)
                if request.HasField("error_detail"):
                    self._note_refusal(request)
                if self.session.receive(request):
                    self._update()
                    self._news.set()
        finally:
            self._has_ended = True
            self._news.set()

    def _note_refusal(self, request: DiscoveryRequest) -> None:
        """Counts a response that the client has rejected, and logs the first one of a stream."""
        metrics.REFUSALS.inc()
        if not self._has_refused:
            self._has_refused = True
            about = {"names": list(request.resource_names), "reason": request.error_detail.message}
            log.warning("a gRPC client refused an answer and keeps the last one", extra=about)

    async def has_news(self) -> bool:
        """Waits until there may be something to send. Returns False if the client has closed the stream."""
        while True:
            try:
                async with asyncio.timeout(PATIENCE_S if self._is_held else None):
                    await self._news.wait()
            except TimeoutError:
                if self._is_held and not self._assignments.has_leader:
                    raise Unavailable(NO_SERVER) from None
            self._news.clear()
            if self._error is not None:
                raise self._error
            if self._has_ended or not self._is_held:
                return not self._has_ended

    @property
    def _is_held(self) -> bool:
        return bool(self._watched) and not self._is_served

    def change(self, name: str, endpoints: Endpoints) -> None:
        self.session.change(name, endpoints)
        self._is_served = True
        self._news.set()

    def fail(self, error: Exception) -> None:
        self._error = error
        self._news.set()

    def close(self) -> None:
        """Stops all watches."""
        for key in self._watched:
            self._assignments.unwatch(key, self)
        self._watched = frozenset()

    def _update(self) -> None:
        """Watches what the client has subscribed to now, or is about to."""
        names = self.session.watched
        wanted = frozenset(Key(name, self.session.zone, self._token) for name in names or self.session.dialed)
        before, self._watched = self._watched, wanted
        added, self._names = names - self._names, names
        for key in before - wanted:
            self._assignments.unwatch(key, self)
        for key in wanted:
            if key not in before or key.name in added:
                self._assignments.watch(key, self)
