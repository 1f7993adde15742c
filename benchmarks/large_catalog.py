"""A large catalog as a backup file, which a restore puts into an agent in seconds: registrations one by one take minutes."""

import itertools
import random
import socket
import time
from collections.abc import Iterator
from dataclasses import astuple, dataclass
from typing import Final

from rostra.catalog.backup.backup import Backup
from rostra.catalog.core.state import CatalogState
from rostra.common.model.catalog import Check, HealthStatus, Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction

TEAMS: Final = ("checkout", "search", "billing", "media", "fraud", "maps", "mail", "orders")
FAILING: Final = 0.002
"""Of all checks. Half as many have a warning."""
WIDE: Final = "wide"
DIRECTORIES: Final = 10
"""The keys are spread evenly over so many prefixes."""
VALUE_BYTES: Final = 100
IN_TRANSACTION: Final = 64


@dataclass(frozen=True)
class Size:
    """The instances are spread evenly over nodes and services, except that ``wide`` of them belong to the service ``WIDE``. Each has a
    check of its own, and each node one."""

    nodes: int = 10_000
    instances: int = 100_000
    services: int = 11_500
    keys: int = 1_000_000
    wide: int = 8000

    def scaled(self, factor: float) -> Size:
        return Size(*(max(1, round(count * factor)) for count in astuple(self)))


def node_name(number: int) -> str:
    return f"node-{number:05}"


def service_name(number: int) -> str:
    return f"{TEAMS[number % len(TEAMS)]}-{number:04}"


def key_name(number: int) -> str:
    return f"{number % DIRECTORIES}/{number:07}"


def addresses_of(size: Size, service: int) -> frozenset[bytes]:
    """The IPv4 addresses that the instances of a service may have."""
    on_each = size.instances // size.nodes
    return frozenset(socket.inet_aton(_address(slot // on_each)) for slot in range(service, size.instances, size.services))


def large_catalog(size: Size) -> CatalogState:
    state, now_ns = CatalogState(), time.time_ns()
    commands = itertools.chain[Command](_registrations(size), _keys(size))
    for index, command in enumerate(commands, 1):
        state.apply(index, 1, now_ns, command)
    return state


def backup_file(size: Size, *, in_consuls_format: bool = False) -> bytes:
    """Both programs restore a file in Consul's format."""
    return b"".join(Backup(large_catalog(size), "", "dc1", in_consuls_format=in_consuls_format).file())


def _registrations(size: Size) -> Iterator[Registration]:
    chance, on_each = random.Random(1), size.instances // size.nodes
    for number in range(size.nodes):
        name = node_name(number)
        node = Node(name, _address(number), meta={"zone": f"eu-{number % 3}"})
        yield Registration(node, checks=(_check(chance, name, "disk", "disk usage"),))
        for slot in range(on_each):
            which = (number * on_each + slot) % size.services
            named = WIDE if slot == 0 and number < size.wide else service_name(which)
            service = Service(
                id=f"{named}-{slot}",
                name=named,
                tags=("http", f"v{which % 7}", f"zone-{number % 3}"),
                meta={"team": TEAMS[which % len(TEAMS)]},
                port=20000 + which,
            )
            yield Registration(node, True, service, (_check(chance, name, f"service:{service.id}", "HTTP", service.id),))


def _keys(size: Size) -> Iterator[Transaction]:
    numbers = sorted(range(size.keys), key=lambda number: number % DIRECTORIES)
    for first in range(0, size.keys, IN_TRANSACTION):
        names = [key_name(number).encode() for number in numbers[first : first + IN_TRANSACTION]]
        yield Transaction(tuple(KeyOperation(KeyVerb.SET, name, name.ljust(VALUE_BYTES, b"v")) for name in names))


def _address(node: int) -> str:
    return f"10.{node >> 16 & 255}.{node >> 8 & 255}.{node & 255}"


def _check(chance: random.Random, node: str, check_id: str, name: str, service_id: str = "") -> Check:
    drawn = chance.random()
    status = HealthStatus.CRITICAL if drawn < FAILING else HealthStatus.WARNING if drawn < 1.5 * FAILING else HealthStatus.PASSING
    output = "HTTP GET http://localhost/health: 200 OK" if status is HealthStatus.PASSING else "connection refused"
    return Check(node, check_id, name, status, output=output, service_id=service_id)
