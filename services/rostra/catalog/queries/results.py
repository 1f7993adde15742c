"""Which instances a prepared query selects, and in which order. Pure."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import Final

from rostra.catalog.store.store import Store, fold
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.conditions import Conditions
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.nearness import distances_from
from rostra.common.model.queries import ServiceQuery

AGENT: Final = "_agent"
ADDRESS: Final = "_ip"


def selects(query: ServiceQuery, instance: ServiceInstance) -> bool:
    """Whether the instance is healthy enough for the query, and has its tags and metadata. Tags are compared without case."""
    if query.connect:
        return False  # no instance takes part in a service mesh
    usable = Conditions.usable(only_passing=query.only_passing)
    if not all(usable.admits_status(check.status) or check.check_id in query.ignore_check_ids for check in instance.checks):
        return False
    if any(Conditions.of([tag[1:]]).admits_tags(instance.service.tags) for tag in query.tags if tag.startswith("!")):
        return False
    wanted = Conditions.of([tag for tag in query.tags if not tag.startswith("!")], query.node_meta.items())
    return wanted.admits(instance) and instance.service.meta.items() >= query.service_meta.items()


def origin(store: Store, near: str, agent: str, client: str) -> str:
    """The name of the node from which distances count; empty if there is no such node. ``agent`` is the node that was asked, and ``client``
    the address of the client."""
    if near == ADDRESS:
        return next((node.name for node in store.nodes if node.address == client), "") if client else ""
    node = store.nodes.get(fold(agent if near == AGENT else near))
    return "" if node is None else node.name


def by_distance(start: str, coordinates: Mapping[str, Coordinate]) -> Callable[[ServiceInstance], float]:
    """A key that sorts the instances on the node ``start`` first, then the nearest ones, and those whose distance is unknown last."""
    distance = distances_from(start, coordinates)

    def key(instance: ServiceInstance) -> float:
        if instance.node.name == start:
            return -1.0
        return math.inf if distance is None else distance(instance.node.name)

    return key
