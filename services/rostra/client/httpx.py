"""Transports for httpx and httpx2, with which the host of a URL is the name of a service::

    from rostra.client.httpx import AsyncTransport  # for httpx2: rostra.client.httpx2

    http = httpx.AsyncClient(transport=AsyncTransport())
    answer = await http.get("http://shop/colour")

``calling`` decides which instance gets a request, and what is repeated. The request keeps its ``Host``, so that cookies, redirects and
certificates belong to the service, not to an instance. This is also the source of ``rostra.client.httpx2``. Each needs only its library.
"""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar, cast
from urllib.request import getproxies, proxy_bypass
from weakref import WeakSet

from rostra.client import forks, portal, sync
from rostra.client.arguments import checked
from rostra.client.calling import IDEMPOTENT, Call, Failure, Limits, service_in
from rostra.client.client import Client
from rostra.client.errors import ClientError, NotFound
from rostra.client.values import Instance

if TYPE_CHECKING or __name__ != "rostra.client.httpx2":
    import httpx
else:
    import httpx2 as httpx

__all__ = ["AsyncTransport", "Transport"]

POOL: Final = httpx.Limits(max_connections=100, max_keepalive_connections=20, keepalive_expiry=1.5)
"""Those of httpx, but idle connections end before gunicorn (2 s) and uvicorn (5 s) end them: a POST that meets such an end is lost."""
UNREACHED: Final = (httpx.ConnectError, httpx.ConnectTimeout)
BROKEN: Final = (httpx.ReadError, httpx.WriteError, httpx.RemoteProtocolError)
FAILURES: Final = (*UNREACHED, *BROKEN, httpx.ReadTimeout, httpx.WriteTimeout)
"""Of an instance. Other errors, such as a full pool, are those of the caller."""

Pool = TypeVar("Pool", httpx.HTTPTransport, httpx.AsyncHTTPTransport)


class _Base(Generic[Pool]):
    """What both transports do without waiting."""

    def __init__(self, kind: type[Pool], client: Client | None, limits: Limits, options: dict[str, Any]) -> None:
        self._kind: type[Pool] = kind
        self._given = client
        self._own: Client | None = None
        self._limits = limits
        self._trusts_environment = options.get("trust_env", True)
        verify = options.get("verify", True)
        if not isinstance(verify, ssl.SSLContext):  # once for all pools: it reads many certificates
            verify = httpx.create_ssl_context(verify, options.pop("cert", None), self._trusts_environment)
        self._options = {"limits": POOL, **options, "verify": verify}
        kind(**self._options)  # an unknown option fails here, not at the first request
        self._pools: dict[tuple[str, str], Pool] = {}
        self._owner: object = None
        self._calls: WeakSet[Call] = WeakSet()
        self._lock = forks.ThreadLock()

    def _call(self, request: httpx.Request) -> Call | None:
        """None if the request is not for a service."""
        if not isinstance(request, httpx.Request):
            raise TypeError("a client of httpx needs a transport from rostra.client.httpx, and one of httpx2 from rostra.client.httpx2")
        name = service_in(request.url.host, request.url.port) if request.url.scheme in ("http", "https") else None
        if name is None:
            return None
        is_repeatable = request.method in IDEMPOTENT and isinstance(request.stream, httpx.ByteStream)
        call = Call(self._client()._chooser, *name, self._limits, is_repeatable=is_repeatable)
        with self._lock.of_this_process():
            self._calls.add(call)
        return call

    def _client(self) -> Client:
        """Makes the transport's own at the first request, when the environment says where the agent is."""
        with self._lock.of_this_process():
            try:
                self._own = self._own or (None if self._given else Client())
            except ClientError as error:
                raise httpx.ConnectError(str(error)) from error
            return cast(Client, self._given or self._own)

    def _pool_for_service(self, request: httpx.Request) -> Pool:
        """A pool takes any connection to the right address. So each server name has its own: a certificate was checked for one name."""
        return self._pool(request.extensions["sni_hostname"] if request.url.scheme == "https" else "", "")

    def _pool_for_others(self, url: httpx.URL) -> Pool:
        """Follows ``HTTPS_PROXY`` and the like, which httpx does only for clients without a transport."""
        proxies = getproxies() if self._trusts_environment and "proxy" not in self._options else {}
        proxy = proxies.get(url.scheme) or proxies.get("all")
        if not proxy or proxy_bypass(url.netloc.decode()) or proxy_bypass(url.host):
            return self._pool("", "")
        return self._pool("", proxy if "://" in proxy else f"http://{proxy}")

    def _pool(self, server_name: str, proxy: str) -> Pool:
        with self._lock.of_this_process():
            self._forget_foreign_pools()
            if (server_name, proxy) not in self._pools:
                self._pools[server_name, proxy] = self._kind(**self._options, **({"proxy": proxy} if proxy else {}))  # type: ignore[arg-type]
            return self._pools[server_name, proxy]

    def _forget_foreign_pools(self) -> None:
        """Connections cannot be used in a forked child, or in another event loop, such as that of the next test."""
        owner = os.getpid(), asyncio.get_running_loop() if self._kind is httpx.AsyncHTTPTransport else None
        if owner != self._owner:
            self._pools, self._owner = {}, owner

    def _give_up_all(self) -> tuple[list[Pool], Client | None]:
        """Returns what is to be closed. Requests under way are not repeated; a later one begins anew."""
        with self._lock.of_this_process():
            self._forget_foreign_pools()
            for call in self._calls:
                call.is_ended = True
            pools, own = list(self._pools.values()), self._own
            self._pools, self._own = {}, None
        return pools, own


class Transport(_Base[httpx.HTTPTransport], httpx.BaseTransport):
    """For ``httpx.Client``. Sends a request for ``http://NAME/`` to a healthy instance of that service, and to another one if that fails
    and it is safe. Hosts with a dot or a port other than the scheme's, and ``localhost``, are reached as usual. It raises only the
    errors of httpx.

    ``client`` finds the instances, and stays open; by default the agent address comes from the environment. ``tries`` is the maximum number
    of instances that may see one request. ``wait`` is how long a request that reaches no instance looks for one. ``avoid`` is how long
    other instances are preferred to an instance that failed. The ``options`` are those of ``httpx.HTTPTransport``, such as ``verify``."""

    @checked
    def __init__(
        self, client: sync.Client | None = None, *, tries: int = 3, wait: float = 1.0, avoid: float = 10.0, **options: Any
    ) -> None:
        super().__init__(httpx.HTTPTransport, client._inner if client else None, Limits(tries, wait, avoid), options)

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        call = self._call(request)
        return self._pool_for_others(request.url).handle_request(request) if call is None else self._send(call, request)

    def close(self) -> None:
        pools, own = self._give_up_all()
        for pool in pools:
            pool.close()
        if own is not None:
            portal.run(own.close())

    @portal.in_use()  # a failover needs the list of instances
    def _send(self, call: Call, request: httpx.Request) -> httpx.Response:
        while True:
            attempt = _Try(call, request, call.next_instance() or _wait_for_instance(call, request))
            try:
                sent = attempt.request()
                response = self._pool_for_service(sent).handle_request(sent)
            except FAILURES as error:
                time.sleep(attempt.pause_after(error))
                continue
            if not attempt.is_repeated_after(response):
                return _Response(response, attempt, lambda: self._send(call, request))
            response.close()


class AsyncTransport(_Base[httpx.AsyncHTTPTransport], httpx.AsyncBaseTransport):
    """Like ``Transport``, for ``httpx.AsyncClient`` under asyncio."""

    @checked
    def __init__(self, client: Client | None = None, *, tries: int = 3, wait: float = 1.0, avoid: float = 10.0, **options: Any) -> None:
        super().__init__(httpx.AsyncHTTPTransport, client, Limits(tries, wait, avoid), options)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        call = self._call(request)
        return await (self._pool_for_others(request.url).handle_async_request(request) if call is None else self._send(call, request))

    async def aclose(self) -> None:
        pools, own = self._give_up_all()
        for pool in pools:
            await pool.aclose()
        if own is not None:
            await own.close()

    async def _send(self, call: Call, request: httpx.Request) -> httpx.Response:
        while True:
            attempt = _Try(call, request, call.next_instance() or await _await_instance(call, request))
            try:
                sent = attempt.request()
                with _as_errors_of_httpx():
                    response = await self._pool_for_service(sent).handle_async_request(sent)
            except FAILURES as error:
                await asyncio.sleep(attempt.pause_after(error))
                continue
            if not attempt.is_repeated_after(response):
                return _Response(response, attempt, lambda: self._send(call, request))
            await response.aclose()


def _wait_for_instance(call: Call, request: httpx.Request) -> Instance:
    try:
        return portal.run(_await_instance(call, request))
    except portal.Forked as error:
        raise httpx.ConnectError(str(error), request=request) from error


async def _await_instance(call: Call, request: httpx.Request) -> Instance:
    """Asks the agent, which may take as long as a connection may."""
    while True:
        try:
            return await call.chooser.choose(call.service, call.tag, request.extensions.get("timeout", {}).get("connect"))
        except ClientError as error:
            if not isinstance(error, NotFound) or (pause := call.pause_without_instance()) is None:
                raise httpx.ConnectError(str(error), request=request) from error
        await asyncio.sleep(pause)


@contextmanager
def _as_errors_of_httpx() -> Iterator[None]:
    """Converts two failures of a connection that the async half of httpx lets through."""
    try:
        yield
    except ssl.SSLError as error:
        raise httpx.ReadError(str(error)) from error
    except AttributeError as error:
        # uvloop has no socket for a connection that was reset just after it was made, and anyio looks at it before anything is sent.
        if error.obj is None and error.name in ("getpeername", "family"):
            raise httpx.ConnectError("the connection was reset at once") from error
        raise


class _Try(httpx.SyncByteStream, httpx.AsyncByteStream):
    """A request at one instance. It stands for the body too, to see whether any of it was taken."""

    def __init__(self, call: Call, request: httpx.Request, instance: Instance) -> None:
        self._call = call
        self._request = request
        self._instance = instance
        self._is_begun = False

    def __iter__(self) -> Iterator[bytes]:
        self._is_begun = True
        yield from cast(httpx.SyncByteStream, self._request.stream)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        self._is_begun = True
        async for part in cast(httpx.AsyncByteStream, self._request.stream):
            yield part

    def request(self) -> httpx.Request:
        """An instance without a port is reached at that of the scheme."""
        given = self._request
        try:
            url = given.url.copy_with(host=self._instance.address, port=self._instance.port or None)
        except httpx.InvalidURL as error:
            raise httpx.ConnectError(str(error)) from error
        extensions = {"sni_hostname": given.url.raw_host.decode().removesuffix("."), **given.extensions}
        return httpx.Request(given.method, url, headers=given.headers, stream=self, extensions=extensions)

    def pause_after(self, error: httpx.TransportError) -> float:
        """The time until the next try. If there is to be none, raises the error with the names of the service and the instance."""
        is_unreached = isinstance(error, UNREACHED) and not self._is_begun  # the source of a body can raise these too
        failure = Failure.UNREACHED if is_unreached else Failure.BROKEN if isinstance(error, BROKEN) else Failure.UNABLE
        if (pause := self._call.pause_after(self._instance, failure)) is None:
            where = f"{self._call.service} at {self._instance.address} port {self._instance.port}"
            raise type(error)(f"{where}: {str(error) or type(error).__name__}", request=self._request) from error
        return pause

    def is_repeated_after(self, response: httpx.Response) -> bool:
        is_unable = response.status_code == httpx.codes.SERVICE_UNAVAILABLE
        return is_unable and self._call.pause_after(self._instance, Failure.UNABLE) is not None


class _Response(httpx.Response):
    """Sends the request again if the body breaks off while it is read as a whole.

    A transport cannot know whether its caller streams, so it must not read ahead. httpx calls ``read`` for those that do not. By then it
    has acted on the status, so only a response with the same status can take the place of this one."""

    def __init__(self, head: httpx.Response, attempt: _Try, send: Callable[[], httpx.Response | Awaitable[httpx.Response]]) -> None:
        super().__init__(head.status_code, headers=head.headers, stream=head.stream, extensions=head.extensions)
        self._attempt = attempt
        self._send = send

    def __getstate__(self) -> dict[str, Any]:
        return {name: value for name, value in super().__getstate__().items() if name not in ("_attempt", "_send")}

    def read(self) -> bytes:
        try:
            return super().read()
        except FAILURES as error:
            self.close()
            self._attempt.pause_after(error)
            other = cast(httpx.Response, self._send())
            try:
                if other.status_code != self.status_code:
                    raise
                return self._become(other, other.read())
            finally:
                other.close()

    async def aread(self) -> bytes:
        try:
            with _as_errors_of_httpx():
                return await super().aread()
        except FAILURES as error:
            await self.aclose()
            self._attempt.pause_after(error)
            other = await cast(Awaitable[httpx.Response], self._send())
            try:
                if other.status_code != self.status_code:
                    raise
                return self._become(other, await other.aread())
            finally:
                await other.aclose()

    def _become(self, other: httpx.Response, content: bytes) -> bytes:
        self.headers, self.extensions, self._content = other.headers, other.extensions, content
        return content
