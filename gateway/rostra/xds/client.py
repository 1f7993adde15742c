"""The stream of one gRPC client."""

import asyncio
import logging
from collections.abc import AsyncIterable, Set
from typing import Final

from rostra.common.rpc.request_lists import count_lists
from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest
from rostra.errors import Unavailable
from rostra.xds import metrics
from rostra.xds.assignments import AssignmentKey, Assignments
from rostra.xds.resources import Endpoints
from rostra.xds.session import Session

log = logging.getLogger("rostra.xds")

LEADERLESS_TIMEOUT_S: Final = 1.0
"""How long a new stream waits for endpoints before it is closed for lack of a leader."""
NO_SERVER: Final = "no cluster leader is reachable, and this agent has no cached endpoints for the service"


class Client:
    """One xDS stream. Its *session* holds the protocol state. An *assignment*, which it watches, is the list of endpoints for one name,
    zone and token.

    A gRPC client fails over to its next agent only if a stream fails before any response (gRFC A57, A71). So a stream gets no response, not
    even a listener, until the endpoints of one of its names are known.
    """

    __slots__ = (
        "_assignments",
        "_changed",
        "_error",
        "_has_endpoints",
        "_has_refused",
        "_is_closed",
        "_names",
        "_token",
        "_watched",
        "session",
    )

    def __init__(self, assignments: Assignments, token: str) -> None:
        self.session = Session(assignments.names)
        self._assignments = assignments
        self._token = token
        self._watched: frozenset[AssignmentKey] = frozenset()
        self._names: Set[str] = frozenset()
        """The names that the session watched at the last update."""
        self._has_endpoints = False
        self._changed = asyncio.Event()
        self._is_closed = False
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
                    self._changed.set()
        finally:
            self._is_closed = True
            self._changed.set()

    def _note_refusal(self, request: DiscoveryRequest) -> None:
        """Counts a response that the client has rejected, and logs the first one of a stream."""
        metrics.REFUSALS.inc()
        if not self._has_refused:
            self._has_refused = True
            fields = {"names": list(request.resource_names), "reason": request.error_detail.message}
            log.warning("gRPC client rejected an xDS response and continues with the previous one", extra=fields)

    async def wait_for_changes(self) -> bool:
        """Waits until there may be something to send. Returns False if the client has closed the stream."""
        while True:
            try:
                async with asyncio.timeout(LEADERLESS_TIMEOUT_S if self._awaits_first_endpoints else None):
                    await self._changed.wait()
            except TimeoutError:
                if self._awaits_first_endpoints and not self._assignments.has_leader:
                    raise Unavailable(NO_SERVER) from None
            self._changed.clear()
            if self._error is not None:
                raise self._error
            if self._is_closed or not self._awaits_first_endpoints:
                return not self._is_closed

    @property
    def _awaits_first_endpoints(self) -> bool:
        return bool(self._watched) and not self._has_endpoints

    def change(self, name: str, endpoints: Endpoints) -> None:
        self.session.change(name, endpoints)
        self._has_endpoints = True
        self._changed.set()

    def fail(self, error: Exception) -> None:
        self._error = error
        self._changed.set()

    def close(self) -> None:
        """Stops all watches."""
        for key in self._watched:
            self._assignments.unwatch(key, self)
        self._watched = frozenset()

    def _update(self) -> None:
        """Watches the names whose endpoints the client has subscribed to. Until there are any, watches those whose listener or cluster it
        has requested, because their endpoints come next."""
        names = self.session.watched
        wanted = frozenset(AssignmentKey(name, self.session.zone, self._token) for name in names or self.session.dialed)
        before, self._watched = self._watched, wanted
        added, self._names = names - self._names, names
        for key in before - wanted:
            self._assignments.unwatch(key, self)
        for key in wanted:
            if key not in before or key.name in added:
                self._assignments.watch(key, self)
