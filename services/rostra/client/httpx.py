"""Transports for httpx and httpx2 that treat the host of a URL as a service name::

    from rostra.client.httpx import AsyncTransport  # for httpx2: rostra.client.httpx2

    http = httpx.AsyncClient(transport=AsyncTransport())
    response = await http.get("http://shop/colour")

A ``Call`` (from ``retry_policy``) is the retry state of one request. It decides which instance gets a request, and what is retried. The
request keeps its ``Host``, so that cookies, redirects and certificates belong to the service, not to an instance.

``rostra.client.httpx2`` runs this same source. Each of the two modules needs only its own library.
"""

import asyncio
import os
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final, cast
from urllib.request import getproxies, proxy_bypass
from weakref import WeakSet

from rostra.client import forks, portal, sync
from rostra.client.arguments import checked
from rostra.client.client import Client
from rostra.client.errors import ClientError, NotFound
from rostra.client.retry_policy import IDEMPOTENT, Call, Failure, Limits, service_in
from rostra.client.values import Instance

if TYPE_CHECKING or __name__ != "rostra.client.httpx2":
    import httpx
else:
    import httpx2 as httpx

__all__ = ["AsyncTransport", "Transport"]

POOL_LIMITS: Final = httpx.Limits(max_connections=100, max_keepalive_connections=20, keepalive_expiry=1.5)
"""The default limits of httpx, except that idle connections are closed before gunicorn (2 s) or uvicorn (5 s) would close them. A POST that
races with such a close is lost."""
CONNECT_ERRORS: Final = (httpx.ConnectError, httpx.ConnectTimeout)
BROKEN_CONNECTION_ERRORS: Final = (httpx.ReadError, httpx.WriteError, httpx.RemoteProtocolError)
INSTANCE_ERRORS: Final = (*CONNECT_ERRORS, *BROKEN_CONNECTION_ERRORS, httpx.ReadTimeout, httpx.WriteTimeout)
"""The errors that are blamed on an instance. Other errors, such as a full pool, originate in the caller's process."""


class _BaseTransport[Pool: (httpx.HTTPTransport, httpx.AsyncHTTPTransport)]:
    """The non-blocking logic that the synchronous and the asynchronous transport share."""

    def __init__(self, pool_class: type[Pool], client: Client | None, limits: Limits, options: dict[str, Any]) -> None:
        self._pool_class: type[Pool] = pool_class
        self._given_client = client
        self._own_client: Client | None = None
        self._limits = limits
        self._trusts_environment = options.get("trust_env", True)
        verify = options.get("verify", True)
        if not isinstance(verify, ssl.SSLContext):  # create it once for all pools, because it reads many certificates
            verify = httpx.create_ssl_context(verify, options.pop("cert", None), self._trusts_environment)
        self._options = {"limits": POOL_LIMITS, **options, "verify": verify}
        pool_class(**self._options)  # an unknown option fails here, not at the first request
        self._pools: dict[tuple[str, str], Pool] = {}
        self._owner: object = None
        """The process ID and the event loop in which the pools were created."""
        self._calls: WeakSet[Call] = WeakSet()
        self._lock = forks.ThreadLock()

    def _call(self, request: httpx.Request) -> Call | None:
        """Returns the retry state for a request to a service, or None if the URL does not name a service."""
        if not isinstance(request, httpx.Request):
            raise TypeError("import the transport for httpx from rostra.client.httpx, and for httpx2 from rostra.client.httpx2")
        name = service_in(request.url.host, request.url.port) if request.url.scheme in ("http", "https") else None
        if name is None:
            return None
        is_repeatable = request.method in IDEMPOTENT and isinstance(request.stream, httpx.ByteStream)
        call = Call(self._client()._chooser, *name, self._limits, is_repeatable=is_repeatable)
        with self._lock.of_this_process():
            self._calls.add(call)
        return call

    def _client(self) -> Client:
        """Returns the client that the user passed, or the transport's own. That one is created at the first request, so that the agent's
        address is read from the environment only then."""
        with self._lock.of_this_process():
            try:
                self._own_client = self._own_client or (None if self._given_client else Client())
            except ClientError as error:
                raise httpx.ConnectError(str(error)) from error
            return cast(Client, self._given_client or self._own_client)

    def _pool_for_service(self, request: httpx.Request) -> Pool:
        """Returns the connection pool for the request's TLS server name. A pool reuses any connection to the same address, but a
        certificate was verified for only one name, so each name needs its own pool."""
        return self._pool(request.extensions["sni_hostname"] if request.url.scheme == "https" else "", "")

    def _pool_for_others(self, url: httpx.URL) -> Pool:
        """Returns the pool for a URL that is not a service. Honours ``HTTPS_PROXY`` and similar variables, which httpx does only for
        clients without a custom transport."""
        proxies = getproxies() if self._trusts_environment and "proxy" not in self._options else {}
        proxy = proxies.get(url.scheme) or proxies.get("all")
        if not proxy or proxy_bypass(url.netloc.decode()) or proxy_bypass(url.host):
            return self._pool("", "")
        return self._pool("", proxy if "://" in proxy else f"http://{proxy}")

    def _pool(self, server_name: str, proxy: str) -> Pool:
        with self._lock.of_this_process():
            self._forget_foreign_pools()
            if (server_name, proxy) not in self._pools:
                self._pools[server_name, proxy] = self._pool_class(**self._options, **({"proxy": proxy} if proxy else {}))  # type: ignore[arg-type]
            return self._pools[server_name, proxy]

    def _forget_foreign_pools(self) -> None:
        """Drops the pools of another process or event loop. Their connections are unusable in a forked child, or in a new loop such as that
        of the next test."""
        owner = os.getpid(), asyncio.get_running_loop() if self._pool_class is httpx.AsyncHTTPTransport else None
        if owner != self._owner:
            self._pools, self._owner = {}, owner

    def _detach_all(self) -> tuple[list[Pool], Client | None]:
        """Resets the transport, and returns the pools and the client that the caller must close. Requests in progress are not retried; a
        later request creates new pools."""
        with self._lock.of_this_process():
            self._forget_foreign_pools()
            for call in self._calls:
                call.is_closed = True
            pools, own = list(self._pools.values()), self._own_client
            self._pools, self._own_client = {}, None
        return pools, own


class Transport(_BaseTransport[httpx.HTTPTransport], httpx.BaseTransport):
    """A transport for ``httpx.Client``. Sends a request for ``http://NAME/`` to a healthy instance of that service, and to another one if
    that fails and it is safe. Hosts with a dot or a port other than the scheme's, and ``localhost``, are reached as usual. It raises only
    the errors of httpx.

    ``client`` finds the instances, and stays open; by default the agent address comes from the environment. ``tries`` is the maximum number
    of instances that may see one request. ``wait`` is how long a request that reaches no instance waits for one. ``avoid`` is how long
    other instances are preferred to an instance that failed. The ``options`` are those of ``httpx.HTTPTransport``, such as ``verify``.
    """

    @checked
    def __init__(
        self, client: sync.Client | None = None, *, tries: int = 3, wait: float = 1.0, avoid: float = 10.0, **options: Any
    ) -> None:
        super().__init__(httpx.HTTPTransport, client._inner if client else None, Limits(tries, wait, avoid), options)

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        call = self._call(request)
        return self._pool_for_others(request.url).handle_request(request) if call is None else self._send(call, request)

    def close(self) -> None:
        pools, own = self._detach_all()
        for pool in pools:
            pool.close()
        if own is not None:
            portal.run(own.close())

    @portal.in_use()  # keeps the background event loop running, so that the cached list of instances stays current for a failover
    def _send(self, call: Call, request: httpx.Request) -> httpx.Response:
        while True:
            attempt = _Attempt(call, request, call.next_instance() or _wait_for_instance(call, request))
            try:
                sent = attempt.request()
                response = self._pool_for_service(sent).handle_request(sent)
            except INSTANCE_ERRORS as error:
                time.sleep(attempt.pause_after(error))
                continue
            if not attempt.should_retry_after(response):
                return _Response(response, attempt, lambda: self._send(call, request))
            response.close()


class AsyncTransport(_BaseTransport[httpx.AsyncHTTPTransport], httpx.AsyncBaseTransport):
    """Like ``Transport``, for ``httpx.AsyncClient`` under asyncio."""

    @checked
    def __init__(self, client: Client | None = None, *, tries: int = 3, wait: float = 1.0, avoid: float = 10.0, **options: Any) -> None:
        super().__init__(httpx.AsyncHTTPTransport, client, Limits(tries, wait, avoid), options)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        call = self._call(request)
        return await (self._pool_for_others(request.url).handle_async_request(request) if call is None else self._send(call, request))

    async def aclose(self) -> None:
        pools, own = self._detach_all()
        for pool in pools:
            await pool.aclose()
        if own is not None:
            await own.close()

    async def _send(self, call: Call, request: httpx.Request) -> httpx.Response:
        while True:
            attempt = _Attempt(call, request, call.next_instance() or await _await_instance(call, request))
            try:
                sent = attempt.request()
                with _as_errors_of_httpx():
                    response = await self._pool_for_service(sent).handle_async_request(sent)
            except INSTANCE_ERRORS as error:
                await asyncio.sleep(attempt.pause_after(error))
                continue
            if not attempt.should_retry_after(response):
                return _Response(response, attempt, lambda: self._send(call, request))
            await response.aclose()


def _wait_for_instance(call: Call, request: httpx.Request) -> Instance:
    """Blocks on ``_await_instance``, which runs in the background event loop (``portal``) of the synchronous clients."""
    try:
        return portal.run(_await_instance(call, request))
    except portal.Forked as error:
        raise httpx.ConnectError(str(error), request=request) from error


async def _await_instance(call: Call, request: httpx.Request) -> Instance:
    """Gets an instance from the agent, within the request's connect timeout."""
    while True:
        try:
            return await call.chooser.choose(call.service, call.tag, request.extensions.get("timeout", {}).get("connect"))
        except ClientError as error:
            if not isinstance(error, NotFound) or (pause := call.pause_without_instance()) is None:
                raise httpx.ConnectError(str(error), request=request) from error
        await asyncio.sleep(pause)


@contextmanager
def _as_errors_of_httpx() -> Generator[None]:
    """Converts two connection failures that the async code of httpx does not wrap in its own errors."""
    try:
        yield
    except ssl.SSLError as error:
        raise httpx.ReadError(str(error)) from error
    except AttributeError as error:
        # uvloop has no socket for a connection that was reset just after it was opened, and anyio inspects the socket before anything is
        # sent.
        if error.obj is None and error.name in ("getpeername", "family"):
            raise httpx.ConnectError("the connection was reset immediately after it was opened") from error
        raise


class _Attempt(httpx.SyncByteStream, httpx.AsyncByteStream):
    """One attempt to send a request to one instance. It also wraps the request body, to detect whether any of it was consumed."""

    def __init__(self, call: Call, request: httpx.Request, instance: Instance) -> None:
        self._call = call
        self._request = request
        self._instance = instance
        self._is_body_started = False

    def __iter__(self) -> Iterator[bytes]:
        self._is_body_started = True
        yield from cast(httpx.SyncByteStream, self._request.stream)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        self._is_body_started = True
        async for part in cast(httpx.AsyncByteStream, self._request.stream):
            yield part

    def request(self) -> httpx.Request:
        """Returns a copy of the request, addressed to the instance. An instance without a port is reached at the scheme's default port."""
        given = self._request
        try:
            url = given.url.copy_with(host=self._instance.address, port=self._instance.port or None)
        except httpx.InvalidURL as error:
            raise httpx.ConnectError(str(error)) from error
        extensions = {"sni_hostname": given.url.raw_host.decode().removesuffix("."), **given.extensions}
        return httpx.Request(given.method, url, headers=given.headers, stream=self, extensions=extensions)

    def pause_after(self, error: httpx.TransportError) -> float:
        """Returns the seconds to pause before the next attempt. If there is no retry, raises the error again, naming the service and the
        instance."""
        # the iterator that produces the body can raise these errors too
        is_unreached = isinstance(error, CONNECT_ERRORS) and not self._is_body_started
        failure = (
            Failure.UNREACHED if is_unreached else Failure.BROKEN if isinstance(error, BROKEN_CONNECTION_ERRORS) else Failure.UNAVAILABLE
        )
        if (pause := self._call.pause_after(self._instance, failure)) is None:
            where = f"{self._call.service} at {self._instance.address} port {self._instance.port}"
            raise type(error)(f"{where}: {str(error) or type(error).__name__}", request=self._request) from error
        return pause

    def should_retry_after(self, response: httpx.Response) -> bool:
        """Whether the status is 503, and the retry policy allows another attempt."""
        is_unavailable = response.status_code == httpx.codes.SERVICE_UNAVAILABLE
        return is_unavailable and self._call.pause_after(self._instance, Failure.UNAVAILABLE) is not None


class _Response(httpx.Response):
    """A response that sends the request again if the connection breaks while the whole body is being read.

    A transport cannot know whether its caller streams the body, so it must not read ahead. httpx calls ``read`` for callers that do not
    stream. By then httpx has acted on the status, so only a response with the same status can replace this one.
    """

    def __init__(self, head: httpx.Response, attempt: _Attempt, send: Callable[[], httpx.Response | Awaitable[httpx.Response]]) -> None:
        super().__init__(head.status_code, headers=head.headers, stream=head.stream, extensions=head.extensions)
        self._attempt = attempt
        self._send = send

    def __getstate__(self) -> dict[str, Any]:
        return {name: value for name, value in super().__getstate__().items() if name not in ("_attempt", "_send")}

    def read(self) -> bytes:
        try:
            return super().read()
        except INSTANCE_ERRORS as error:
            self.close()
            self._attempt.pause_after(error)
            other = cast(httpx.Response, self._send())
            try:
                if other.status_code != self.status_code:
                    raise
                return self._replace_with(other, other.read())
            finally:
                other.close()

    async def aread(self) -> bytes:
        try:
            with _as_errors_of_httpx():
                return await super().aread()
        except INSTANCE_ERRORS as error:
            await self.aclose()
            self._attempt.pause_after(error)
            other = await cast(Awaitable[httpx.Response], self._send())
            try:
                if other.status_code != self.status_code:
                    raise
                return self._replace_with(other, await other.aread())
            finally:
                await other.aclose()

    def _replace_with(self, other: httpx.Response, content: bytes) -> bytes:
        self.headers, self.extensions, self._content = other.headers, other.extensions, content
        return content
