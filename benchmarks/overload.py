"""Offers three times the write capacity to rostra and to Consul, and prints what became of the writes.

Three servers get transactions through a client agent or a replica. The capacity is measured first. Then requests are sent at a fixed
rate, whether or not earlier ones are answered, and each is timed from the moment at which it was due.
"""

import argparse
import asyncio
import base64
import itertools
import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

sys.path.insert(0, str(Path(__file__).parents[1]))

import httpx
import machine
import uvloop
from fleet_cluster import Fleet, agent_settings, running_fleet
from fleet_data import http
from fleet_load import Connection, Http, Listener, WrongResponse
from http_agents import programs

from rostra.errors import OVERLOADED
from tests.support.waiting import eventually

FACTOR: Final = 3
CAPACITY_S: Final = 4.0
CAPACITY_CONNECTIONS: Final = 256
"""Both programs write in batches, so fewer connections would not reach their capacity."""
PATIENCE_S: Final = 45.0
"""A request without a response after this time has failed."""
MAX_OPEN: Final = 10_000
"""Further requests are not sent, so that neither the generator nor the agent reaches its limit of connections."""
NOT_SENT: Final = "not sent"
PREFIXES: Final = 100
DISTINCT_WRITES: Final = 1000
REPLICA: Final = "127.0.73.250"
RENEWALS_PER_S: Final = 4
DONE: Final = "done"
REFUSED: Final = "refused"


class Result(NamedTuple):
    outcome: str
    """``DONE``, ``REFUSED``, ``NOT_SENT``, or the text of another failure."""
    seconds: float
    ended_at: float


class Client:
    """Sends each request on an idle connection, or on a new one."""

    def __init__(self, listener: Listener) -> None:
        self._listener = listener
        self._idle: list[Connection] = []
        self._open = 0

    async def send(self, request: Http, due: float) -> Result:
        if self._open >= MAX_OPEN:
            return Result(NOT_SENT, 0.0, due)
        self._open += 1
        connection = None
        try:
            async with asyncio.timeout(PATIENCE_S):
                while connection is None or connection.transport.is_closing():
                    connection = self._idle.pop() if self._idle else await Connection.open(self._listener)
                response = await connection.exchange(request)
        except (OSError, WrongResponse) as error:
            outcome = repr(error)
            if connection is not None:
                connection.transport.abort()
        else:
            self._idle.append(connection)
            if response.status == 200:
                outcome = DONE
            elif response.status in (429, 503) or OVERLOADED.encode() in response.body:
                outcome = REFUSED
            else:
                outcome = f"{response.status} {response.body[:120]!r}"
        self._open -= 1
        now = time.monotonic()
        return Result(outcome, now - due, now)

    async def capacity(self, requests: Iterator[Http]) -> float:
        """Returns the successful requests per second."""
        began = time.monotonic()
        results: list[Result] = []

        async def repeat() -> None:
            while (now := time.monotonic()) < began + CAPACITY_S:
                results.append(await self.send(next(requests), now))

        await asyncio.gather(*(repeat() for _ in range(CAPACITY_CONNECTIONS)))
        return len(times_of(results, DONE)) / (time.monotonic() - began)

    async def at_rate(self, requests: Iterator[Http], per_s: float, seconds: float) -> list[Result]:
        began = time.monotonic()
        tasks = []
        for number in range(int(per_s * seconds)):
            due = began + number / per_s
            if (early_s := due - time.monotonic()) > 0:
                await asyncio.sleep(early_s)
            tasks.append(asyncio.create_task(self.send(next(requests), due)))
        return await asyncio.gather(*tasks)


def times_of(results: Sequence[Result], outcome: str) -> list[float]:
    return [result.seconds for result in results if result.outcome == outcome]


def summary(results: Sequence[Result], outcome: str) -> str:
    times = sorted(times_of(results, outcome))
    if not times:
        return "none"
    seconds = (statistics.median(times), times[len(times) * 99 // 100], times[-1])
    return f"{len(times):,} of {len(results):,}, in {' / '.join(f'{each:.2f}' for each in seconds)} s"


async def measure(listener: Listener, requests: Iterator[Http], seconds: float) -> dict[str, str]:
    """Returns the cells of one program's row, by column."""
    connection = await Connection.open(listener)
    created = await connection.ask(http("PUT", "/v1/session/create", {"TTL": "15s"}, token=""))
    connection.transport.close()
    renewal = http("PUT", f"/v1/session/renew/{json.loads(created.body)['ID']}", token="")
    writer = Client(listener)
    await writer.send(next(requests), time.monotonic())
    capacity = await writer.capacity(requests)
    end = time.monotonic() + seconds
    writes, renewals = await asyncio.gather(
        writer.at_rate(requests, FACTOR * capacity, seconds), Client(listener).at_rate(itertools.repeat(renewal), RENEWALS_PER_S, seconds)
    )
    failures = Counter(result.outcome for result in writes if result.outcome not in (DONE, REFUSED, NOT_SENT))
    for text, count in failures.most_common(5):
        print(f"{count} writes failed: {text}", file=sys.stderr)
    return {
        "capacity": f"{capacity:,.0f}/s",
        "applied": summary(writes, DONE),
        "refused": summary(writes, REFUSED),
        "failed": f"{failures.total():,}",
        f"not sent, with {MAX_OPEN:,} open": f"{len(times_of(writes, NOT_SENT)):,}",
        "last response after the load": f"{max(result.ended_at for result in writes) - end:.1f} s",
        "successful renewals": summary(renewals, DONE),
    }


def transaction(number: int) -> Http:
    value = base64.b64encode(os.urandom(24)).decode()
    operations = [{"KV": {"Verb": "set", "Key": f"load/{number % PREFIXES}/{key}", "Value": value}} for key in range(60)]
    return http("PUT", "/v1/txn", operations, token="")


@contextmanager
def gateway_replica(fleet: Fleet, directory: Path) -> Generator[Listener]:
    of_client = agent_settings(directory, 3, [], access=False)
    file = directory / "replica.json"
    file.write_text(json.dumps({key: value for key, value in of_client.items() if key.startswith(("verify", "log", "ca", "cert", "key"))}))
    flags = [f"-servers={fleet.agents[0].host}", f"-client={REPLICA}", f"-config-file={file}"]
    with subprocess.Popen([sys.executable, "-m", "rostra", "gateway", *flags], stdout=sys.stderr) as process:
        try:
            eventually(lambda: httpx.get(f"http://{REPLICA}:8500/v1/catalog/nodes", trust_env=False).is_success, 10.0, "the replica serves")
            yield fleet.listener_at(REPLICA)
        finally:
            process.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-seconds", type=float, default=25.0, help="duration of the overload")
    parser.add_argument("-only", choices=("rostra", "consul"), help="measure one program")
    parser.add_argument("-value", type=int, metavar="BYTES", help="write single keys of this size instead of transactions")
    options = parser.parse_args()
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    if options.value is None:
        what = "Transactions of 60 keys"
        writes = [transaction(number) for number in range(DISTINCT_WRITES)]
    else:
        what = f"Values of {options.value:,} bytes"
        writes = [http("PUT", f"/v1/kv/load/{number % PREFIXES}", os.urandom(options.value), token="") for number in range(DISTINCT_WRITES)]
    about = machine.describe(os.environ["PATH"])
    requests = itertools.cycle(writes)
    rows = []
    for program in programs():
        if options.only in (None, program.name):
            with (
                tempfile.TemporaryDirectory(prefix="overload-") as directory,
                running_fleet(program, Path(directory), "127.0.73", lambda: iter(()), access=False) as fleet,
            ):
                rows.append({"through": f"{program.name} client", **uvloop.run(measure(fleet.listener(), requests, options.seconds))})
                if program.name == "rostra":
                    with gateway_replica(fleet, Path(directory)) as listener:
                        rows.append({"through": "rostra replica", **uvloop.run(measure(listener, requests, options.seconds))})
    print("## Overload\n")
    print(f"`python benchmarks/overload.py`. {what} on three servers, at three times each row's own capacity,")
    print(f"for {options.seconds:.0f} s. Times are the median, the 99th percentile and the maximum. The load generator shares the CPUs.\n")
    for cells in (rows[0], ["---"] * len(rows[0]), *(row.values() for row in rows)):
        print(f"| {' | '.join(cells)} |")
    print("", *(f"- {title}: {value}" for title, value in about.items()), sep="\n")


if __name__ == "__main__":
    main()
