"""DNS over HTTPS (RFC 8484): the dns role's answers at ``/dns-query``, by GET and by POST."""

from __future__ import annotations

import base64
import binascii
from typing import Final, Protocol

from rostra.common.role_clients.dns import DnsAnswer
from rostra.gateway.http.answer import Answer, HttpError
from rostra.gateway.http.request import Request

PATH: Final = "/dns-query"
MEDIA_TYPE: Final = "application/dns-message"
MAX_QUESTION: Final = 65_535
"""Bytes of a DNS message."""


class DnsApi(Protocol):
    """The service that answers DNS messages."""

    async def query_for(self, message: bytes, client: str) -> DnsAnswer:
        """Answers a query. Raises ``BadRequest`` if the bytes are not a DNS query."""
        ...


class DnsOverHttps:
    """The endpoint, by GET and POST. ``Cache-Control`` says how long the answer may be cached."""

    def __init__(self, dns: DnsApi) -> None:
        self._dns = dns

    async def get(self, request: Request) -> Answer:
        """The parameter ``dns`` is the message in base64url, without padding."""
        if "dns" not in request.parameters:
            raise HttpError(400, "Missing the parameter dns, a DNS message in base64url")
        return await self._answer(_decode(request.parameters.get("dns")), request)

    async def post(self, request: Request) -> Answer:
        """The body is the message."""
        if request.headers.get("content-type", "").partition(";")[0].strip().lower() != MEDIA_TYPE:
            raise HttpError(415, f"Content-Type is not {MEDIA_TYPE}")
        if len(request.body) > MAX_QUESTION:
            raise HttpError(413, f"A DNS message has at most {MAX_QUESTION} bytes")
        return await self._answer(request.body, request)

    async def _answer(self, message: bytes, request: Request) -> Answer:
        answer = await self._dns.query_for(message, request.client)
        headers = ((b"Content-Type", MEDIA_TYPE.encode()), (b"Cache-Control", b"max-age=%d" % answer.ttl_s))
        return Answer(200, headers, answer.message)


def _decode(text: str) -> bytes:
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except (binascii.Error, ValueError):
        raise HttpError(400, "The parameter dns is not base64url") from None
