"""Decides which instances a prepared query selects, and how they are sorted by distance. Pure."""

import math
from collections.abc import Callable, Mapping
from typing import Final

from rostra.catalog.store.store import Store, fold
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.conditions import Conditions
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.distance import distances_from
from rostra.common.model.queries import ServiceQuery

AGENT: Final = "_agent"
ADDRESS: Final = "_ip"
"""The special values of ``near``: sort by distance from the agent that received the query, or from the client's address."""


def selects(query: ServiceQuery, instance: ServiceInstance) -> bool:
    """Whether the instance is healthy enough for the query, and has its tags and metadata. Tags are compared case-insensitively."""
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
    """Returns the name of the node from which distances are measured, or an empty string if there is no such node.

    ``agent`` is the node that received the query, and ``client`` is the client's address.
    """
    if near == ADDRESS:
        return next((node.name for node in store.nodes if node.address == client), "") if client else ""
    node = store.nodes.get(fold(agent if near == AGENT else near))
    return "" if node is None else node.name


def by_distance(start: str, coordinates: Mapping[str, Coordinate]) -> Callable[[ServiceInstance], float]:
    """Returns a sort key that puts the instances on the node ``start`` first, then the nearest ones, and those at an unknown distance
    last."""
    distance = distances_from(start, coordinates)

    def key(instance: ServiceInstance) -> float:
        if instance.node.name == start:
            return -1.0
        return math.inf if distance is None else distance(instance.node.name)

    return key
