"""Clients that write and read through every server while servers die, and what they may expect afterwards.

Each write has a name of its own, so that its index in the log shows everything: it must be there if it was acknowledged, once, and
a read that began after it (or after another read that saw it) must not see an older one.
"""

import random
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from types import TracebackType
from typing import Final

import httpx

from rostra.v1 import command_pb2

from ..harness.http import PLAIN
from ..harness.machines import Machine
from .committed import Log

CALL_LIMIT_S: Final = 3.0
COUNTER: Final = "counter"
OFTEN_S: Final = 3.0
MODES: Final = ("", "?consistent")


@dataclass(frozen=True, slots=True)
class Seen:
    """A value of the counter that was certain at ``end`` by a call that began at ``start``."""

    start: float
    end: float
    value: str
    how: str


@dataclass
class Record:
    """What clients know. ``failed`` are writes whose fate is not known, or that were refused."""

    acknowledged: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    reads: list[Seen] = field(default_factory=list)
    counted: list[Seen] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)


class Load:
    """Writers of nodes, one writer of the counter, and readers of it, from entering to leaving. ``often``: the number of readers that stay
    at a server for a while, and read so often that it gets a read grant. ``name`` distinguishes several loads."""

    def __init__(
        self,
        servers: Sequence[Machine],
        seed: int,
        *,
        writers: int = 2,
        readers: int = 2,
        often: int = 0,
        pause_s: float = 0.002,
        limit_s: float = CALL_LIMIT_S,
        name: str = "",
    ) -> None:
        self.record = Record()
        self._limit_s = limit_s
        self._name = name
        self._servers = servers
        self._seed = seed
        self._pause_s = pause_s
        self._stop = threading.Event()
        work = [self._count] + [self._write] * writers + [self._read] * readers + [self._read_often] * often
        self._threads = [threading.Thread(target=self._run, args=(each, number), daemon=True) for number, each in enumerate(work)]

    def __enter__(self) -> Load:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(30.0)
        if error is None:
            assert self.record.problems == []

    def is_worth_the_name(self, count: float) -> bool:
        """Whether so many calls of each sort were answered."""
        return min(len(self.record.acknowledged), len(self.record.counted), len(self.record.reads)) > count

    def _run(self, work: Callable[[httpx.Client, Machine, str], None], number: int) -> None:
        rng = random.Random(f"{self._seed}/{number}")
        with httpx.Client(timeout=self._limit_s, **PLAIN) as client:
            turn = 0
            while not self._stop.is_set():
                turn += 1
                try:
                    work(client, rng.choice(self._servers), f"{self._name}{number}-{turn}")
                except httpx.HTTPError:
                    self._stop.wait(0.02)  # refused, or no response: both are to be expected of a server that is killed
                self._stop.wait(self._pause_s)

    def _write(self, client: httpx.Client, server: Machine, name: str) -> None:
        self._register(client, server, f"w-{name}", {})

    def _count(self, client: httpx.Client, server: Machine, name: str) -> None:
        start = time.monotonic()
        if self._register(client, server, COUNTER, {"value": name}):
            self.record.counted.append(Seen(start, time.monotonic(), name, f"write by {server.name}"))

    def _register(self, client: httpx.Client, server: Machine, node: str, meta: Mapping[str, str]) -> bool:
        what = meta.get("value", node)
        self.record.failed.append(what)
        body = {"Node": node, "Address": "127.0.0.1", "NodeMeta": meta}
        response = client.put(f"http://{server.http}/v1/catalog/register", json=body)
        if response.status_code != 200:
            if response.status_code < 500 or not response.text.strip():
                self.record.problems.append(f"{server.name}: {response.status_code} {response.text!r} is no clear error")
            return False
        self.record.failed.remove(what)
        self.record.acknowledged.append(what)
        return True

    def _read(self, client: httpx.Client, server: Machine, name: str) -> None:
        self._read_counter(client, server, MODES[int(name.rpartition("-")[2]) % len(MODES)])

    def _read_often(self, client: httpx.Client, server: Machine, name: str) -> None:
        until = time.monotonic() + OFTEN_S
        while time.monotonic() < until and not self._stop.wait(0.005):
            self._read_counter(client, server, "")

    def _read_counter(self, client: httpx.Client, server: Machine, mode: str) -> None:
        start = time.monotonic()
        response = client.get(f"http://{server.http}/v1/catalog/node/{COUNTER}{mode}")
        if response.status_code == 200 and response.json() is not None:
            value = response.json()["Node"]["Meta"]["value"]
            self.record.reads.append(Seen(start, time.monotonic(), value, f"read by {server.name} {mode or 'default'}"))


def log_indexes(log: Log) -> dict[str, int]:
    """Where each named write took effect: a command that is there twice (a hop tried again) had its effect the first time."""
    found: dict[str, int] = {}
    requests: set[bytes] = set()
    for entry in log.entries:
        if not entry.data:
            continue
        command = command_pb2.Command.FromString(entry.data)
        if command.WhichOneof("kind") != "register" or command.request_id in requests:
            continue
        requests.add(command.request_id)
        node = command.register.node
        if node.name != COUNTER and not node.name.startswith("w-"):
            continue
        name = node.meta.get("value", node.name)
        assert name not in found, f"{name} was done twice, at {found[name]} and {entry.index}"
        found[name] = entry.index
    return found


def check_reads(record: Record, index_of: Mapping[str, int]) -> None:
    """No call sees less than what was certain before it began."""
    calls = sorted([*record.reads, *record.counted], key=lambda seen: seen.start)
    ended = sorted(calls, key=lambda seen: seen.end)
    certain, newest = 0, ended[0]
    position = 0
    for call in calls:
        while ended[position].end < call.start:
            before = ended[position]
            if index_of[before.value] > certain:
                certain, newest = index_of[before.value], before
            position += 1
        if call.how.startswith("read"):
            assert index_of[call.value] >= certain, f"{call} goes back behind {newest}"
