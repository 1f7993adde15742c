"""A catalog state with service instances and checks."""

import asyncio

from rostra.catalog.console.overview import Overview, Problems
from rostra.catalog.console.row_cache import HealthRows
from rostra.catalog.console.rows import NodeRow, ServiceRow
from rostra.catalog.console.transitions import Transitions
from rostra.common.access.caller import unrestricted
from rostra.common.model.catalog import HealthStatus

from ..helpers import Book, check, service

PASSING, WARNING, CRITICAL = HealthStatus


class Fleet(Book):
    """Instances of services, each with a check of its own. ``at`` is the time of the next entry, in seconds."""

    def __init__(self) -> None:
        super().__init__()
        self.rows = HealthRows(lambda: self.state, dict, unrestricted(), Transitions())

    def instance(self, node: str, status: HealthStatus = PASSING, name: str = "web", at: float = 0, output: str = "") -> None:
        self.later_s = at or self.later_s
        self.register(node, service=service(name), checks=(check(f"{name}-http", status, service_id=name, output=output),))

    def node_check(self, node: str, status: HealthStatus, check_id: str = "serfHealth", at: float = 0, **more: str) -> None:
        self.later_s = at or self.later_s
        self.register(node, checks=(check(check_id, status, **more),))

    def service_row(self, name: str = "web") -> ServiceRow:
        return next(row for row in asyncio.run(self.rows.services()) if row.name == name)

    def node_row(self, name: str) -> NodeRow:
        return next(row for row in asyncio.run(self.rows.nodes()) if row.node.name == name)


def overview(fleet: Fleet) -> Overview:
    problems = Problems()
    for row in asyncio.run(fleet.rows.services()):
        problems.add_service(row)
    for node in asyncio.run(fleet.rows.nodes()):
        problems.add_node(node)
    return problems.overview(fleet.state.store, fleet.rows.services_on)
