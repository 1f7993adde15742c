"""DNS over HTTPS (RFC 8484): the dns role's answers at ``/dns-query``, by GET and by POST."""

import base64
import binascii
from collections.abc import Sequence
from functools import partial
from typing import Final

from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import NO_PERMISSIONS
from rostra.gateway.api.base.route import LARGE_BODY, RateLimiting, Route
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpError, HttpResponse

PATH: Final = "/dns-query"
MEDIA_TYPE: Final = "application/dns-message"
MAX_MESSAGE_BYTES: Final = 65_535


class DnsOverHttps(EndpointGroup):
    """The endpoint, by GET and POST. ``Cache-Control`` says how long the answer may be cached."""

    def routes(self) -> Sequence[Route]:
        # the agent's DNS token applies
        route = partial(Route, permissions=NO_PERMISSIONS, rated=RateLimiting.NEVER, responses=(MEDIA_TYPE,))
        return [
            route("GET", PATH, "Resolves a DNS query (RFC 8484).", self.get, parameters=("dns",), needs_one_of=("dns",),
                  errors=LARGE_BODY),
            route("POST", PATH, "Resolves the DNS query in the body.", self.post, body_type=MEDIA_TYPE,
                  errors={415: f"The media type is not {MEDIA_TYPE}."}),
        ]  # fmt: skip

    async def get(self, request: Request) -> HttpResponse:
        """The parameter ``dns`` is the message in base64url, without padding."""
        if "dns" not in request.parameters:
            raise HttpError(400, "Missing parameter dns: expected a base64url-encoded DNS message")
        return await self._resolve(_decode(request.parameters.get("dns")), request)

    async def post(self, request: Request) -> HttpResponse:
        """The body is the message."""
        if request.headers.get("content-type", "").partition(";")[0].strip().lower() != MEDIA_TYPE:
            raise HttpError(415, f"Content-Type must be {MEDIA_TYPE}")
        if len(request.body) > MAX_MESSAGE_BYTES:
            raise HttpError(413, f"DNS message exceeds the limit of {MAX_MESSAGE_BYTES} bytes")
        return await self._resolve(request.body, request)

    async def _resolve(self, message: bytes, request: Request) -> HttpResponse:
        answer = await self._backends.dns.query_for(message, request.client)
        headers = ((b"Content-Type", MEDIA_TYPE.encode()), (b"Cache-Control", b"max-age=%d" % answer.ttl_s))
        return HttpResponse(200, headers, answer.message)


def _decode(text: str) -> bytes:
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except binascii.Error, ValueError:
        raise HttpError(400, "Invalid parameter dns: must be base64url-encoded") from None
