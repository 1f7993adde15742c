"""The clients of ``many_watches.py``: watchers over HTTP and gRPC, and a process that reads beside them."""

import asyncio
import itertools
import socket
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from multiprocessing.connection import Connection as Pipe
from typing import Final, NamedTuple

import fleet_data as data
import uvloop
from fleet_load import Connection, Dns, Listener, Request, WrongResponse, send_all
from grpc import aio

from rostra.common.model.identity import Identity
from rostra.common.model.keys import KeyValue
from rostra.common.model.topics import key_topic
from rostra.common.role_clients.catalog_stream import CatalogStreamClient
from rostra.common.role_clients.messages import Delta, Ended, Resumed, SnapshotPart, Subscribe
from rostra.errors import RostraError, Unavailable

NAMES: Final = 2000
"""Services that the reads ask for in turn."""
PAUSE_S: Final = 0.02
RATE_S: Final = 3.0
RATE_CONNECTIONS: Final = 8
KINDS: Final[dict[str, Callable[[str], Request]]] = {
    "DNS": lambda name: Dns(f"{name}.service.consul", frozenset({socket.inet_aton(data.address(0))})),
    "health": lambda name: data.http("GET", f"/v1/health/service/{name}", b"", name.encode()),
}
GONE: Final = -1
"""The version of a deleted key."""


class Reads(NamedTuple):
    """The times of the reads of each kind in ms, and the errors."""

    times: dict[str, list[float]]
    errors: Counter[str]


def keep_reading(listener: Listener, pipe: Pipe) -> None:
    """Reads at a slow pace. Answers None with the ``Reads`` since the last time, and a kind with the number of reads that fit into
    ``RATE_S``."""
    reads = Reads({kind: [] for kind in KINDS}, Counter())

    def names() -> Iterator[str]:
        return itertools.cycle(map(data.service, range(NAMES)))

    def paced(kind: str) -> Iterator[Request]:
        name = next(coming[kind])
        began = time.monotonic()
        yield KINDS[kind](name)
        reads.times[kind].append((time.monotonic() - began) * 1000)

    def until(end: float, kind: str) -> Iterator[Request]:
        return itertools.takewhile(lambda _: time.monotonic() < end, map(KINDS[kind], names()))

    async def keep(kind: str) -> None:
        while True:
            try:
                await send_all(listener, paced(kind), 1)
            except (WrongResponse, OSError) as error:
                reads.errors[f"{kind}: {type(error).__name__} {_reason(error)}"] += 1
            await asyncio.sleep(PAUSE_S)

    async def run() -> None:
        async with asyncio.TaskGroup() as group:
            for kind in KINDS:
                group.create_task(keep(kind))
            while True:
                if (asked := await asyncio.to_thread(pipe.recv)) is not None:
                    pipe.send(await send_all(listener, until(time.monotonic() + RATE_S, asked), RATE_CONNECTIONS))
                    continue
                counts = {kind: len(times) for kind, times in reads.times.items()}
                while not reads.errors and any(len(reads.times[kind]) == count for kind, count in counts.items()):  # noqa: ASYNC110
                    await asyncio.sleep(PAUSE_S)  # a read in progress counts too
                pipe.send(reads)
                reads.errors.clear()
                for times in reads.times.values():
                    times.clear()

    coming = {kind: names() for kind in KINDS}
    uvloop.run(run())


class Watchers:
    """``seen`` has the version of each watched key that its watcher knows. ``errors`` counts the failures by their text. ``live`` are the
    subscriptions that the server has answered on open gRPC streams."""

    def __init__(self) -> None:
        self.seen: dict[int, int] = {}
        self.errors: Counter[str] = Counter()
        self.live: set[int] = set()

    async def over_http(self, connection: Connection, number: int, index: int) -> None:
        """Repeats a blocking query. The key has version 0 at ``index``."""
        self.seen[number] = 0
        while not connection.transport.is_closing():
            try:
                response = await connection.ask(data.http("GET", f"/v1/kv/{data.key(number)}?raw&index={index}&wait=10m"))
            except WrongResponse as error:
                status = _reason(error)
                if status.startswith("404"):
                    self.seen[number] = GONE
                    return
                self.errors[status] += 1
                await asyncio.sleep(1.0)
            else:
                index, self.seen[number] = response.log_index, _version(response.body)

    async def over_grpc(self, channel: aio.Channel, numbers: Sequence[int]) -> None:
        """Watches keys on one stream. It ends with its server; the next one resumes."""
        client, indexes = CatalogStreamClient(channel, Identity(name="watcher", datacenter="dc1", id=""), "program"), dict[int, int]()
        while True:
            try:
                async with client.watch() as stream:
                    topics = ((each, key_topic(data.key(each).encode())) for each in numbers)
                    await stream.send(*(Subscribe(each + 1, topic, indexes.get(each, 0), stream.cluster_id) for each, topic in topics))
                    while True:
                        event = await stream.receive()
                        if isinstance(event, Ended):
                            raise event.error
                        if isinstance(event, SnapshotPart | Resumed):
                            self.live.add(event.subscription - 1)
                        if isinstance(event, SnapshotPart | Delta):
                            record = event.entries[0].value if event.entries else None
                            self.seen[event.subscription - 1] = _version(record.value) if isinstance(record, KeyValue) else GONE
                            indexes[event.subscription - 1] = event.index
            except RostraError as error:
                if not isinstance(error, Unavailable):
                    self.errors[f"gRPC: {error}"] += 1
            self.live.difference_update(numbers)
            await asyncio.sleep(0.2)


def _reason(error: Exception) -> str:
    """Status and body, without the request."""
    return (str(error).partition("': ")[2] or str(error)).partition(", expected")[0]


def _version(value: bytes) -> int:
    return int(value.split(b" ", 2)[1])
