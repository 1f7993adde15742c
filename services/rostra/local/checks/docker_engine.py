"""Client of the Docker Engine API. The environment variables of Docker's command line select the engine
(https://docs.docker.com/reference/cli/docker/#environment-variables).

``DOCKER_HOST`` is ``unix://PATH`` or ``tcp://HOST:PORT``. If ``DOCKER_TLS_VERIFY`` is set, TCP is used with TLS; ``ca.pem``, ``cert.pem``
and ``key.pem`` come from the directory ``DOCKER_CERT_PATH``, or else ``~/.docker``. Response bodies are written to a ``Tail``, a buffer
that keeps only the last bytes and counts all of them.
"""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from rostra.common.files.disk_threads import on_disk
from rostra.common.net.client_tls import client_context
from rostra.common.net.http_exchange import Response, Tail, exchange, request_bytes
from rostra.connecting.streams import Streams
from rostra.local.checks.dialing import Dialer, DialError, Tls, reason

DEFAULT_HOST: Final = "unix:///var/run/docker.sock"
PORT: Final = 2375
TLS_PORT: Final = 2376
RESPONSE_MAX: Final = 1 << 16


class DockerEngine:
    """Client of one engine. Each request has its own connection."""

    def __init__(self, environment: Mapping[str, str], dialer: Dialer) -> None:
        self._host = environment.get("DOCKER_HOST") or DEFAULT_HOST
        self._has_tls = bool(environment.get("DOCKER_TLS_VERIFY"))
        self._certificates = Path(environment.get("DOCKER_CERT_PATH") or "~/.docker")
        self._dialer = msgspec.structs.replace(dialer, own=None)  # the engine has its own certificates
        self._tls: Tls | None = None

    async def call(self, method: str, path: str, body: object = None) -> tuple[int, dict[str, Any]]:
        """Returns the status and the JSON object of the response; the object is empty if the response has none. Raises ``DialError``,
        ``ExchangeError`` and ``OSError``."""
        tail = Tail(RESPONSE_MAX)
        status = await self.stream(method, path, body, tail, limit=RESPONSE_MAX)
        try:
            response = msgspec.json.decode(tail.text or "{}")
        except msgspec.DecodeError:
            response = {}
        return status, response if isinstance(response, dict) else {}

    async def stream(self, method: str, path: str, body: object, tail: Tail, *, limit: int | None = None) -> int:
        """Returns the status, and writes the body to ``tail``: all of it, or a little more than ``limit`` bytes."""
        return (await self._exchange(method, path, body, tail, limit)).status

    async def get(self, path: str, tail: Tail, *, limit: int | None = None) -> Response:
        """Like ``stream``, for a GET. The result also says whether the body is complete."""
        return await self._exchange("GET", path, None, tail, limit)

    async def _exchange(self, method: str, path: str, body: object, tail: Tail, limit: int | None) -> Response:
        payload = b"" if body is None else msgspec.json.encode(body)
        request = request_bytes(method, path, [("Host", "docker"), ("Content-Type", "application/json")], payload)
        response = Response(tail)
        await exchange(await self._connect(), request, response, limit=limit)
        return response

    async def _connect(self) -> Streams:
        scheme, separator, path = self._host.partition("://")
        if scheme == "unix" or not separator:
            path = path or self._host
            try:
                return await asyncio.open_unix_connection(path)
            except OSError as error:
                raise DialError(f"dial unix {path}: {reason(error)}") from None
        try:
            parts = urlsplit(self._host)
            host, port = parts.hostname, parts.port or (TLS_PORT if self._has_tls else PORT)
        except ValueError:
            host = None
        if scheme not in ("tcp", "http") or not host:
            raise DialError(f'DOCKER_HOST is "{self._host}": only unix://PATH and tcp://HOST:PORT are supported')
        if self._has_tls and self._tls is None:
            self._tls = await on_disk(_client_tls, self._certificates)
        return await self._dialer.connect(host, port, self._tls)


class Lines(Tail):
    """Calls ``on_line`` with each line of a body as it arrives. Lines are truncated to ``limit`` bytes."""

    def __init__(self, on_line: Callable[[bytes], None], limit: int) -> None:
        super().__init__(limit)
        self._on_line = on_line

    def write(self, data: bytes) -> None:
        self.total += len(data)
        *ends, rest = data.split(b"\n")
        for end in ends:
            self._on_line(bytes(self._buffer + end)[: self._limit])
            self._buffer.clear()
        self._buffer += rest[: self._limit - len(self._buffer)]


def _client_tls(directory: Path) -> Tls:
    try:
        directory = directory.expanduser()
        context = client_context(ca_file=str(directory / "ca.pem"))
        context.load_cert_chain(directory / "cert.pem", directory / "key.pem")
    except (OSError, RuntimeError) as error:  # RuntimeError: the user has no home directory
        why = reason(error).removeprefix("connect: ")
        raise DialError(f"DOCKER_TLS_VERIFY is set, but ca.pem, cert.pem and key.pem in {directory} cannot be used: {why}") from None
    return Tls(context=context)
