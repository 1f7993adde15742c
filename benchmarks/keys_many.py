"""A million keys of 100 bytes on one durable server, beside Consul: memory, start from a snapshot, and how long other requests wait while
100,000 of the keys are read at once."""

from __future__ import annotations

import argparse
import base64
import contextlib
import json
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import astuple, dataclass
from pathlib import Path

import psutil
import rows
from http_agents import LOADERS, START_LIMIT_S, Agent, Program, programs, put, started, wait_until_ready
from rows import Row

GROUPS = 10
OPERATIONS = 64
"""In a transaction; Consul takes no more."""
SNAPSHOTS = ("-hcl", 'raft_snapshot_threshold = 1000 raft_snapshot_interval = "1s" raft_trailing_logs = 100')
SNAPSHOT_LIMIT_S = 120.0
READS = 3


@dataclass(frozen=True)
class Sample:
    """Of one program. ``delay_ms`` is the median of the longest delays."""

    memory_mib: float
    start_s: float
    list_s: float
    delay_ms: float


NAMES = (
    ("memory", "MiB"),
    ("start from a snapshot", "s"),
    ("recursive read of a tenth", "s"),
    ("longest wait of another read meanwhile", "ms"),
)


@contextmanager
def server(program: Program, folder: Path, *more: str) -> Iterator[Agent]:
    with started(program, 0, ["-server", "-bootstrap", "-data-dir", str(folder), "-log-level", "err", *more]) as agent:
        wait_until_ready(agent)
        yield agent


def fill(agent: Agent, count: int) -> None:
    value = base64.b64encode(b"v" * 100).decode()

    def load(first: int) -> None:
        with contextlib.closing(agent.connect()) as connection:
            for start in range(first, count, OPERATIONS * LOADERS):
                numbers = range(start, min(start + OPERATIONS, count))
                operations = [{"KV": {"Verb": "set", "Key": f"{number % GROUPS}/{number:07}", "Value": value}} for number in numbers]
                put(connection, "/v1/txn", operations)

    with ThreadPoolExecutor(LOADERS) as pool:
        list(pool.map(load, range(0, OPERATIONS * LOADERS, OPERATIONS)))


def wait_for_snapshot(agent: Agent) -> None:
    """Until no snapshot comes any more."""
    before, deadline = -1, time.monotonic() + SNAPSHOT_LIMIT_S
    while time.monotonic() < deadline:
        raft = agent.get("/v1/agent/self")["Stats"]["raft"]
        last = int(raft["last_snapshot_index"])
        if last == before and int(raft["commit_index"]) - last < 1000:
            return
        before = last
        time.sleep(3)
    raise SystemExit("no snapshot was taken")


def wait_for_key(agent: Agent, number: int) -> None:
    """Until the server has applied its log: Consul answers default reads before that."""
    deadline = time.monotonic() + START_LIMIT_S
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError, ValueError):
            agent.get(f"/v1/kv/{number % GROUPS}/{number:07}?consistent")
            return
        time.sleep(0.05)
    raise SystemExit("the keys are not there after a start")


def read_all(agent: Agent, expected: int) -> tuple[float, float]:
    """Seconds to read one group of so many keys, and the longest time in ms that another read took meanwhile."""
    ended, delays = threading.Event(), list[float]()

    def read_one() -> None:
        with contextlib.closing(agent.connect()) as connection:
            while not ended.is_set():
                began = time.perf_counter()
                connection.request("GET", "/v1/kv/0/0000000")
                connection.getresponse().read()
                delays.append(time.perf_counter() - began)
                time.sleep(0.001)

    thread = threading.Thread(target=read_one)
    thread.start()
    began = time.perf_counter()
    with contextlib.closing(agent.connect()) as connection:
        connection.request("GET", "/v1/kv/1/?recurse")
        body = connection.getresponse().read()
    seconds = time.perf_counter() - began
    ended.set()
    thread.join()
    assert len(json.loads(body)) == expected
    return seconds, max(delays) * 1000


def measure(program: Program, count: int) -> Sample:
    with tempfile.TemporaryDirectory() as folder:
        with server(program, Path(folder)) as agent:
            fill(agent, count)
        with server(program, Path(folder), *SNAPSHOTS) as agent:
            wait_for_snapshot(agent)
        began = time.monotonic()
        with server(program, Path(folder)) as agent:
            wait_for_key(agent, count - 1)
            start_s = time.monotonic() - began
            memory = psutil.Process(agent.process.pid).memory_info().rss / 2**20
            reads = [read_all(agent, count // GROUPS) for _ in range(READS)]
    return Sample(memory, start_s, *(statistics.median(column) for column in zip(*reads, strict=True)))


def row(name: str, unit: str, values: Sequence[float]) -> Row:
    ours, theirs = values
    return Row(name=name, unit=unit, ours=[ours], peers=[theirs], more_is_better=False, wanted=1.0)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-keys", type=int, default=1_000_000)
    rows.add_option(parser)
    options = parser.parse_args()
    samples = []
    for program in programs():
        samples.append(measure(program, options.keys))
        print(f"{program.name:8}", samples[-1], flush=True)
    columns = zip(*(astuple(sample) for sample in samples), strict=True)
    found = [row(f"{options.keys:,} keys: {name}", unit, values) for (name, unit), values in zip(NAMES, columns, strict=True)]
    rows.write(options.json, found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
