"""Serves the web console. Every path that is not a static file gets the same HTML page, and scripts in the browser decide what to show.

Paths contain names of services and keys. They are therefore never normalized, decoded or redirected, and no part of them appears in the
page.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from typing import Any, Final

import msgspec

from rostra.common.files.disk_threads import on_disk
from rostra.common.first_use import check_version, first_use
from rostra.errors import RostraError
from rostra.gateway import metrics
from rostra.gateway.console.assets import HASH_CHARACTERS, MEDIA_TYPES, SCRIPT, STYLE, Asset, Assets, Inline
from rostra.gateway.console.events import StreamEvent, gzipped, plain
from rostra.gateway.console.initial_data import InitialRequest, initial_request
from rostra.gateway.console.modules import COMMON, MAIN
from rostra.gateway.console.shell import HEAD, body
from rostra.gateway.http.browsers import BrowserPolicy
from rostra.gateway.http.compression import GZIP, MIN_BYTES, accepts_gzip
from rostra.gateway.http.response import VARY, Header, HttpResponse, StreamedResponse, text_response
from rostra.gateway.settings import GatewaySettings
from rostra.version import VERSION

log = logging.getLogger("rostra.gateway.http")

INITIAL_DATA_TIMEOUT_S: Final = 0.5
"""How long a page waits for the initial data that is embedded in it. After that, the page is sent without the data, and fetches it
itself."""
DEPTH_MAX: Final = 1000
"""Maximum slashes in a path below the console. Each one makes the relative URLs in the page longer."""
POLICY: Final = (
    b"default-src 'none'; script-src 'self'%b; style-src 'self'%b; img-src 'self'; connect-src 'self'; base-uri 'none'; "
    b"form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
)
"""The content security policy. The placeholders take the hashes of the inline scripts and styles."""
_SECURITY_HEADERS: Final[tuple[Header, ...]] = (
    (b"X-Frame-Options", b"DENY"),
    (b"X-Content-Type-Options", b"nosniff"),
    (b"Referrer-Policy", b"same-origin"),
    (b"Cross-Origin-Opener-Policy", b"same-origin"),
)
NO_CACHE: Final[Header] = (b"Cache-Control", b"no-store")
CACHE_FOREVER: Final[Header] = (b"Cache-Control", b"public, max-age=31536000, immutable")
HTML: Final[Header] = (b"Content-Type", b"text/html; charset=utf-8")
DISABLED_MESSAGE: Final = (
    "The web console is disabled on this agent. To enable it, start the agent with -ui, or set enabled = true in the ui_config block of "
    "its configuration. The page at / lists the API."
)


type AnonymousGet = Callable[[str, str], Awaitable[HttpResponse | StreamedResponse | None]]
"""Serves a GET of a path and query as for a client without a token. Returns None if the path is not served."""


RELOAD_SCRIPT: Final = Asset(MEDIA_TYPES[SCRIPT], b"location.reload();\n", b"")


class Console:
    """The web console of one gateway. If it is disabled, its paths return a 404 that says so. ``web_pages`` has the rules for requests from
    browsers."""

    def __init__(self, settings: GatewaySettings, web_pages: BrowserPolicy, get: AnonymousGet, *, has_acl: bool) -> None:
        self._settings = settings
        self._web_pages = web_pages
        self._get = get
        self._is_on = settings.console.enabled
        self._path = settings.console.content_path.encode()
        self._has_acl = has_acl
        self._fetches: set[asyncio.Task[bytes]] = set()
        self._assets: Assets | None = None
        self._assets_lock = asyncio.Lock()

    async def handle(
        self, method: str, raw_path: bytes, query: bytes, headers: Mapping[str, str]
    ) -> HttpResponse | StreamedResponse | None:
        """Returns the response for an undecoded path, or None if the path does not belong to the console."""
        if raw_path == b"/":
            wants_page = self._is_on and method == "GET" and "text/html" in headers.get("accept", "")
            return _redirect(self._path[1:]) if wants_page else None
        is_directory = raw_path + b"/" == self._path
        if not is_directory and not raw_path.startswith(self._path):
            return None
        if not self._is_on:
            return text_response(404, DISABLED_MESSAGE)
        if method not in ("GET", "HEAD"):
            return text_response(405, f"method {method} not allowed", ((b"Allow", b"GET,HEAD"),))
        if is_directory:
            return _redirect(raw_path.rpartition(b"/")[2] + b"/")
        relative_path = raw_path[len(self._path) :].decode("latin-1")
        directory, _, rest = relative_path.partition("/")
        version, _, name = rest.partition("/")
        if directory == "assets" and len(version) == HASH_CHARACTERS:
            return _file(await self._load_assets(), version, name, headers)
        return await self._page(relative_path, query.decode("latin-1"), headers.get("accept-encoding", ""))

    async def _load_assets(self) -> Assets:
        """Returns the static files. They are built on first use, so that an agent without a browser never pays for them, and in a thread,
        because that is slow."""
        async with self._assets_lock:
            if self._assets is None:
                with first_use("the web console files"):
                    await on_disk(check_version)
                    self._assets = await on_disk(Assets)
            return self._assets

    async def _page(self, relative_path: str, query: str, encodings: str) -> HttpResponse | StreamedResponse:
        depth = relative_path.count("/")
        if depth > DEPTH_MAX:
            return text_response(414, f"The path exceeds the limit of {DEPTH_MAX} slashes")
        base = "../" * depth or "./"
        api = base + "../" * (self._path.count(b"/") - 1)
        initial = initial_request(relative_path, query, self._settings.datacenter)
        fetch = asyncio.create_task(self._initial_data(initial), name="console: page")
        assets = await self._load_assets()
        metrics.PAGES.inc()
        scripts = [assets.inline[name] for name in (COMMON, initial.module, MAIN) if name]

        async def parts() -> AsyncGenerator[StreamEvent]:
            for part in (HEAD, assets.inline[STYLE].element, *(script.element for script in scripts)):
                yield part
            yield body(base, api, assets.hash, self._page_settings(), await fetch)

        headers = (HTML, VARY, NO_CACHE, *_security_headers(scripts, [assets.inline[STYLE]]))
        if accepts_gzip(encodings):
            return StreamedResponse((GZIP, *headers), gzipped(parts()), is_finite=True)
        return StreamedResponse(headers, plain(parts()), is_finite=True)

    async def _initial_data(self, initial: InitialRequest) -> bytes:
        """Returns the page's initial request and its response as JSON. Returns empty bytes if there is no response within
        ``INITIAL_DATA_TIMEOUT_S``. The page then fetches the data itself, and the agent continues with the response meanwhile."""
        if not initial.list:
            return b""
        fetch = asyncio.create_task(self._fetch_initial_data(initial), name="console: initial data")
        self._fetches.add(fetch)
        fetch.add_done_callback(self._fetches.discard)
        done, _ = await asyncio.wait((fetch,), timeout=INITIAL_DATA_TIMEOUT_S)
        if not done:
            metrics.LATE_RESPONSES.inc()
            return b""
        return fetch.result()

    async def _fetch_initial_data(self, initial: InitialRequest) -> bytes:
        try:
            response = await self._get(initial.path, initial.query)
        except RostraError:
            return b""  # the page gets the same error, and shows the reason
        except Exception:
            log.exception("request failed", extra={"method": "GET", "path": initial.path})
            return b""
        if not isinstance(response, HttpResponse) or response.status != 200:
            return b""
        return msgspec.json.encode({"path": f"{initial.path}?{initial.query}", "answer": msgspec.Raw(response.body)})

    def _page_settings(self) -> dict[str, Any]:
        settings = self._settings
        return {
            "datacenter": settings.datacenter,
            "node": settings.node_name,
            "version": VERSION,
            "read_only": self._web_pages.read_only,
            "acl": self._has_acl,
            "acl_report_only": settings.acl_report_only,
            "secure_cluster": settings.is_secure_cluster,
            "replica": settings.console.is_at_replica,
            "domain": settings.domains[0].removesuffix("."),
            "dns_port": settings.console.dns_port,
            "dashboards": settings.console.dashboards,
        }


def _security_headers(scripts: Sequence[Inline] = (), styles: Sequence[Inline] = ()) -> tuple[Header, ...]:
    """Returns the security headers for a page with these inline elements, or for a file. The browser then runs no script from another
    origin, and never interprets text as markup."""
    allowed = (b"".join(b" " + element.source for element in elements) for elements in (scripts, styles))
    return (b"Content-Security-Policy", POLICY % tuple(allowed)), *_SECURITY_HEADERS


def _file(assets: Assets, version: str, name: str, headers: Mapping[str, str]) -> HttpResponse:
    """Serves a static file. During an upgrade, a page of another version may request a script, which would be incompatible. It gets a
    script that reloads the page instead."""
    asset = assets.files.get(name)
    if asset is not None and version != assets.hash and name.endswith(SCRIPT):
        asset = RELOAD_SCRIPT
    if asset is None:
        return text_response(404, "Web console file not found", (NO_CACHE,))
    caching = CACHE_FOREVER if version == assets.hash else NO_CACHE
    file_headers = ((b"Content-Type", asset.media_type), VARY, caching, *_security_headers())
    if len(asset.body) >= MIN_BYTES and accepts_gzip(headers.get("accept-encoding", "")):
        return HttpResponse(200, (GZIP, *file_headers), asset.gzipped)
    return HttpResponse(200, file_headers, asset.body)


def _redirect(location: bytes) -> HttpResponse:
    """Returns a redirect to a relative URL, which works behind any proxy."""
    return HttpResponse(302, ((b"Location", location), (b"Vary", b"Accept")))
