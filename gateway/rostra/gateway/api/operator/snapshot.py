"""``/v1/snapshot``: saves the catalog as a file, and restores it. https://developer.hashicorp.com/consul/api-docs/snapshot

Both directions are streams: the gateway never holds the whole file.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from functools import partial
from typing import Final

import msgspec

from rostra.common.backup.records import REVIVABLE, Restored, RestoreProgress
from rostra.common.model.catalog import Revived
from rostra.errors import RostraError
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import ACL_WRITE
from rostra.gateway.api.base.route import RateLimiting, Route
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import DONE, VARY, Header, HttpError, HttpResponse, StreamedResponse, json_response

FILE_TYPE: Final = "application/x-gzip"
CONTENT_TYPE: Final[Header] = (b"Content-Type", FILE_TYPE.encode())
ENCRYPTED_TYPE: Final = "application/octet-stream"
LINES_TYPE: Final = "application/x-ndjson"
LINES: Final[Header] = (b"Content-Type", LINES_TYPE.encode())
CATCH_UP_S: Final = 1.0
"""How long the response to a restore waits for the views of this agent to show the restored catalog."""


class SnapshotEndpoints(EndpointGroup):
    """The snapshot endpoints. Saving needs acl:write too, because a snapshot has the secrets of all tokens."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, permissions=ACL_WRITE, rated=RateLimiting.OPERATOR)
        return [
            route("GET", "/v1/snapshot", "Saves a snapshot of the catalog.", self.save,
                  parameters=("dc", "stale", "consistent", "format", "seal"), responses=(FILE_TYPE, ENCRYPTED_TYPE)),
            route("PUT", "/v1/snapshot", "Restores the catalog from a rostra or Consul snapshot.", self.restore,
                  parameters=("dc", "progress", "revive-tokens", *(row.flag for row in REVIVABLE.values())), body_type=FILE_TYPE,
                  streams_body=True, responses=("application/json", LINES_TYPE)),
        ]  # fmt: skip

    async def save(self, request: Request) -> StreamedResponse:
        """Saves a snapshot. With ``stale`` this needs no leader. With ``seal`` it is encrypted, if the cluster encrypts backups."""
        wanted = request.parameters.get("format") or "consul"
        if wanted not in ("consul", "rostra"):
            raise HttpError(400, "Bad request: format must be consul or rostra")
        snapshots = self._backends.snapshots.of(self._remote_datacenter(request))
        may_seal = "seal" in request.parameters
        saved = await snapshots.save(self._options(request).consistency, in_consuls_format=wanted == "consul", may_seal=may_seal)
        headers = [
            (b"Content-Type", ENCRYPTED_TYPE.encode()) if saved.is_sealed else CONTENT_TYPE,
            VARY,
            (b"X-Consul-Index", b"%d" % saved.index),
            (b"X-Consul-Knownleader", b"true" if saved.known_leader else b"false"),
            (b"X-Consul-Lastcontact", b"%d" % saved.last_contact_ms),
        ]
        return StreamedResponse(headers, saved.chunks, is_finite=True)

    async def restore(self, request: Request) -> HttpResponse | StreamedResponse:
        """Restores a snapshot, and responds once the restored catalog is in effect. The body is empty, as in Consul, unless there is
        something to report.

        With ``progress``, the response starts once the file is checked. It has one line of JSON for each step. The ``revive-…`` parameters
        name ACL records to bring back to their state in the backup."""
        steps = self._steps(request)
        if "progress" in request.parameters:
            return StreamedResponse([LINES, VARY], _lines(await anext(steps), steps), is_finite=True)
        *_, restored = [step async for step in steps]
        assert isinstance(restored, Restored), "the last step is the result"
        return DONE if restored == Restored(restored.index) else json_response(msgspec.json.encode(restored))

    async def _steps(self, request: Request) -> AsyncGenerator[RestoreProgress | Restored]:
        """Yields the progress of a restore, and finally its result. In this datacenter, the result is held back for up to ``CATCH_UP_S``
        until this agent's views show it."""
        assert request.stream is not None, "the route streams its body"
        other = self._remote_datacenter(request)
        revives = request.parameters.get("revive-tokens", "false")
        if revives not in ("", "true", "false"):
            raise HttpError(400, "Bad request: revive-tokens must be true or false")
        names = {row.field: tuple(request.parameters.all(row.flag)) for row in REVIVABLE.values()}
        revived = Revived(**names) if any(names.values()) else None
        steps = self._backends.snapshots.of(other).restore(request.stream, revives_tokens=revives != "false", revived=revived)
        async with aclosing(steps):
            async for step in steps:
                if isinstance(step, Restored) and not other:
                    await self._backends.writer.caught_up(step.index, timeout_s=CATCH_UP_S)
                yield step


async def _lines(first: RestoreProgress | Restored, others: AsyncGenerator[RestoreProgress | Restored]) -> AsyncIterator[bytes]:
    def line(step: RestoreProgress | Restored) -> bytes:
        return msgspec.json.encode({"Restored" if isinstance(step, Restored) else "Progress": step}) + b"\n"

    async with aclosing(others):
        try:
            yield line(first)
            async for step in others:
                yield line(step)
        except RostraError as error:
            yield msgspec.json.encode({"Error": str(error)}) + b"\n"
