"""The large size, beside Consul: what long work costs one server, and whether it holds up small requests. ``report.py`` runs the steps.

- Data. 100,000 instances of 11,500 services on 10,000 nodes, one check per instance and node, and 1,000,000 keys with 100-byte values.
  The service ``wide`` has 8,000 instances. Both systems restore the same backup, and then restart from their own snapshot.
- Idle CPU time is the median of three 10 s windows, which excludes infrequent work such as full garbage collections.
- Endpoint and gRPC method rows show the server's CPU time for one read, in table order. Consul is measured only for the large lists that
  its version supports. A request fails if it returns an error, omits items, or takes more than 180 s.
- Large service rows show the elapsed time of three consecutive health reads of ``wide``: with ``?passing``, with a tag, and with a filter
  expression. The last two each select a third of the instances.
- Backup and restore use ``/v1/snapshot`` and each system's own file. Meanwhile, a KV read, a health read and a DNS query each run up to
  20 times per second. CPU time includes these reads and ends when the server is idle. Elapsed time ends with the response.
"""

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import large_backup
import large_scene
from http_agents import Program
from large_catalog import WIDE, Size, backup_file
from large_grpc import GrpcList
from large_requests import READS, List, Tally, is_answered, lists, steady_requests
from large_server import Cost, Server, fill_all
from rows import Row, cost_row

REST_S: Final = 10.0
ROUNDS: Final = 3

type Step = Callable[[], Iterator[Row]]


class Large:
    """Each step starts what it needs, so any of them can run alone, or after one that has failed."""

    def __init__(self, programs: Sequence[Program], directory: Path, network: str, scale: float, stack: ExitStack) -> None:
        self._programs = programs
        self._directory = directory
        self._network = network
        self._scale = scale
        self._stack = stack
        self._size = Size().scaled(scale)
        self._servers = [self._new_server(program, 0) for program in programs]

    def fill(self, file: Path) -> None:
        """Stores the data of the backup ``file``, which is made first if it does not exist. Must be called before the steps."""
        if not file.exists():
            file.write_bytes(backup_file(self._size, in_consuls_format=True))
        fill_all(self._servers, file.read_bytes())

    def steps(self) -> dict[str, Step]:
        """By name. The restore comes after those that need a server as it starts."""
        return {
            "start": self._start,
            "rest": self._rest,
            "collection": self._collection,
            "successive reads": self._successive_reads,
            "lists": self._lists,
            "backup and restore": self._backup_and_restore,
            "scene": self._scene,
            "small read": self._small_read,
        }

    def _new_server(self, program: Program, number: int) -> Server:
        server = Server(program, self._directory, self._network, number)
        self._stack.callback(server.stop)
        return server

    def _running(self) -> Sequence[Server]:
        started = [server for server in self._servers if not server.is_running]
        for server in started:
            server.start()
        for server in started:
            server.wait_for_data()
        for server in self._servers:
            asyncio.run(server.until_quiet())
        return self._servers

    def _start(self) -> Iterator[Row]:
        servers = self._running()
        yield cost_row("startup CPU time", "s", *([server.processor_s()] for server in servers))
        yield cost_row("memory after startup", "MB", *([server.memory_mb()] for server in servers))

    def _rest(self) -> Iterator[Row]:
        servers, seconds = self._running(), REST_S * min(1.0, 10 * self._scale)
        totals_s = [[server.processor_s() for server in servers]]
        for _ in range(ROUNDS):
            time.sleep(seconds)
            totals_s.append([server.processor_s() for server in servers])
        pairs = map(itertools.pairwise, zip(*totals_s, strict=True))
        yield cost_row("idle CPU time", "ms/s", *([(b - a) / seconds * 1000 for a, b in own] for own in pairs))

    def _collection(self) -> Iterator[Row]:
        clock, samples = self._running()[0].clock, []
        for _ in range(ROUNDS):
            clock.start()
            clock.collect()
            samples.append(clock.stop().collection_ms)
        yield cost_row("hourly garbage collection", "ms", samples, turn_ms=max(samples))

    def _successive_reads(self) -> Iterator[Row]:
        """Reads the largest service with three different filters, without a pause. The step must precede other reads of that service."""
        ours, consul = (asyncio.run(_successive_reads_ms(server, self._size)) for server in self._running())
        for name, own_ms, consuls_ms in zip(("first", "second", "third"), ours, consul, strict=True):
            yield cost_row(f"large service: {name} read", "ms", [own_ms], [consuls_ms])
        name = "large service: slower of the second and third read"
        yield Row(name=name, unit="ms", ours=[max(ours[1:])], peers=ours[:1], peer="first read", more_is_better=False)

    def _lists(self) -> Iterator[Row]:
        ours, consul = self._running()
        unanswered = Counter[str]()
        for wanted in lists(self._size):
            results = {server: asyncio.run(_read_list(server, wanted)) for server in (ours, consul)[: 1 + wanted.compared]}
            costs_ms = [[cost.processor_s * 1000] for cost, _ in results.values()]
            failed = [server.name for server, (_, is_whole) in results.items() if not is_whole]
            unanswered.update(failed)
            if failed:
                yield cost_row(f"`{wanted.target}`: no response from {failed[0]}", "ms", costs_ms[0], turn_ms=results[ours][0].turn_ms)
            else:
                yield cost_row(f"`{wanted.target}`", "ms", *costs_ms, turn_ms=results[ours][0].turn_ms)
        yield cost_row("failed list requests", "lists", [unanswered[ours.name]], [unanswered[consul.name]])

    def _backup_and_restore(self) -> Iterator[Row]:
        """Each program restores its own file, over the data that it holds."""
        servers, files = self._running(), dict[Server, bytes]()

        async def save(server: Server) -> None:
            files[server] = await server.backup()

        async def restore(server: Server) -> None:
            await server.restore(files[server])

        for name, work in (("backup", save), ("restore", restore)):
            costs, tallies = zip(*(asyncio.run(self._beside_reads(server, work)) for server in servers), strict=True)
            yield cost_row(f"{name}: CPU time", "s", *([cost.processor_s] for cost in costs), turn_ms=costs[0].turn_ms)
            yield cost_row(f"{name}: elapsed time", "s", *([cost.elapsed_s] for cost in costs))
            yield cost_row(f"{name}: failed reads", "reads", *([tally.failed] for tally in tallies))
            yield cost_row(f"{name}: slowest read", "ms", *([max(tally.waits_ms)] for tally in tallies))
        yield cost_row("memory after all lists and the restore", "MB", *([server.memory_mb()] for server in servers))

    async def _beside_reads(self, server: Server, work: Callable[[Server], Awaitable[None]]) -> tuple[Cost, Tally]:
        """The CPU time includes what the server still does after its response; the elapsed time does not."""
        await server.until_quiet()
        async with server.measured() as cost:
            async with steady_requests([server], self._size, READS) as tally:
                began = time.perf_counter()
                await work(server)
                cost.elapsed_s = time.perf_counter() - began
            await server.until_quiet()
        return cost, tally

    def _scene(self) -> Iterator[Row]:
        self._stop()
        servers = [self._servers[0], *(self._new_server(self._programs[0], number) for number in (1, 2))]
        try:
            yield from large_scene.play(servers, self._size, self._scale)
        finally:
            for server in servers:
                server.stop()

    def _small_read(self) -> Iterator[Row]:
        self._stop()
        yield from large_backup.small_reads([self._new_server(program, 3) for program in self._programs], self._scale)

    def _stop(self) -> None:
        for server in self._servers:
            server.stop()


async def _successive_reads_ms(server: Server, size: Size) -> list[float]:
    times_ms = []
    for query, at_least in (
        ("passing", size.wide * 9 // 10),
        ("tag=zone-0", size.wide // 3),
        ("filter=Node.Meta.zone==`eu-1`", size.wide // 3),
    ):
        wanted = List(f"/v1/health/service/{WIDE}?{query}", b'"Service":"wide"', at_least)
        began = time.perf_counter()
        if not await is_answered(server, wanted):
            raise RuntimeError(f"{server.name} did not respond to {wanted.target}")
        times_ms.append((time.perf_counter() - began) * 1000)
    return times_ms


async def _read_list(server: Server, wanted: List | GrpcList) -> tuple[Cost, bool]:
    await server.until_quiet()
    async with server.measured() as cost:
        is_whole = await is_answered(server, wanted)
    return cost, is_whole
