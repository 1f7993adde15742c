"""HTTP check: 2xx is passing, 429 a warning, anything else critical. Redirects are followed unless ``disable_redirects`` is set.

Only the head of the response decides the status. If the body is incomplete or hangs, the output has the part that arrived, as in Consul.
Everybody who may read the service can see the output, so it omits any credentials in the URL. Bodies are read even if nobody sees them,
because a server logs errors if its client hangs up early.
"""

import asyncio
import re
from base64 import b64encode
from collections.abc import Mapping
from typing import Final
from urllib.parse import SplitResult, unquote, urljoin, urlsplit

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net.http_exchange import FRAMING, REDIRECTS, ExchangeError, NotHttp, Response, Tail, exchange, request_bytes
from rostra.hidden import shown_url
from rostra.local.checks.dialing import Dialer, DialError, Tls, reason
from rostra.local.checks.outcome import DEFAULT_TIMEOUT_S, Outcome, critical

MAX_REDIRECTS: Final = 10
MAX_SHOWN_URL: Final = 256
DEFAULT_HEADERS: Final = {"User-Agent": "Consul Health Check", "Accept": "text/plain, text/*, */*"}
"""The user agent is Consul's, because filters of access logs and rules of web servers compare the whole text."""
PORTS: Final = {"http": 80, "https": 443}
HOST_BOUND_HEADERS: Final = frozenset({"host", "authorization", "cookie", "www-authenticate"})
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
        self._tls = Tls(not definition.tls_skip_verify, definition.tls_server_name)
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
            url = self._requested_url = urljoin(url, self._requested_url)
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
        tls = self._tls if parts.scheme == "https" else None
        fields = _headers(parts, self._headers, is_first_host=_host_of(parts) == _host_of(urlsplit(self._url)))
        if method != "HEAD" and NOT_WITH_GZIP.isdisjoint(name.lower() for name, _ in fields):
            fields.append(("Accept-Encoding", "gzip"))
        request = request_bytes(method, _target(parts), fields, body)
        streams = await self._dialer.connect(parts.hostname or "localhost", parts.port or PORTS[parts.scheme], tls)
        has_body = method != "HEAD"
        await exchange(
            streams,
            request,
            response,
            wants_body=lambda: has_body and not self._is_followed(response),
            # discarding the bodies of all redirects takes at most half of the timeout
            discard_s=self._timeout_s / 2 / MAX_REDIRECTS if has_body else 0.0,
            decompresses=not self._dialer.is_restricted,
        )

    def _is_followed(self, response: Response) -> bool:
        if response.status not in REDIRECTS:
            return False
        return self._follows_redirects or (self._follows_same_origin and self._is_same_origin(response.headers.get("location", "")))

    def _is_same_origin(self, location: str) -> bool:
        try:
            first, other = urlsplit(self._url), urlsplit(urljoin(self._url, location))
            return other.scheme == first.scheme and _host_of(other) == _host_of(first)
        except ValueError:
            return False


def status_of(code: int) -> HealthStatus:
    if 200 <= code <= 299:
        return HealthStatus.PASSING
    return HealthStatus.WARNING if code == TOO_MANY_REQUESTS else HealthStatus.CRITICAL


def _host_of(parts: SplitResult) -> tuple[str | None, int | None]:
    """Host and port, however the URL spells them. The port is None if it is that of the scheme."""
    return parts.hostname, None if parts.port == PORTS[parts.scheme] else parts.port


def _target(parts: SplitResult) -> str:
    """Returns path and query. Escapes spaces, control characters and non-ASCII characters, so that the request line stays one line."""
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return "".join(character if "!" <= character <= "~" else "".join(f"%{byte:02X}" for byte in character.encode()) for character in target)


def _headers(parts: SplitResult, given: Mapping[str, tuple[str, ...]], *, is_first_host: bool) -> list[tuple[str, str]]:
    """Returns the headers of a request. ``given`` headers replace the defaults, whatever their case, except for those that say where the
    body ends (``FRAMING``), which are computed. After a redirect to another host, headers that are meant for the first host, such as
    credentials, are left out."""
    names = {name.lower() for name, values in given.items() if values}
    defaults = {"Host": parts.netloc.rpartition("@")[2], **DEFAULT_HEADERS}
    if parts.username is not None:
        secret = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
        defaults["Authorization"] = f"Basic {b64encode(secret.encode()).decode()}"
    fields = [(name, value) for name, value in defaults.items() if name.lower() not in names or (name == "Host" and not is_first_host)]
    left_out = FRAMING if is_first_host else FRAMING | HOST_BOUND_HEADERS
    fields += [(name, value) for name, values in given.items() for value in values if name.lower() not in left_out]
    return fields
