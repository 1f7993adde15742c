"""The cost of a link between two secure clusters, each with three servers, at a round trip of 250 ms.

CPU time is the sum over all agents of both clusters. The idle rows subtract the CPU usage of two unlinked clusters in the same period.
The DNS row alternates between a local and a linked service of the same size, at a client agent of the reader. Everything listens on
loopback addresses.
"""

import argparse
import os
import socket
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import dns.message
import machine
import pages
import rows
from rows import Row

sys.path.insert(0, str(Path(__file__).parents[1]))

from rostra.catalog.federation.datacenter_route import UNUSED_S
from rostra.views.limits import DEFAULT_LIMITS
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine
from tests.process.links.clusters import WEB_ADDRESS, Pair, pair_in
from tests.support.waiting import eventually

ROUND_TRIP_S: Final = 0.25
SETTLE_S: Final = 5.0
"""For the backup that follows each change of members."""
LINKED: Final = "web.service.west.consul"
LOCAL: Final = "web.service.consul"
ADDRESSES: Final = {LINKED: WEB_ADDRESS, LOCAL: "192.0.2.20"}
QUERIES: Final = 10_000
IN_FLIGHT: Final = 20


def cpu_s(pair: Pair) -> float:
    agents = (*pair.reader.site.machines, *pair.provider.site.machines)
    return sum(time.clock_gettime(~agent.processes[-1].pid << 3 | 2) for agent in agents)  # clock_getcpuclockid(3)


def added_percent(pair: Pair, unlinked: Pair, seconds: float) -> float:
    time.sleep(SETTLE_S)
    before_s = cpu_s(pair) - cpu_s(unlinked)
    time.sleep(seconds)
    return 100 * (cpu_s(pair) - cpu_s(unlinked) - before_s) / seconds


def query_us(pair: Pair, agent: Machine, name: str) -> float:
    """Returns the CPU time for each query. Every response is checked."""
    query, address = dns.message.make_query(name, "A").to_wire(), socket.inet_aton(ADDRESSES[name])
    with socket.socket(type=socket.SOCK_DGRAM) as resolver:
        resolver.settimeout(SOON_S)
        resolver.connect((agent.host, agent.dns.port))
        before_s = cpu_s(pair)
        for _ in range(QUERIES // IN_FLIGHT):
            for _ in range(IN_FLIGHT):
                resolver.send(query)
            if not all(address in resolver.recv(512) for _ in range(IN_FLIGHT)):
                raise SystemExit(f"wrong response for {name}")
        return (cpu_s(pair) - before_s) / QUERIES * 1e6


def measure_idle(pair: Pair, seconds: float) -> list[Row]:
    """An agent keeps its stream after a read, and a server probes a link more often for a minute after a request."""
    with tempfile.TemporaryDirectory() as directory, pair_in(Path(directory), size=3) as unlinked:
        pair.reader.put("/v1/links/outbound", {"Invitation": pair.invite(), "Servers": pair.relays()})
        pair.wait_for_state("up")
        added = {"never read": added_percent(pair, unlinked, seconds)}
        pair.wait_until_readable()
        read_at = time.monotonic()
        added["in the minute after a read at each server"] = added_percent(pair, unlinked, seconds)
        time.sleep(max(0.0, read_at + DEFAULT_LIMITS.idle_after_s + UNUSED_S - time.monotonic()))
        added["after that minute"] = added_percent(pair, unlinked, seconds)
    return [
        Row(name=f"idle link, {state}: added CPU usage", unit="% of a core", ours=[percent], more_is_better=False, limit=1.0)
        for state, percent in added.items()
    ]


def measure_dns(pair: Pair, pairs: int) -> Row:
    pair.reader.register("web", address=ADDRESSES[LOCAL])
    agent = pair.reader.client("client")
    eventually(lambda: all(agent.dns.addresses(name) == [address] for name, address in ADDRESSES.items()), SOON_S)
    samples: dict[str, list[float]] = {LINKED: [], LOCAL: []}
    for number in range(pairs + 1):
        for name in (LINKED, LOCAL) if number % 2 else (LOCAL, LINKED):
            samples[name].append(query_us(pair, agent, name))
    linked, local = samples[LINKED][1:], samples[LOCAL][1:]
    return Row(name="repeated DNS query: CPU time", unit="µs", ours=linked, peers=local, peer="local", more_is_better=False, wanted=1.2)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-pairs", type=int, default=15, choices=range(1, 101), metavar="N", help="of DNS samples, 1 to 100")
    parser.add_argument("-idle", type=float, default=60.0, metavar="SECONDS", help="the default includes one renewal by each server")
    rows.add_option(parser)
    options = parser.parse_args()
    print(*(f"{what}: {value}" for what, value in machine.describe(os.defpath).items() if what != "Consul"), "", sep="\n")
    with tempfile.TemporaryDirectory() as directory, pair_in(Path(directory), size=3) as pair:
        pair.network.round_trip_s = ROUND_TRIP_S
        found = [*measure_idle(pair, options.idle), measure_dns(pair, options.pairs)]
    heads = ("", "link", "local", "link ÷ local", "samples", "target", "reached")
    for line in (heads, ["---"] * len(heads), *map(pages.cells, found)):
        print("|", " | ".join(line[: len(heads)]), "|")
    rows.write(options.json, found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
