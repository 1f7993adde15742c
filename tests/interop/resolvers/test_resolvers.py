"""Wherever Consul gives a usable answer through a real resolver, rostra does, with default settings. ``-s`` prints the tables."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

import dns.exception
import dns.resolver
import dns.reversename
import pytest

from tests.support.consul import CONSUL, Agent, running_consul
from tests.support.ports import Ports

from ...process.harness.program import this_rostra
from .fleet import SIZES, Fleet
from .resolvers import prepare_machine, running_resolvers, with_resolvers

PORTS = Ports(http=8500, dns=8600, grpc=8502, server=8300, serf_lan=8301, serf_wan=8302)
FLEETS = {
    f"IPv{version}, {names}": Fleet(version, domain)
    for version in (4, 6)
    for names, domain in (("short names", ""), ("qualified names", ".eu-central-1.compute.internal"))
}

type Table = dict[tuple[str, Lookup], int]
"""The number of records that a client has received, by the way to the agent and the lookup."""


@dataclass(frozen=True)
class Lookup:
    """``name`` is an address for PTR. ``records`` are all correct ones, as text."""

    qtype: str
    label: str
    name: str
    records: frozenset[str]


def lookups(fleet: Fleet) -> Iterator[Lookup]:
    targets = [f"{fleet.node(number)}.node.dc1.consul" for number in range(SIZES[-1])]
    records = {
        "A": [fleet.address(number, 4) for number in range(SIZES[-1])],
        "AAAA": [fleet.address(number, 6) for number in range(SIZES[-1])],
        "SRV": [f"1 1 80 {target}" for target in targets],
    }
    for qtype, correct in records.items():
        for size in SIZES:
            yield Lookup(qtype, str(size), f"first-{size}.web.service.consul.", frozenset(correct[:size]))
    for version in (4, 6):
        yield Lookup("PTR", f"IPv{version}", fleet.address(7, version), frozenset({targets[7]}))
    yield Lookup("NS", "", "consul.", frozenset({f"{fleet.server}.node.dc1.consul"}))


def resolve(lookup: Lookup, resolver: str, wait_s: int) -> set[str]:
    """Queries as Go and dig do: with EDNS, and again over TCP after TC."""
    client = dns.resolver.Resolver(configure=False)
    client.nameservers, client.timeout, client.lifetime = [resolver], wait_s, wait_s
    client.use_edns(0, payload=1232)
    name = dns.reversename.from_address(lookup.name) if lookup.qtype == "PTR" else lookup.name
    try:
        return {record.to_text().removesuffix(".") for record in client.resolve(name, lookup.qtype)}
    except dns.exception.DNSException:
        return set()


def resolve_with_musl(lookup: Lookup, resolver: str, wait_s: int, program: Path) -> set[str]:
    Path("/etc/resolv.conf").write_text(f"nameserver {resolver}\noptions timeout:{wait_s} attempts:1\n")
    return set(subprocess.run([program, lookup.qtype, lookup.name], capture_output=True, text=True, check=False).stdout.split())


def running_agent(program: Sequence[str], fleet: Fleet) -> AbstractContextManager[Agent]:
    flags = ("-dev", "-log-level=warn", f'-hcl=addresses {{ dns = "{fleet.loopback}" }}')
    return running_consul(*flags, node=fleet.server, ports=PORTS, program=program)


def measure(program: Sequence[str], fleet: Fleet, directory: Path, musl: Path, wait_s: int) -> Table:
    """Requires correct records only of rostra: Consul's SRV target for a dual-stack node may be an address."""
    table: Table = {}
    with running_agent(program, fleet) as agent:
        fleet.register(agent)
        with running_resolvers(directory, fleet.loopback) as resolvers:
            for lookup in lookups(fleet):
                for name, address in resolvers.items():
                    found = {name: resolve(lookup, address, wait_s)}
                    if lookup.qtype in ("A", "AAAA", "PTR"):
                        found[f"musl, {name}"] = resolve_with_musl(lookup, address, wait_s, musl)
                    for way, records in found.items():
                        assert records <= lookup.records or program == CONSUL, (way, lookup.qtype, lookup.name)
                        table[way, lookup] = len(records)
    return table


def print_tables(ours: Table, consuls: Table) -> None:
    rows: dict[tuple[str, str], list[str]] = {}
    for (way, lookup), count in ours.items():
        rows.setdefault((way, lookup.qtype), []).append(f"{lookup.label}: {count} ({consuls[way, lookup]})".ljust(18))
    print("\nRecords from rostra (and from Consul), by the number of instances")
    for (way, qtype), cells in sorted(rows.items()):
        print(f"{way:24}{qtype:6}{''.join(cells)}")


@pytest.mark.parametrize("case", FLEETS)
@with_resolvers
def test_every_name_resolves_at_every_size(case: str) -> None:
    directory, fleet = prepare_machine(), FLEETS[case]
    musl = directory / "lookup"
    subprocess.run(["musl-gcc", "-static", "-o", musl, Path(__file__).with_name("lookup.c")], check=True)
    consuls = measure(CONSUL, fleet, directory / "consul", musl, wait_s=3)  # some of these queries get no response
    ours = measure(this_rostra().command, fleet, directory / "rostra", musl, wait_s=10)
    print_tables(ours, consuls)

    def least(way: str, lookup: Lookup) -> int:
        """musl may be too old to retry over TCP, and then depends on what the resolver keeps of a truncated response."""
        return min(consuls[way, lookup], 1) if way.startswith("musl") else min(len(lookup.records), 100)

    assert all(consuls[way, lookup] for way, lookup in consuls if lookup.label == "1" and lookup.qtype == "A"), "the comparison is valid"
    assert not [(way, lookup.qtype, lookup.label, count) for (way, lookup), count in ours.items() if count < least(way, lookup)]
