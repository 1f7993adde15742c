"""HTTP check: 2xx is passing, 429 a warning, anything else critical. Redirects are followed unless ``disable_redirects`` is set.

Only the head of the response decides the status. If the body is incomplete or hangs, the output has the part that arrived, as in Consul.
Everybody who may read the service can see the output, so it omits any credentials in the URL. Bodies are read even if nobody sees them,
because a server logs errors if its client hangs up early.

An *origin* is a scheme, host and port. Only the origin of the check's URL gets its body and its credentials.
"""

import asyncio
import re
from base64 import b64encode
from collections.abc import Mapping
from functools import partial
from typing import Final
from urllib.parse import SplitResult, unquote, urlsplit

from msgspec.structs import replace

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net.http_exchange import FRAMING, REDIRECTS, ExchangeError, NotHttp, Response, Tail, exchange, request_bytes
from rostra.common.net.urls import PORTS, ascii_authority, origin_of, redirect_target
from rostra.hidden import shown_url
from rostra.local.checks import http2
from rostra.local.checks.dialing import Dialer, DialError, Tls, reason
from rostra.local.checks.outcome import DEFAULT_TIMEOUT_S, Outcome, critical

MAX_REDIRECTS: Final = 10
MAX_SHOWN_URL: Final = 256
DEFAULT_HEADERS: Final = {"User-Agent": "Consul Health Check", "Accept": "text/plain, text/*, */*"}
"""The user agent is Consul's, because filters of access logs and rules of web servers compare the whole text."""
PROTOCOLS: Final = (http2.PROTOCOL, "http/1.1")
CROSS_ORIGIN_HEADERS: Final = frozenset({"accept", "accept-encoding", "accept-language", "content-type", "range", "user-agent"})
"""The configured headers that follow a redirect to another origin. Any other one may be a credential, such as ``X-Api-Key``."""
NOT_WITH_GZIP: Final = frozenset({"accept-encoding", "range"})
"""A request with one of these headers does not request gzip, as in Consul."""
TOO_MANY_REQUESTS: Final = 429
BRACKETED_IPV4: Final = re.compile(r"^(\w+://(?:[^/?#]*@)?)\[(\d+(?:\.\d+){3})\](?=[:/?#]|$)")
"""Fabio writes the URL of its own check in this way. Consul accepts it, and ``urlsplit`` does not."""


class HttpCheck:
    """Sends one request on a new connection, and another one for each redirect."""

    def __init__(self, definition: CheckDefinition, dialer: Dialer, output_max_size: int, *, follows_same_origin: bool = False) -> None:
        """With ``follows_same_origin``, redirects to the same scheme, host and port are followed despite ``disable_redirects``."""
        self._url = BRACKETED_IPV4.sub(r"\1\2", definition.http)
        self._shown_url = shown_url(self._url)
        self._method = definition.method.upper() or "GET"
        self._headers = definition.header
        self._body = definition.body.encode()
        self._follows_redirects = not definition.disable_redirects
        self._follows_same_origin = follows_same_origin
        self._tls = Tls(not definition.tls_skip_verify, definition.tls_server_name, PROTOCOLS)
        self._timeout_s = definition.timeout_s or DEFAULT_TIMEOUT_S
        self._dialer = dialer
        self._limit = output_max_size
        self._requested_url = self._url
        """The URL of the last request, which differs after a redirect."""

    async def run(self) -> Outcome:
        response = Response(Tail(self._limit))
        try:
            async with asyncio.timeout(self._timeout_s):
                response = await self._request_with_redirects(self._url, response)
        except TimeoutError:
            if not response.head_done:
                return self._failed("context deadline exceeded (Client.Timeout exceeded while awaiting headers)")
        except NotHttp as error:
            return self._failed("malformed HTTP response" if self._dialer.is_restricted else str(error))
        except (DialError, ExchangeError) as error:
            return self._failed(str(error))
        except OSError as error:
            return self._failed(f"read: {reason(error)}")
        except ValueError as error:
            why = error if self._failed_url == self._requested_url else "invalid URL"  # the error may quote a part of the password
            return critical(f'parse "{self._failed_url}": {why}')
        output = f"HTTP {self._method} {self._shown_url}: {response.status_line}"
        if not self._dialer.is_restricted:
            output += f" Output: {response.tail.text}"
        return Outcome(status_of(response.status), output)

    @property
    def _failed_url(self) -> str:
        """The URL to show in an error. A redirect's URL is part of a response, which a check with an untrusted author must not quote."""
        if self._dialer.is_restricted or self._requested_url == self._url:
            return self._shown_url
        return shown_url(self._requested_url).partition(";")[0][:MAX_SHOWN_URL]  # a session ID may follow a semicolon

    def _failed(self, why: str) -> Outcome:
        return critical(f'{self._method.capitalize()} "{self._failed_url}": {why}')

    async def _request_with_redirects(self, url: str, response: Response) -> Response:
        """Sends the request and follows redirects. ``response`` always has the last response, even if it is incomplete."""
        method, body = self._method, self._body
        for _ in range(MAX_REDIRECTS):
            self._requested_url = url
            await self._request(method, url, body, response)
            if not self._is_followed(response):
                return response
            if "location" not in response.headers:
                raise ExchangeError(f"{response.status} response missing Location header")
            self._requested_url = response.headers["location"]
            url = self._requested_url = redirect_target(url, self._requested_url)
            if response.status not in (307, 308) and method != "HEAD":
                method, body = "GET", b""
            response.head_done = False
        raise ExchangeError(f"stopped after {MAX_REDIRECTS} redirects")

    async def _request(self, method: str, url: str, body: bytes, response: Response) -> None:
        parts = urlsplit(url)
        if parts.scheme not in PORTS:
            raise ExchangeError(f'unsupported protocol scheme "{parts.scheme}"')
        if not parts.hostname and not parts.port:
            raise ExchangeError("http: no Host in request URL")
        is_own_origin = url == self._url or origin_of(parts) == origin_of(urlsplit(self._url))
        if body and not is_own_origin:
            raise ExchangeError("the request body is not sent after a redirect to another scheme, host or port")
        fields = _headers(parts, self._headers if is_own_origin else _cross_origin(self._headers))
        if method != "HEAD" and NOT_WITH_GZIP.isdisjoint(name.lower() for name, _ in fields):
            fields.append(("Accept-Encoding", "gzip"))
        await self._send(method, parts, fields, body, response)

    async def _send(self, method: str, parts: SplitResult, fields: list[tuple[str, str]], body: bytes, response: Response) -> None:
        """Sends one request, with HTTP/2 if the TLS handshake selects it."""
        target = _target(parts)
        request = request_bytes(method, target, fields, body)  # this also rejects line breaks for HTTP/2
        connect = partial(self._dialer.connect, parts.hostname or "localhost", parts.port or PORTS[parts.scheme])
        has_body = method != "HEAD"
        # discarding the bodies of all redirects takes at most half of the timeout
        discard_s = self._timeout_s / 2 / MAX_REDIRECTS if has_body else 0.0
        decompresses = not self._dialer.is_restricted

        def wants_body() -> bool:
            return has_body and not self._is_followed(response)

        streams = await connect(self._tls if parts.scheme == "https" else None)
        if parts.scheme == "https" and http2.is_negotiated(streams):
            try:
                await http2.exchange(
                    streams, method, target, fields, body, response, wants_body=wants_body, discard_s=discard_s, decompresses=decompresses
                )
                return
            except http2.Http2Unusable:
                streams = await connect(replace(self._tls, protocols=()))
        await exchange(streams, request, response, wants_body=wants_body, discard_s=discard_s, decompresses=decompresses)

    def _is_followed(self, response: Response) -> bool:
        if response.status not in REDIRECTS:
            return False
        return self._follows_redirects or (self._follows_same_origin and self._is_same_origin(response.headers.get("location", "")))

    def _is_same_origin(self, location: str) -> bool:
        try:
            return origin_of(urlsplit(redirect_target(self._url, location))) == origin_of(urlsplit(self._url))
        except ValueError:
            return False


def status_of(code: int) -> HealthStatus:
    if 200 <= code <= 299:
        return HealthStatus.PASSING
    return HealthStatus.WARNING if code == TOO_MANY_REQUESTS else HealthStatus.CRITICAL


def _target(parts: SplitResult) -> str:
    """Returns path and query. Escapes spaces, control characters and non-ASCII characters, so that the request line stays one line."""
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return "".join(character if "!" <= character <= "~" else "".join(f"%{byte:02X}" for byte in character.encode()) for character in target)


def _cross_origin(given: Mapping[str, tuple[str, ...]]) -> dict[str, tuple[str, ...]]:
    return {name: values for name, values in given.items() if name.lower() in CROSS_ORIGIN_HEADERS}


def _headers(parts: SplitResult, given: Mapping[str, tuple[str, ...]]) -> list[tuple[str, str]]:
    """Returns the headers of a request. ``given`` headers replace the defaults, whatever their case, except for those that say where the
    body ends (``FRAMING``), which are computed."""
    names = {name.lower() for name, values in given.items() if values}
    defaults = {"Host": ascii_authority(parts.netloc.rpartition("@")[2]), **DEFAULT_HEADERS}
    if parts.username is not None:
        secret = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
        defaults["Authorization"] = f"Basic {b64encode(secret.encode()).decode()}"
    fields = [(name, value) for name, value in defaults.items() if name.lower() not in names]
    for name, values in given.items():
        if name.lower() not in FRAMING:
            fields += [(name, ascii_authority(value) if name.lower() == "host" else value) for value in values]
    return fields
