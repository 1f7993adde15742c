"""A local state that pushes its changes to a small catalog."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator, Callable, Sequence
from types import SimpleNamespace
from typing import Any

from rostra.common.model.catalog import Deregistration, Node, Registration, Service
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import NODE_ENTRY_KEY, Entry, Topic, Value, node_check_key, node_service_key
from rostra.common.telemetry import troubles
from rostra.errors import BadRequest, RostraError
from rostra.local.core import LocalState
from rostra.local.push import Push
from rostra.views.reader import Reader, Writer
from tests.support.waiting import until

from .small_catalog import SmallCatalog


class View:
    """What the catalog has of the node."""

    def __init__(self, values: Sequence[Value], snapshot_number: int, history: str = "first") -> None:
        self.hides = False
        self.snapshot_number = snapshot_number
        self.history = history
        self._values = values

    def __len__(self) -> int:
        return len(self._values)

    def values(self) -> Sequence[Value]:
        return self._values

    def get(self, key: str) -> Entry | None:
        return next((Entry(key, 1, value) for value in self._values if key_of(value) == key), None)


def key_of(value):
    if isinstance(value, Node):
        return NODE_ENTRY_KEY
    return node_service_key(value.id) if isinstance(value, Service) else node_check_key(value.check_id)


class Cluster:
    """Reader and Writer of a small catalog, which can lose its leader: before it takes a command, or after; what it was about to take it
    may take late, when it has just been read."""

    def __init__(self) -> None:
        self.catalog = SmallCatalog()
        self.failure: RostraError | None = None
        self.takes_before_it_fails = False
        self.refuses: set[str] = set()
        self.takes_late = False
        self.late: list[Registration | Deregistration] = []
        self.writes = 0
        self.written: list[Command] = []
        self.reads = 0
        self.snapshot_number = 1
        self.history = "first"
        self.watched = 0
        self.news = asyncio.Event()

    @property
    def contact(self) -> Contact:
        return Contact(known_leader=self.failure is None)

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        return True

    def load(self, catalog: SmallCatalog) -> None:
        """Another catalog is in its place, as after a restore."""
        self.catalog = catalog
        self.snapshot_number += 1
        self.news.set()

    async def wait(self, topics: Sequence[Topic], consistency: Consistency, changed: Callable[[Any], bool], *, timeout_s: float) -> Any:
        while not changed(reading := SimpleNamespace(views=(View(self.catalog.values(), self.snapshot_number, self.history),))):
            self.watched = self.snapshot_number
            self.news.clear()
            await self.news.wait()
        return reading

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Any:
        if self.failure is not None:
            raise self.failure
        self.reads += 1
        values = self.catalog.values()
        for command in self.late:
            self.catalog.take(command)
        self.late = []
        return SimpleNamespace(views=(View(values, self.snapshot_number),))

    async def write(self, command: Command, **_: object) -> int:
        assert isinstance(command, Registration | Deregistration | CommandGroup)
        commands = command.commands if isinstance(command, CommandGroup) else (command,)
        self.writes += 1
        self.written += commands
        if any(isinstance(each, Registration) and each.service is not None and each.service.name in self.refuses for each in commands):
            raise BadRequest("no")
        if self.failure is None or self.takes_before_it_fails:
            for each in commands:
                self.catalog.take(each)
        if self.failure is not None:
            self.late += commands if self.takes_late else ()
            raise self.failure
        return self.catalog.index


class Bench:
    """A state whose push runs."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.state = LocalState(Node("n1", "127.0.0.1"), own=[Service("consul", "consul")])
        reader: Reader = cluster
        writer: Writer = cluster
        self.push = Push(self.state, reader, writer, random.Random(1), check_update_interval_s=300.0)

    def add(self, name: str, port: int = 0) -> None:
        self.state.register_service(Service(name, name, port=port), now=0.0)
        self.push.queue(self.state.take_changes())

    def remove(self, name: str) -> None:
        self.state.deregister_service(name, 0.0)
        self.push.queue(self.state.take_changes())

    async def until(self, condition: Callable[[], bool]) -> None:
        task = asyncio.create_task(self.push.run())
        try:
            await until(lambda: condition() or task.done())
            assert not task.done() or task.result()
            for _ in range(5):  # turns in which the push hears how a write ended that the condition saw begin
                await asyncio.sleep(0)
        finally:
            task.cancel()
            await asyncio.wait([task])


def names(bench: Bench) -> list[str]:
    return sorted(bench.cluster.catalog.services)


@contextlib.asynccontextmanager
async def running(cluster: Cluster) -> AsyncGenerator[Bench]:
    bench = Bench(cluster)
    bench.add("web")
    task = asyncio.create_task(bench.push.run())
    try:
        yield bench
        assert not task.done()
    finally:
        task.cancel()
        await asyncio.wait([task])
        troubles.forget_all()
