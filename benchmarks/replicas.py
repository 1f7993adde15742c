"""The start and the memory of a replica of the gateway and of DNS, beside a new client agent, in an open and in a secure cluster.

Each pair is a replica and a client agent, one after the other, which get the same request. The order alternates, and the first pair does
not count. Both start without files, so in a secure cluster the time includes their admission. Everything listens on loopback addresses.
"""

import argparse
import itertools
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import dns.message
import dns.query
import httpx
import machine
import pages
import psutil
import rows
from rows import Row

sys.path.insert(0, str(Path(__file__).parents[1]))

from tests.process.harness.machines import Machine, Site, site_in
from tests.process.harness.program import this_rostra
from tests.process.harness.running import Running

PEER: Final = "client agent"
SERVER: Final = "server"
FIGURES: Final = (("first response", "ms"), ("CPU time until then", "ms"), ("memory at rest", "MB"))
LIMIT_S: Final = 60.0
POLL_INTERVAL_S: Final = 0.005


class Cluster:
    """One server, at which replicas and client agents start."""

    def __init__(self, site: Site, rest_s: float, *, is_secure: bool) -> None:
        self._site = site
        self._rest_s = rest_s
        self._server = site.first(SERVER) if is_secure else site.machine(SERVER).start("-server", "-bootstrap").serves()
        self._is_secure = is_secure

    def sample(self, role: str, *, is_replica: bool) -> Sequence[float]:
        """Starts a process, asks the role in it, and returns the ``FIGURES``."""
        site, server = self._site, self._server
        own = site.machine(f"new-{len(site.machines)}")
        own.api.act_for(site.token)
        if is_replica:
            words = [role, f"-servers={server.host}:{site.ports.server}"]
        else:
            words = ["agent", f"-retry-join={server.host}:{site.ports.serf_lan}", f"-data-dir={own.data}"]
        words += [f"-node={own.name}", f"-bind={own.host}", f"-client={own.host}", *site.flags]
        if self._is_secure:
            words.append(f"-invite={server.invite()}")
        began = time.perf_counter()
        running = Running(this_rostra(), site.directory, words)
        own.processes.append(running)
        _wait_for(lambda: self._answers(own, role), running)
        started_s, process = time.perf_counter() - began, psutil.Process(running.pid)
        processor_s = sum(process.cpu_times()[:2])
        time.sleep(self._rest_s)
        resident = process.memory_info().rss
        own.stop(signal.SIGINT)
        return started_s * 1000, processor_s * 1000, resident / 1e6

    def _answers(self, own: Machine, role: str) -> bool:
        if role == "gateway":
            response = own.api.get("/v1/catalog/nodes")
            return response.is_success and self._server.host in response.text
        question = dns.message.make_query(f"{SERVER}.node.consul", "A")
        return bool(dns.query.tcp(question, own.host, LIMIT_S, self._site.ports.dns).answer)  # a closed port of UDP costs a timeout


def _wait_for(responses: Callable[[], bool], running: Running) -> None:
    """Asks often while the port is closed, which costs the process nothing, and less often once it refuses."""
    end = time.monotonic() + LIMIT_S
    while running.is_running and time.monotonic() < end:
        with suppress(ConnectionError, httpx.ConnectError):
            if responses():
                return
            time.sleep(3 * POLL_INTERVAL_S)
        time.sleep(POLL_INTERVAL_S)
    raise SystemExit(f"rostra {running.arguments[0]} does not respond:\n{running.output}")


def measure(mode: str, role: str, pairs: int, rest_s: float) -> list[Row]:
    """Returns a row for each of the ``FIGURES``."""
    samples: dict[bool, list[Sequence[float]]] = {True: [], False: []}
    with tempfile.TemporaryDirectory() as directory, site_in(Path(directory)) as site:
        cluster = Cluster(site, rest_s, is_secure=mode == "secure")
        for number in range(pairs + 1):
            for is_replica in (True, False) if number % 2 else (False, True):
                samples[is_replica].append(cluster.sample(role, is_replica=is_replica))
    replicas, agents = (zip(*samples[is_replica][1:], strict=True) for is_replica in (True, False))
    return [
        Row(name=f"{role}, {mode}: {name}", unit=unit, ours=ours, peers=peers, peer=PEER, more_is_better=False, wanted=1.0)
        for (name, unit), ours, peers in zip(FIGURES, replicas, agents, strict=True)
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-pairs", type=int, default=5, choices=range(1, 101), metavar="N", help="for each row, 1 to 100")
    parser.add_argument("-rest", type=float, default=1.0, metavar="SECONDS", help="from the first response until the memory is read")
    rows.add_option(parser)
    options = parser.parse_args()
    print(*(f"{what}: {value}" for what, value in machine.describe(os.defpath).items() if what != "Consul"), "", sep="\n")
    heads = ("", "replica", PEER, f"replica ÷ {PEER}", "pairs", "target", "reached")
    for line in (heads, ["---"] * len(heads)):
        print("|", " | ".join(line), "|")
    found = []
    for mode, role in itertools.product(("open", "secure"), ("gateway", "dns")):
        for row in measure(mode, role, options.pairs, options.rest):
            print("|", " | ".join(pages.cells(row)[: len(heads)]), "|", flush=True)
            found.append(row)
    rows.write(options.json, found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
