"""Connects to an HTTP server, such as a login provider or Kubernetes, directly or through a proxy. HTTPS uses a CONNECT tunnel."""

import os
import re
import ssl
from base64 import b64encode
from collections.abc import Iterable
from contextlib import suppress
from http import HTTPStatus
from typing import Final
from urllib.parse import SplitResult, unquote, urlsplit

from rostra.common.files.disk_threads import on_disk
from rostra.common.model.addresses import host_port
from rostra.common.net.client_tls import client_context
from rostra.common.net.http_exchange import request_bytes
from rostra.common.net.proxies import proxy_for
from rostra.common.net.urls import PORTS, ascii_authority
from rostra.connecting.streams import Streams, open_streams, write_if_open
from rostra.errors import Unavailable

MAX_HEAD: Final = 65_536
"""The maximum size in bytes of a proxy's response to CONNECT."""
_HEAD: Final = re.compile(rb"HTTP/1\.\d (\d{3})\b.*?\n\r?\n", re.DOTALL)


class ProxyError(Unavailable):
    """The proxy did not connect us to the server. The text names the proxy, but quotes neither its password nor its response."""


class HttpRoute:
    """The route to one HTTP server: direct, or through a proxy.

    ``proxy`` is the proxy's URL. If it is empty, the environment variables choose the proxy. With ``is_direct``, no proxy is used. Raises
    ``ProxyError`` if the proxy's URL is invalid.
    """

    def __init__(self, server: SplitResult, proxy: str = "", *, is_direct: bool = False) -> None:
        what = "the proxy" if proxy else f"the proxy in {server.scheme.upper()}_PROXY"
        proxy = proxy or proxy_for(server, os.environ)
        try:
            self._proxy = http_url(proxy, what) if proxy and not is_direct else None
        except Unavailable as error:
            raise ProxyError(str(error)) from None
        self.server = server

    @property
    def proxy_phrase(self) -> str:
        """The phrase that names the proxy in an error message, or an empty string if there is no proxy."""
        return f" through the proxy {self._proxy.hostname}" if self._proxy else ""

    def request(self, method: str, path: str, headers: Iterable[tuple[str, str]], body: bytes = b"") -> bytes:
        """Returns the whole request. Without a tunnel, the proxy gets the whole URL (RFC 9112, section 3.2.2)."""
        if self._proxy is None or self.server.scheme == "https":
            return request_bytes(method, path, headers, body)
        authority = ascii_authority(self.server.netloc.rpartition("@")[2])
        return request_bytes(method, f"http://{authority}{path}", [*headers, *_proxy_auth_headers(self._proxy)], body)

    async def open(self, tls: ssl.SSLContext | None, server_name: str = "") -> Streams:
        """Returns a connection for one ``request``. An HTTPS server needs ``tls``. Raises ``OSError`` or ``ProxyError``."""
        host, port = endpoint(self.server)
        if self.server.scheme == "http":
            return await (_connect_to_proxy(self._proxy) if self._proxy else open_streams(host, port))
        assert tls is not None
        if self._proxy is None:
            return await open_streams(host, port, ssl=tls, server_hostname=server_name or host)
        reader, writer = await _connect_to_proxy(self._proxy)
        try:
            await _tunnel((reader, writer), self._proxy, host_port(host, port))
            await writer.start_tls(tls, server_hostname=server_name or host)
        except BaseException:
            writer.transport.abort()
            raise
        return reader, writer


def http_url(text: str, what: str) -> SplitResult:
    """Parses a URL. Raises ``Unavailable``, which does not quote the URL, because it may have a password."""
    with suppress(ValueError):
        url = urlsplit(text)
        if url.scheme in PORTS and url.hostname and url.port != 0 and url.hostname.encode("idna"):
            return url
    raise Unavailable(f"{what} must be a URL that starts with https:// or http://")


def endpoint(url: SplitResult) -> tuple[str, int]:
    """Returns the host in ASCII, and the port."""
    return ascii_authority(url.hostname or ""), url.port or PORTS[url.scheme]


async def _connect_to_proxy(proxy: SplitResult) -> Streams:
    tls = await on_disk(client_context) if proxy.scheme == "https" else None
    try:
        return await open_streams(*endpoint(proxy), ssl=tls)
    except OSError as error:
        raise ProxyError(f"the proxy {proxy.hostname} cannot be reached: {error}") from None


async def _tunnel(streams: Streams, proxy: SplitResult, server: str) -> None:
    """Requests a CONNECT tunnel (RFC 9110, section 9.3.6). Raises ``ProxyError`` if the proxy refuses or sends extra bytes, because bytes
    left in the reader would later be mistaken for data that TLS has verified."""
    reader, writer = streams
    write_if_open(
        writer, "\r\n".join([f"CONNECT {server} HTTP/1.1", f"Host: {server}", *map(": ".join, _proxy_auth_headers(proxy)), "", ""]).encode()
    )
    received = b""
    while (head := _HEAD.match(received, 0, MAX_HEAD)) is None:
        data = b""
        with suppress(OSError):
            data = await reader.read(MAX_HEAD + 1)
        if not data or len(received) > MAX_HEAD:
            raise ProxyError(f"the proxy {proxy.hostname} did not send an HTTP response")
        received += data
    status = int(head[1])
    if not 200 <= status < 300:
        phrase = f" {HTTPStatus(status).phrase}" if status in set(HTTPStatus) else ""
        raise ProxyError(f"the proxy {proxy.hostname} returned status {status}{phrase}")
    if head.end() < len(received):
        raise ProxyError(f"the proxy {proxy.hostname} sent data before the TLS handshake")


def _proxy_auth_headers(proxy: SplitResult) -> list[tuple[str, str]]:
    secret = unquote(f"{proxy.username}:{proxy.password or ''}").encode()
    return [("Proxy-Authorization", f"Basic {b64encode(secret).decode()}")] if proxy.username else []
