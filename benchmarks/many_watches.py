"""DNS and health reads of a client agent, without and with 20,000 watches, each for another key. The cluster has three servers.

All watches begin in the same instant. Then all keys change, the agent's server is killed, and one write deletes all keys. Each step ends
when every watcher has its result. The reads come from a process of their own.

An agent gives 65 % of its open files to HTTP, so 20,000 blocking queries need a limit of 31,500. With a lower one, the remaining watches
are subscriptions on gRPC streams to the same agent, which passes them on to its server and keeps no views for them.
"""

import argparse
import asyncio
import json
import multiprocessing
import resource
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack
from multiprocessing.connection import Connection as Pipe
from pathlib import Path
from typing import Any, Final

import fleet_data as data
import psutil
import rows
import uvloop
from fleet_cluster import PORTS
from fleet_load import Connection, Http, Listener, send_all
from many_watches_clients import GONE, KINDS, NAMES, RATE_S, Reads, Watchers, keep_reading
from rows import Row

from rostra.common.rpc.channels import connect
from tests.support.consul import Agent, running_consul
from tests.support.waiting import eventually

PATIENCE_S: Final = 180.0
MOST_MS: Final = 500.0
HTTP_SHARE = 0.4
"""The part of a server's open files that HTTP may use."""
OTHER_FILES: Final = 200
ON_A_STREAM: Final = 100
SERVERS: Final = 3


def listener_of(agent: Agent) -> Listener:
    return Listener(agent.host, PORTS.http, 0, PORTS.dns, None)  # type: ignore[arg-type]


def _transactions(operations: list[object]) -> Iterator[Http]:
    return (data.http("PUT", "/v1/txn", operations[at : at + data.IN_TRANSACTION]) for at in range(0, len(operations), data.IN_TRANSACTION))


class Report:
    """Measures steps, and prints a line for each."""

    def __init__(self, client: Agent, pipe: Pipe) -> None:
        self.rows: list[Row] = []
        self.errors: Counter[str] = Counter()
        self._process = psutil.Process(client.process.pid)
        self._pipe = pipe
        self.progress = ""
        print(f"{'':46}{'':8}{'the agent':>17}" + "".join(f"{f'{kind}, ms':>24}" for kind in KINDS))
        print(f"{'':46}{'s':>8}{'CPU s':>9}{'MB':>8}" + f"{'median':>10}{'99 %':>7}{'most':>7}" * len(KINDS))

    async def during(self, name: str, work: Callable[[], Awaitable[object]]) -> None:
        await self._ask(None)
        began, processor_s = time.monotonic(), self._processor_s()
        try:
            await asyncio.wait_for(work(), PATIENCE_S)
        except TimeoutError:
            raise SystemExit(f"{name}: not over after {PATIENCE_S:g} s; {self.progress}") from None
        line = f"{name:46}{time.monotonic() - began:8.1f}{self._processor_s() - processor_s:9.1f}{self._memory_mb():8.0f}"
        reads: Reads = await self._ask(None)
        self.errors += reads.errors
        for times in map(sorted, reads.times.values()):
            line += f"{statistics.median(times):10.1f}{times[len(times) * 99 // 100]:7.0f}{times[-1]:7.0f}" if times else f"{'none':>24}"
        print(line + (f"    {reads.errors.total()} failed" if reads.errors else ""), flush=True)
        slowest = max((each for times in reads.times.values() for each in times), default=PATIENCE_S * 1000)
        self.rows.append(Row(name=f"slowest DNS or health read {name}", unit="ms", ours=[slowest], more_is_better=False, limit=MOST_MS))

    async def at_rest(self, name: str) -> None:
        """Also measures the highest rates and the memory."""
        await self.during(name, lambda: asyncio.sleep(3.0))
        self.rows.append(Row(name=f"memory of the agent {name}", unit="MB", ours=[self._memory_mb()], more_is_better=False))
        for kind in KINDS:
            processor_s = self._processor_s()
            count = await self._ask(kind)
            rate, each_s = count / RATE_S, (self._processor_s() - processor_s) / count
            print(f"    {kind}: {rate:,.0f} reads/s, {each_s * 1e6:.0f} µs of the agent's CPU for each", flush=True)
            self.rows.append(Row(name=f"{kind} reads {name}", unit="reads/s", ours=[rate]))

    async def _ask(self, kind: str | None) -> Any:
        self._pipe.send(kind)
        if not await asyncio.to_thread(self._pipe.poll, PATIENCE_S):
            raise SystemExit("a DNS or health read got no response")
        return self._pipe.recv()

    def _processor_s(self) -> float:
        return float(sum(self._process.cpu_times()[:2]))

    def _memory_mb(self) -> float:
        return float(self._process.memory_info().rss / 1e6)


async def measure(servers: Sequence[Agent], client: Agent, count: int, over_http: int, pipe: Pipe) -> list[Row]:
    watchers = Watchers()

    async def stats() -> Any:
        return (await asyncio.to_thread(client.get, "/v1/agent/self"))["Stats"]

    async def set_keys(version: int) -> None:
        await send_all(listener_of(servers[0]), _transactions([data.set_key(number, version) for number in range(count)]), 2)

    async def all_have(version: int, lost: str = "none") -> None:
        """Waits until each watcher knows the version, and waits for the next one at a server that lives."""
        while True:
            await asyncio.sleep(0.25)
            served = sum(seen == version for seen in watchers.seen.values())
            report.progress = f"{served} have their result, {len(watchers.live)} subscriptions are live, errors: {watchers.errors}"
            if served == count and len(watchers.live) == count - over_http:
                found = await stats()
                views, waiting = found["views"], int(found["gateway"]["blocked_queries"])
                report.progress = f"{waiting} queries wait, views: {views}"
                if (
                    views["upstream"] not in ("", lost)
                    and views["live_topics"] == views["topics"]
                    and waiting == over_http * (version >= 0)
                ):
                    return

    async def begin() -> None:
        tasks.extend(group.create_task(watchers.over_http(each, number, index)) for number, each in enumerate(connections))
        for first in range(over_http, count, ON_A_STREAM):
            tasks.append(group.create_task(watchers.over_grpc(channel, range(first, min(first + ON_A_STREAM, count)))))
        await all_have(0)

    async def change() -> None:
        await set_keys(1)
        await all_have(1)

    async def move() -> None:
        lost = (await stats())["views"]["upstream"]
        next(each for each in servers if lost.startswith(f"{each.host}:")).process.kill()
        await all_have(1, lost)

    async def delete() -> None:
        await send_all(listener_of(client), iter([data.http("DELETE", "/v1/kv/team-?recurse")]), 1)
        await all_have(GONE)

    await set_keys(0)
    for kind in ("DNS", "DNS", "DNS", "health"):  # the first reads of a name are one-shot reads at the server, and slower
        await send_all(listener_of(client), map(KINDS[kind], map(data.service, range(NAMES))), 64)
    index = int((await asyncio.to_thread(servers[0].get, "/v1/agent/self"))["Stats"]["raft"]["applied_index"])
    print(f"{over_http:,} blocking queries, {count - over_http:,} subscriptions on gRPC streams")
    report, tasks = Report(client, pipe), list[asyncio.Task[None]]()
    await report.at_rest("without watches")
    connections = [await Connection.open(listener_of(client)) for _ in range(over_http)]
    async with connect(f"{client.host}:{PORTS.grpc}") as channel, asyncio.TaskGroup() as group:
        await report.during(f"while {count:,} watches begin at once", begin)
        await report.at_rest(f"beside {count:,} watches")
        await report.during(f"while {count:,} watched keys change", change)
        await report.during(f"while {count:,} watches move to another server", move)
        await report.during(f"while one write wakes {count:,} watches", delete)
        for task in tasks:
            task.cancel()
    for name, errors in (("watches", watchers.errors), ("reads beside watches", report.errors)):
        print(f"{errors.total()} {name} failed", *(f"    {times} times {text}" for text, times in errors.most_common(5)), sep="\n")
        report.rows.append(Row(name=f"{name} that failed", unit="requests", ours=[errors.total()], more_is_better=False, limit=0))
    return report.rows


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-watches", type=int, default=20_000)
    parser.add_argument("-network", default="127.31.2", help="the first three bytes of the agents' addresses")
    rows.add_option(parser)
    options = parser.parse_args()
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    over_http = min(options.watches, int(most_files * HTTP_SHARE) - OTHER_FILES) if most_files > 0 else options.watches
    with ExitStack() as stack:
        directory, agents = Path(stack.enter_context(tempfile.TemporaryDirectory())), []
        for number in range(1, SERVERS + 2):
            settings = {"data_dir": str(directory / str(number)), "retry_interval": "1s", "limits": {"http_max_conns_per_client": 0}}
            role = {"server": True, "bootstrap_expect": SERVERS} if number <= SERVERS else {}
            (file := directory / f"{number}.json").write_text(json.dumps({**settings, **role, "retry_join": [f"{options.network}.1"]}))
            start = running_consul(f"-config-file={file}", node=f"agent-{number}", host=f"{options.network}.{number}", ports=PORTS,
                                   ready=None, program=[str(Path(sys.executable).with_name("rostra"))])  # fmt: skip
            agents.append(stack.enter_context(start))
        *servers, client = agents
        eventually(lambda: len(client.get("/v1/health/service/consul")) == SERVERS, PATIENCE_S, "the cluster has formed")
        node = {"Node": {"Verb": "set", "Node": {"Node": "node-0", "Address": data.address(0)}}}
        instances = [data.instance(data.service(number), 0)[0] for number in range(NAMES)]
        uvloop.run(send_all(listener_of(servers[0]), _transactions([node, *instances]), 1))
        eventually(lambda: client.get(f"/v1/health/service/{data.service(NAMES - 1)}"), PATIENCE_S, "the client finds the services")
        ours, theirs = multiprocessing.Pipe()
        reader = multiprocessing.Process(target=keep_reading, args=(listener_of(client), theirs), daemon=True)
        reader.start()
        stack.callback(reader.kill)
        theirs.close()
        rows.write(options.json, uvloop.run(measure(servers, client, options.watches, over_http, ours)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
