"""Sends one HTTP request to a system that verifies credentials. It honours ``HTTPS_PROXY``, ``HTTP_PROXY`` and ``NO_PROXY``."""

import asyncio
import logging
import ssl
from collections.abc import Callable
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import urlsplit

from msgspec import DecodeError, Struct, json

from rostra.catalog.acl.logins.addresses import Target, check_next_url, refuse_exposed
from rostra.common.files.disk_threads import on_disk
from rostra.common.net.client_tls import client_context
from rostra.common.net.http_exchange import REDIRECTS, ExchangeError, Response, Tail, exchange
from rostra.common.net.http_route import HttpRoute, ProxyError
from rostra.common.net.urls import redirect_target
from rostra.errors import BadRequest, Unavailable

log = logging.getLogger("rostra.catalog")

TIMEOUT_S: Final = 4.0
"""The limit for the whole request, including DNS and redirects. A login makes up to two requests, and its client waits 10 s."""
MAX_BYTES: Final = 1 << 20
"""The maximum size of a response body."""
MAX_REDIRECTS: Final = 10
ACCEPT: Final = "application/json, application/jwk-set+json, */*;q=0.1"
"""Kubernetes serves its keys only as the second type (RFC 7517, section 8.5). The type of a response is not checked."""
_REDIRECTS_WITH_BODY: Final = (307, 308)
_PROXY_FAILURES: Final = (403, 407, 502, 503, 504)
"""The statuses that a proxy returns, for plain HTTP, if it cannot reach a host."""


class FetchedPage(Struct, frozen=True):
    """The HTTP response from ``target``."""

    target: Target
    status: int
    body: bytes
    location: str = ""
    challenge: str = ""
    """The header ``WWW-Authenticate``."""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300

    @property
    def status_text(self) -> str:
        return f"{self.status} {HTTPStatus(self.status).phrase}" if self.status in set(HTTPStatus) else str(self.status)

    def json(self) -> dict[str, Any]:
        """Returns the JSON object in a successful response. Raises ``Unavailable`` for any other response."""
        if not self.is_success:
            raise Unavailable(self.status_text)
        try:
            return json.decode(self.body, type=dict[str, Any])
        except DecodeError, UnicodeDecodeError, RecursionError:
            raise Unavailable("the response is not a JSON object") from None


async def fetch(
    target: Target,
    authorities: str = "",
    *,
    token: str = "",
    scheme: str = "Bearer",
    body: bytes | None = None,
    body_type: str = "application/json",
    check_target: Callable[[Target], None] = refuse_exposed,
) -> FetchedPage:
    """Sends a GET, or a POST with ``body``, follows redirects, and returns the response. Raises ``Unavailable``.

    ``authorities`` has the trusted CAs in PEM; if it is empty, the system's are used. ``check_target`` is called before each request, and
    raises ``BadRequest`` to prevent it; the default refuses plain HTTP to another machine. ``token`` and ``body`` are sent only to the
    origin of ``target``. If the proxy cannot reach the host, the request is sent directly.
    """
    through = ""

    async def send(target: Target, *, is_direct: bool) -> FetchedPage:
        nonlocal through
        route = HttpRoute(urlsplit(target.origin), is_direct=is_direct)
        through = route.proxy_phrase or through
        context = await on_disk(_context, authorities) if target.is_tls else None
        page = await _exchange(route, target, context, _request(route, target, token and f"{scheme} {token}", body, body_type))
        if route.proxy_phrase and not target.is_tls and body is None and page.status in _PROXY_FAILURES:
            raise ProxyError(f"{page.status_text}{route.proxy_phrase}")
        return page

    async def send_with_fallback(target: Target) -> FetchedPage:
        nonlocal through
        through = ""
        try:
            return await send(target, is_direct=False)
        except ProxyError as error:
            advice = "list an internal host in NO_PROXY"
            log.warning("the proxy failed, connecting directly", extra={"url": target.display_url, "error": str(error), "advice": advice})
            through = f" directly, and {error}"
            try:
                return await send(target, is_direct=True)
            except (OSError, ExchangeError) as direct:
                raise ProxyError(f"{error}; without the proxy: {direct}") from None

    try:
        async with asyncio.timeout(TIMEOUT_S):
            for _ in range(MAX_REDIRECTS + 1):
                check_target(target)
                page = await send_with_fallback(target)
                if not page.location or page.status not in (REDIRECTS if body is None else _REDIRECTS_WITH_BODY):
                    return page
                target = check_next_url(target, redirect_target(target.origin + target.path, page.location).partition("#")[0])
                if (token or body) and target.origin != page.target.origin:
                    raise Unavailable(
                        f"{page.target.display_url} redirects to {target.origin}, but credentials are sent only to the configured host"
                    )
    except TimeoutError:
        raise Unavailable(f"{target.display_url} did not respond within {TIMEOUT_S:g} s{through}") from None
    except BadRequest as error:
        raise Unavailable(str(error)) from None
    except (OSError, ValueError, ExchangeError, ProxyError) as error:
        raise Unavailable(f"cannot fetch {target.display_url}: {error or type(error).__name__}") from None
    raise Unavailable(f"cannot fetch {target.display_url}: stopped after {MAX_REDIRECTS} redirects")


@lru_cache(maxsize=32)
def _context(authorities: str) -> ssl.SSLContext:
    """Creates a TLS context. That takes up to 20 ms, so it is called in a thread."""
    return client_context(authorities=authorities)


def _request(route: HttpRoute, target: Target, authorization: str, body: bytes | None, body_type: str) -> bytes:
    headers = {"Host": target.authority, "Accept": ACCEPT, "Accept-Encoding": "identity", "User-Agent": "rostra"}
    if authorization:
        headers["Authorization"] = authorization
    if body is not None:
        headers["Content-Type"] = body_type
    return route.request("GET" if body is None else "POST", target.path, headers.items(), body or b"")


async def _exchange(route: HttpRoute, target: Target, context: ssl.SSLContext | None, request: bytes) -> FetchedPage:
    response = Response(Tail(MAX_BYTES))
    try:
        await exchange(await route.open(context), request, response, limit=MAX_BYTES)
    except ExchangeError:  # its text quotes the response, which the person logging in must not see
        raise ExchangeError("the response is not HTTP, or the connection was closed too early") from None
    if response.tail.total > MAX_BYTES:
        raise ExchangeError(f"the response exceeds the limit of {MAX_BYTES} bytes")
    if not response.is_complete:
        raise ExchangeError("the body is malformed, or the connection was closed too early")
    headers = response.headers
    return FetchedPage(target, response.status, response.tail.data, headers.get("location", ""), headers.get("www-authenticate", ""))
