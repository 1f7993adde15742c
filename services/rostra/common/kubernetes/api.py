"""A minimal client that gets, lists and watches objects in the Kubernetes API
(https://kubernetes.io/docs/reference/using-api/api-concepts/).

Each request uses its own connection. Failures raise ``Unavailable`` or ``OSError``.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import urlencode

import msgspec
from msgspec import Raw, Struct

from rostra.common.files.disk_threads import on_disk
from rostra.common.kubernetes.kubeconfig import ApiAccess, read_access
from rostra.common.model.addresses import host_port
from rostra.common.net.http_exchange import ExchangeError, Response, Tail, exchange
from rostra.common.net.http_route import HttpRoute, endpoint, http_url
from rostra.errors import Unavailable

ITEMS_PER_REQUEST: Final = 100
MAX_BYTES: Final = 64 << 20
"""The maximum size of one page or one event."""
TIMEOUT_S: Final = 20.0
WATCH_S: Final = 40
"""The time after which the API server closes a watch. A connection that has died silently is thus noticed ``TIMEOUT_S`` later."""


class Expired(Unavailable):
    """Status 410: the API server no longer has the resource version from which a watch or a list should continue."""


class _Version(Struct, rename={"version": "resourceVersion", "rest": "continue"}):
    version: str = ""
    rest: str = ""


class _Page[T](Struct):
    metadata: _Version
    items: list[T] | None


class _Event(Struct):
    type: str
    object: Raw


class _Versioned(Struct):
    metadata: _Version


class _Status(Struct):
    code: int = 0
    message: str = ""


class Api:
    """The client. ``kubeconfig`` is the path of a kubeconfig; if it is empty, the pod's service account is used."""

    def __init__(self, kubeconfig: str) -> None:
        self._kubeconfig = kubeconfig
        self._cached_access: ApiAccess | None = None

    async def read[T](self, path: str, kind: type[T], timeout_s: float) -> T:
        """Returns one object."""
        return _decoded(await self._get(path, {}, timeout_s), kind)

    async def pages[T](self, path: str, query: Mapping[str, str], kind: type[T]) -> AsyncIterator[tuple[Sequence[T], str]]:
        """Yields the items of each page, with the resource version of the list."""
        rest = ""
        while True:
            body = await self._get(path, {**query, "limit": str(ITEMS_PER_REQUEST), "continue": rest}, TIMEOUT_S)
            page = _decoded(body, _Page[kind])  # type: ignore[valid-type]
            yield page.items or (), page.metadata.version
            if not (rest := page.metadata.rest):
                return

    async def watch[T](self, path: str, query: Mapping[str, str], kind: type[T], version: str, on_change: Callable[[T, bool], None]) -> str:
        """Calls the callback with ``(item, exists)`` for each change after ``version``, until the server closes the watch. Returns the
        version from which the next watch continues."""

        def on_line(line: bytes) -> None:
            nonlocal version
            event = _decoded(line, _Event)
            if event.type == "ERROR":
                raise _refusal(_decoded(event.object, _Status))
            if event.type != "BOOKMARK":
                on_change(_decoded(event.object, kind), event.type != "DELETED")
            version = _decoded(event.object, _Versioned).metadata.version

        watching = {"watch": "true", "allowWatchBookmarks": "true", "resourceVersion": version, "timeoutSeconds": str(WATCH_S)}
        await self._get(path, {**query, **watching}, WATCH_S + TIMEOUT_S, _Lines(on_line))
        return version

    async def _get(self, path: str, query: Mapping[str, str], timeout_s: float, lines: _Lines | None = None) -> bytes:
        # Files are read for each request, because their tokens are rotated. A plugin's credentials are cached until a request fails.
        cached, self._cached_access = self._cached_access, None
        access = cached or await on_disk(read_access, self._kubeconfig)
        route = HttpRoute(http_url(access.server, "the cluster's server address"), access.proxy)
        try:
            async with asyncio.timeout(timeout_s):
                response = await _request(route, access, f"{path}?{urlencode(query)}", lines)
        except TimeoutError:
            raise Unavailable(f"Kubernetes did not respond within {timeout_s:g} s{route.proxy_phrase}") from None
        except ExchangeError as error:
            raise Unavailable(f"no response from Kubernetes: {error}") from None
        # The cached credentials may have expired, so try once more with new ones.
        if response.status == 401 and cached is not None:
            return await self._get(path, query, timeout_s, lines)
        if response.status != 200:
            status = _Status(message=response.status_line[4:])
            with suppress(Unavailable):
                status = _decoded(response.tail.data, _Status)
            raise _refusal(_Status(response.status, status.message))
        if lines is not None and lines.error is not None:
            raise lines.error
        if lines is None and not response.is_complete:  # a load balancer may close an idle watch, which then resumes
            raise Unavailable(f"the response from Kubernetes was truncated after {response.tail.total} bytes")
        self._cached_access = access if access.is_from_plugin else None
        return response.tail.data


class _Lines(Tail):
    """Calls a callback for each line of a response body. The body parser stops at an exception but discards it, so the exception is stored
    in ``error``. It replaces the response's ``Tail``, the buffer that would otherwise keep the body."""

    def __init__(self, on_line: Callable[[bytes], None]) -> None:
        super().__init__(0)
        self.error: Exception | None = None
        self._on_line = on_line
        self._partial_line = bytearray()

    def write(self, data: bytes) -> None:
        self.total += len(data)
        *ends, rest = data.split(b"\n")
        try:
            for end in ends:
                self._on_line(bytes(self._partial_line) + end)
                self._partial_line.clear()
            self._partial_line += rest
            if len(self._partial_line) > MAX_BYTES:
                raise Unavailable(f"a Kubernetes event exceeds the limit of {MAX_BYTES} bytes")
        except Exception as error:
            self.error = error
            raise


def _decoded[T](data: bytes | Raw, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except (ValueError, RecursionError, msgspec.DecodeError) as error:
        raise Unavailable(f"invalid response from Kubernetes: {error}") from None


def _refusal(status: _Status) -> Unavailable:
    return (Expired if status.code == 410 else Unavailable)(f"Kubernetes returned status {status.code}: {status.message[:500]}")


async def _request(route: HttpRoute, access: ApiAccess, target: str, lines: _Lines | None) -> Response:
    headers = [("Host", host_port(*endpoint(route.server))), ("Accept", "application/json"), ("User-Agent", "rostra")]
    if access.token:
        headers.append(("Authorization", f"Bearer {access.token}"))
    response = Response(Tail(MAX_BYTES))

    def wants_body() -> bool:
        if lines is not None and response.status == 200:
            response.tail = lines
        return True

    request = route.request("GET", route.server.path.rstrip("/") + target, headers)
    streams = await route.open(access.tls, access.server_name)
    await exchange(streams, request, response, limit=MAX_BYTES if lines is None else None, wants_body=wants_body)
    return response
