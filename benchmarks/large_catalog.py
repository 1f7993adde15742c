"""A large catalog as a backup file, which a restore puts into an agent in seconds: registrations one by one take minutes."""

from __future__ import annotations

import random
import time
from typing import Final

from rostra.catalog.backup.backup import Backup
from rostra.catalog.core.state import CatalogState
from rostra.common.model.catalog import Check, HealthStatus, Node, Registration, Service

TEAMS: Final = ("checkout", "search", "billing", "media", "fraud", "maps", "mail", "orders")
FAILING: Final = 0.002
"""Of all checks. Half as many have a warning."""


def large_catalog(nodes: int, instances: int, services: int) -> CatalogState:
    """The instances are spread evenly over nodes and services. Each has a check of its own, and each node one."""
    state, chance, now_ns = CatalogState(), random.Random(1), time.time_ns()
    on_each = instances // nodes
    for number in range(nodes):
        name = f"node-{number:05}"
        node = Node(name, f"10.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}", meta={"zone": f"eu-{number % 3}"})
        checks = [_check(chance, name, "disk", "disk usage")]
        # All of a node with one command; what it applies is as after single registrations.
        state.apply(number * (on_each + 1) + 1, 1, now_ns, Registration(node, checks=tuple(checks)))
        for place in range(on_each):
            which = (number * on_each + place) % services
            service = Service(
                id=f"{TEAMS[which % len(TEAMS)]}-{which:04}-{place}",
                name=f"{TEAMS[which % len(TEAMS)]}-{which:04}",
                tags=("http", f"v{which % 7}", f"zone-{number % 3}"),
                port=20000 + which,
            )
            check = _check(chance, name, f"service:{service.id}", "HTTP", service.id)
            state.apply(number * (on_each + 1) + place + 2, 1, now_ns, Registration(node, True, service, (check,)))
    return state


def backup_file(nodes: int, instances: int, services: int) -> bytes:
    """Its bytes."""
    return b"".join(Backup(large_catalog(nodes, instances, services), "", "dc1").file())


def _check(chance: random.Random, node: str, check_id: str, name: str, service_id: str = "") -> Check:
    drawn = chance.random()
    status = HealthStatus.CRITICAL if drawn < FAILING else HealthStatus.WARNING if drawn < 1.5 * FAILING else HealthStatus.PASSING
    output = "HTTP GET http://localhost/health: 200 OK" if status is HealthStatus.PASSING else "connection refused"
    return Check(node, check_id, name, status, output=output, service_id=service_id)
