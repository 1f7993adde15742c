"""``/v1/snapshot``: saves the catalog as a file, and restores it. https://developer.hashicorp.com/consul/api-docs/snapshot

Both directions are streams: the gateway never holds the whole file.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from rostra.gateway.api.base.rights import ACL_WRITE
from rostra.gateway.api.base.route import Rated, Route
from rostra.gateway.api.base.subject import Subject
from rostra.gateway.http.answer import DONE, VARY, Answer, Header, StreamedAnswer
from rostra.gateway.http.request import Request

FILE_TYPE: Final = "application/x-gzip"
CONTENT_TYPE: Final[Header] = (b"Content-Type", FILE_TYPE.encode())
CATCH_UP_S: Final = 1.0
"""How long the answer to a restore waits for the views of this agent to show the restored catalog."""


class SnapshotEndpoints(Subject):
    """Saving needs acl:write too, because a snapshot has the secrets of all tokens."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, rights=ACL_WRITE, rated=Rated.OPERATOR)
        return [
            route("GET", "/v1/snapshot", "Saves the catalog as a file.", self.save, parameters=("dc", "stale", "consistent"),
                  answers=(FILE_TYPE,)),
            route("PUT", "/v1/snapshot", "Restores the catalog from a file.", self.restore, parameters=("dc",), body_type=FILE_TYPE,
                  streams_body=True),
        ]  # fmt: skip

    async def save(self, request: Request) -> StreamedAnswer:
        """Saves a snapshot. With ``stale`` this needs no leader."""
        saved = await self._backends.snapshots.of(self._other(request)).save(self._options(request).consistency)
        headers = [
            CONTENT_TYPE,
            VARY,
            (b"X-Consul-Index", b"%d" % saved.index),
            (b"X-Consul-Knownleader", b"true" if saved.known_leader else b"false"),
            (b"X-Consul-Lastcontact", b"%d" % saved.last_contact_ms),
        ]
        return StreamedAnswer(headers, saved.chunks, has_end=True)

    async def restore(self, request: Request) -> Answer:
        """Returns once the restored catalog is in effect. In this datacenter, it also waits up to ``CATCH_UP_S`` for the views of this
        agent."""
        assert request.stream is not None, "the route takes its body as a stream"
        other = self._other(request)
        index = await self._backends.snapshots.of(other).restore(request.stream)
        if not other:
            await self._backends.writer.caught_up(index, timeout_s=CATCH_UP_S)
        return DONE
