"""Lists the CA certificates of a cluster that issues certificates. The agent reads them from its own files, so it needs no server.

https://developer.hashicorp.com/consul/api-docs/connect/ca#list-ca-root-certificates
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from functools import partial
from typing import Final

import msgspec

from rostra.common.model.authorities import Authorities, Authority
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import NO_PERMISSIONS
from rostra.gateway.api.base.route import JSON_TYPE, RateLimiting, Route
from rostra.gateway.http.request import Request, required_flag
from rostra.gateway.http.response import VARY, HttpError, HttpResponse

PEM_TYPE: Final = "application/pem-certificate-chain"
POLL_INTERVAL_S: Final = 1.0
SERIAL_MASK: Final = 2**64 - 1
"""Go's client reads the serial number into 64 bits."""


class CaRootEndpoints(EndpointGroup):
    """The endpoints for CA roots. If the cluster issues no certificates, these paths are not served, like the rest of the service mesh
    API."""

    def routes(self) -> Sequence[Route]:
        if (read := self._backends.authorities) is None:
            return ()
        summary = "Lists the CA certificates that clients must trust. Only in a cluster that issues certificates."
        return [
            Route("GET", path, summary, partial(self.roots, read), NO_PERMISSIONS, ("pem", "index", "wait"), rated=RateLimiting.NEVER,
                  responses=(JSON_TYPE, PEM_TYPE))
            for path in ("/v1/connect/ca/roots", "/v1/agent/connect/ca/roots")
        ]  # fmt: skip

    async def roots(self, read: Callable[[], Awaitable[Authorities]], request: Request) -> HttpResponse:
        if other := self._remote_datacenter(request):
            raise HttpError(400, f"dc: an agent serves only the CA certificates of its own datacenter: query an agent in {other}")
        as_pem = bool(request.parameters.get("pem")) and required_flag(request.parameters, "pem")
        options = self._options(request)
        if options.index == (await read()).index:
            with self._query_slots, contextlib.suppress(TimeoutError):
                async with asyncio.timeout(options.wait_s):
                    while options.index == (await read()).index:  # noqa: ASYNC110 (another process may write the files)
                        await asyncio.sleep(POLL_INTERVAL_S)
        found = await read()
        index = (b"X-Consul-Index", b"%d" % found.index)
        if as_pem:
            return HttpResponse(200, ((b"Content-Type", PEM_TYPE.encode()), VARY, index), "".join(each.pem for each in found.all).encode())
        roots = [_record(each, found.index) for each in found.all]
        record = RootsRecord(roots[0].id, self._settings.domains[0].removesuffix("."), roots)
        return self._json(request, record, (index, (b"X-Consul-KnownLeader", b"false"), (b"X-Consul-LastContact", b"0")))


class RootRecord(msgspec.Struct, rename="pascal", kw_only=True):
    """One CA certificate."""

    id: str = msgspec.field(name="ID")
    name: str
    serial_number: int
    signing_key_id: str = msgspec.field(name="SigningKeyID")
    external_trust_domain: str = ""
    not_before: datetime
    not_after: datetime
    root_cert: str
    intermediate_certs: None = None
    active: bool
    private_key_type: str = "ec"
    private_key_bits: int = 256
    create_index: int
    modify_index: int


class RootsRecord(msgspec.Struct, rename="pascal"):
    """``/v1/connect/ca/roots``."""

    active_root_id: str = msgspec.field(name="ActiveRootID")
    trust_domain: str
    roots: Sequence[RootRecord]


def _record(authority: Authority, index: int) -> RootRecord:
    return RootRecord(
        id=authority.digest.hex(":"),
        name=authority.name,
        serial_number=authority.serial & SERIAL_MASK,
        signing_key_id=authority.key_id.hex(":"),
        not_before=authority.not_before,
        not_after=authority.not_after,
        root_cert=authority.pem,
        active=authority.is_active,
        create_index=index,
        modify_index=index,
    )
