"""Metrics of the process, and the HTTP door (``-metrics-addr``) that serves them together with liveness and readiness.

``/metrics`` has the text format of Prometheus. ``/health/live`` answers 200 while the event loop runs; it does not depend on a leader.
``/health/ready`` answers 200 if every role is ready, otherwise 503 with the names of the roles that are not.
"""

from __future__ import annotations

import asyncio
import errno
import os
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

import prometheus_client
from prometheus_client import Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import REGISTRY, Collector

from rostra.errors import AddressTaken, RostraError

TEXT_FORMAT: Final = "text/plain; version=0.0.4; charset=utf-8"
"""The version of Prometheus' text format that every client supports. Version 1.0.0 differs only in names that rostra does not use."""
REQUEST_TIMEOUT_S: Final = 5.0
MAX_HEAD_BYTES: Final = 8192
_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?(ms)?")


def expose_stats(role: str, stats: Callable[[], Mapping[str, Mapping[str, str]]]) -> Callable[[], None]:
    """Exposes the numbers of a role as metrics. Returns a function that removes them."""
    collector = StatsCollector(role, stats)
    REGISTRY.register(collector)
    return lambda: REGISTRY.unregister(collector)


class StatsCollector(Collector):
    """The numbers of a role as metrics ``rostra_<role>_<number>{group="…"}``, read at each request. Values such as ``1.5ms`` are in
    milliseconds."""

    def __init__(self, role: str, stats: Callable[[], Mapping[str, Mapping[str, str]]]) -> None:
        self._role = role
        self._stats = stats

    def collect(self) -> Iterable[Metric]:
        families: dict[str, GaugeMetricFamily] = {}
        for group, numbers in self._stats().items():
            for name, value in numbers.items():
                if not _NUMBER.fullmatch(value):
                    continue
                family = families.setdefault(
                    name, GaugeMetricFamily(f"rostra_{self._role}_{name}", f"{name} of the role {self._role}", labels=["group"])
                )
                family.add_metric([group], float(value.removesuffix("ms")))
        return families.values()


class MetricsDoor:
    """An HTTP server for GET requests without a body, with one request for each connection."""

    def __init__(self, address: str, readiness: Mapping[str, Callable[[], bool]]) -> None:
        self._address = address
        self._readiness = readiness
        self._as_text = prometheus_client.generate_latest  # loaded at the start: this port will need it
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        host, _, port = self._address.rpartition(":")
        try:
            self._server = await asyncio.start_server(self._serve, host.strip("[]") or "127.0.0.1", int(port), limit=MAX_HEAD_BYTES)
        except (OSError, ValueError) as error:
            reason = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else error
            kind = AddressTaken if isinstance(error, OSError) and error.errno == errno.EADDRINUSE else RostraError
            raise kind(f"metrics port: cannot listen on {self._address}: {reason}") from None

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()

    async def metrics(self) -> bytes:
        return self._as_text()

    def not_ready(self) -> list[str]:
        return [role for role, ready in self._readiness.items() if not ready()]

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                head = await reader.readuntil(b"\r\n\r\n")
                status, content_type, body = await self._answer(head.split(b" ", 2)[1].split(b"?")[0])
                headers = f"Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\nConnection: close"
                writer.write(f"HTTP/1.1 {status}\r\n{headers}\r\n\r\n".encode() + body)
                await writer.drain()
        except (TimeoutError, OSError, IndexError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
            pass  # not an HTTP request, or the client has closed the connection
        finally:
            writer.close()

    async def _answer(self, path: bytes) -> tuple[str, str, bytes]:
        match path:
            case b"/metrics":
                return "200 OK", TEXT_FORMAT, await self.metrics()
            case b"/health/live":
                return "200 OK", "text/plain", b"alive\n"
            case b"/health/ready":
                if waiting := self.not_ready():
                    return "503 Service Unavailable", "text/plain", f"not ready: {', '.join(waiting)}\n".encode()
                return "200 OK", "text/plain", b"ready\n"
            case _:
                return "404 Not Found", "text/plain", b"/metrics /health/live /health/ready\n"
