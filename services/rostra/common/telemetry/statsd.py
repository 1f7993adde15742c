"""Sends the metrics that have Consul's names to statsd and DogStatsD (https://github.com/statsd/statsd/blob/master/docs/metric_types.md,
https://docs.datadoghq.com/developers/dogstatsd/datagram_shell/).

Handling a request only updates numbers in memory. A timer sends what has changed, so a slow or missing server delays nothing.
"""

import asyncio
import logging
import math
import re
import socket
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from msgspec import Struct
from prometheus_client import Counter

from rostra.common.net.listening import UNIX
from rostra.common.part import Part
from rostra.common.telemetry.consul_names import Labels, MetricKind, Reading, readings

log = logging.getLogger("rostra.agent")

PERIOD_S: Final = 10.0
"""The interval between sends. It is the default aggregation interval of statsd and DogStatsD."""
DATAGRAM_BYTES: Final = 1400
SAMPLES_SENT: Final = 64
"""The most values of one sample that are sent in a period. If there were more, they carry a sample rate, so that the server's count is
right."""
_RESERVED: Final = re.compile(r"[\s:|@#,]")

FAILURES: Final = Counter("rostra_statsd_failures", "Intervals in which some metrics could not be sent", ["server"])


class StatsdSettings(Struct, frozen=True, kw_only=True):
    """Where and what to send. An empty address disables that server.

    ``hostname`` is prepended to the names of gauges for statsd. ``process`` is a label that distinguishes this process's runtime gauges
    from those of the node's other processes.
    """

    statsd_address: str = ""
    dogstatsd_address: str = ""
    tags: Sequence[str] = ()
    prefix: str = "consul"
    prefix_filter: Sequence[str] = ()
    filter_default: bool = True
    hostname: str = ""
    process: str = ""

    def allows(self, name: str) -> bool:
        """Whether ``prefix_filter`` allows a metric. The longest matching rule decides; of two rules with the same prefix, ``-`` wins."""
        rules = [rule for rule in self.prefix_filter if rule.startswith(("+", "-")) and name.startswith(rule[1:])]
        return max(rules, key=lambda rule: (len(rule), rule[0] == "-"))[0] == "+" if rules else self.filter_default


class _Point(NamedTuple):
    name: str
    labels: Labels
    value: str
    """The value with its type and rate: ``1.5|ms|@0.5``."""


class Statsd(Part):
    """The background task of a process that sends its metrics every ``PERIOD_S``. A reload may replace ``settings``."""

    name = "statsd"

    def __init__(self, settings: StatsdSettings) -> None:
        self.settings = settings
        self._sent: dict[tuple[str, Labels], float] = {}
        self._failing: set[str] = set()

    async def run(self) -> None:
        while True:
            await asyncio.sleep(PERIOD_S)
            await self.send()

    async def stop(self) -> None:
        await self.send()

    async def send(self) -> None:
        """Sends all gauges that have a value, and what was counted and measured since the last call."""
        settings = self.settings
        points = [point for reading in readings() for point in self._points(reading)]
        points = [point for point in points if settings.allows(_dotted(settings.prefix, point.name))]
        if settings.statsd_address:
            await self._send("statsd", settings.statsd_address, (_plain(point, settings) for point in points))
        if settings.dogstatsd_address:
            await self._send("dogstatsd", settings.dogstatsd_address, (_tagged(point, settings) for point in points))

    def _points(self, reading: Reading) -> Iterator[_Point]:
        name, labels = reading.name, reading.labels
        if reading.kind is MetricKind.GAUGE:
            if self.settings.process and name.startswith("runtime."):
                labels = (*labels, ("process", self.settings.process))
            if not math.isnan(reading.value):
                yield _Point(name, labels, f"{reading.value:f}|g")
            return
        total = reading.value if reading.kind is MetricKind.COUNTER else reading.count
        new = int(total - self._sent.get((name, labels), 0))
        self._sent[name, labels] = total
        if new > 0 and reading.kind is MetricKind.COUNTER:
            yield _Point(name, labels, f"{new}|c")
        elif new > 0 and (values := reading.latest[-new:]):
            values = values[:: math.ceil(len(values) / SAMPLES_SENT)]
            rate = f"|@{len(values) / new:.6f}" if len(values) < new else ""
            yield from (_Point(name, labels, f"{value:f}|ms{rate}") for value in values)

    async def _send(self, server: str, address: str, lines: Iterable[str]) -> None:
        """Sends the lines to one server. Resolves its name each time, because the address of a server in a container changes."""
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(PERIOD_S / 5):
                family, socket_address = await _resolve(address)
                with socket.socket(family, socket.SOCK_DGRAM) as sender:
                    sender.setblocking(False)
                    sender.connect(socket_address)
                    for datagram in _datagrams(lines):
                        await loop.sock_sendall(sender, datagram)
        except (OSError, UnicodeError) as error:
            FAILURES.labels(server).inc()
            if server not in self._failing:
                log.warning("failed to send metrics", extra={"server": address, "reason": str(error) or "timeout"})
            self._failing.add(server)
        else:
            self._failing.discard(server)


async def _resolve(address: str) -> tuple[int, str | tuple[object, ...]]:
    """Resolves an address to a socket family and address. IPv4 is preferred, because most servers listen only there."""
    if address.startswith(UNIX):
        return socket.AF_UNIX, address.removeprefix(UNIX)
    host, _, port = address.rpartition(":")
    found = await asyncio.get_running_loop().getaddrinfo(host.strip("[]") or "127.0.0.1", int(port), type=socket.SOCK_DGRAM)
    family, *_, socket_address = min(found, key=lambda each: each[0] != socket.AF_INET)
    return family, socket_address


def _dotted(*parts: str) -> str:
    return _RESERVED.sub("_", ".".join(filter(None, parts)))


def _plain(point: _Point, settings: StatsdSettings) -> str:
    """Formats a point for plain statsd.

    statsd has no labels, so their values are appended to the name. It treats a signed gauge value as a change, so a negative gauge is first
    set to 0.
    """
    is_gauge = point.value.endswith("|g")
    name = _dotted(settings.prefix, settings.hostname if is_gauge else "", point.name, *(value for _, value in point.labels))
    return f"{name}:0|g\n" * (is_gauge and point.value.startswith("-")) + f"{name}:{point.value}"


def _tagged(point: _Point, settings: StatsdSettings) -> str:
    tags = ",".join((*settings.tags, *(f"{label}:{_dotted(value)}" for label, value in point.labels if value)))
    return f"{_dotted(settings.prefix, point.name)}:{point.value}" + (f"|#{tags}" if tags else "")


def _datagrams(lines: Iterable[str]) -> Iterator[bytes]:
    datagram = b""
    for line in (f"{each}\n".encode() for each in lines):
        if datagram and len(datagram) + len(line) > DATAGRAM_BYTES:
            yield datagram
            datagram = b""
        datagram += line
    if datagram:
        yield datagram
