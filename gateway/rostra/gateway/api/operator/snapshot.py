"""``/v1/snapshot``: saves the catalog as a file, and restores it. https://developer.hashicorp.com/consul/api-docs/snapshot

Both directions are streams: the gateway never holds the whole file.
"""

from __future__ import annotations

from typing import Final

from rostra.common.views.reader import Writer
from rostra.errors import NotReady
from rostra.gateway.api.base.remote_datacenters import other_datacenter
from rostra.gateway.api.base.upstreams import SnapshotApi
from rostra.gateway.http.answer import DONE, VARY, Answer, Header, StreamedAnswer
from rostra.gateway.http.request import Request, read_options
from rostra.gateway.settings import GatewaySettings

FILE_TYPE: Final = "application/x-gzip"
CONTENT_TYPE: Final[Header] = (b"Content-Type", FILE_TYPE.encode())
CATCH_UP_S: Final = 1.0
"""How long the answer to a restore waits for the views of this agent to show the restored catalog."""


class SnapshotEndpoints:
    """Each public method is an endpoint."""

    def __init__(self, snapshots: SnapshotApi | None, writer: Writer, settings: GatewaySettings) -> None:
        self._snapshots = snapshots
        self._writer = writer
        self._settings = settings

    async def save(self, request: Request) -> StreamedAnswer:
        """Saves a snapshot. With ``stale`` this needs no leader."""
        settings = self._settings
        options = read_options(request.parameters, default_wait_s=settings.default_query_time_s, max_wait_s=settings.max_query_time_s)
        saved = await self._api().save(options.consistency, self._other(request))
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
        index = await self._api().restore(request.stream, other)
        if not other:
            await self._writer.caught_up(index, timeout_s=CATCH_UP_S)
        return DONE

    def _other(self, request: Request) -> str:
        return other_datacenter(request.parameters.get("dc"), self._settings.datacenter)

    def _api(self) -> SnapshotApi:
        if self._snapshots is None:
            raise NotReady("this process has no connection to the snapshots of a catalog")
        return self._snapshots
