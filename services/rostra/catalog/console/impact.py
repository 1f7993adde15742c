"""Computes, for the web console, how many usable instances each service would have left if a node stopped."""

from collections import Counter
from collections.abc import Iterable

from msgspec import Struct

from rostra.catalog.console.rows import USABLE, InstanceRow, ServiceRow


class Impact(Struct, frozen=True):
    """A service, with the number of its usable instances now (``usable``) and without the node (``left``)."""

    service: str
    usable: int
    left: int


def impact_of(instances: Iterable[InstanceRow], services: Iterable[ServiceRow]) -> list[Impact]:
    """Returns the impact on each service among a node's ``instances``, sorted by the fewest usable instances left."""
    usable_on_node: Counter[str] = Counter()
    for instance in instances:
        usable_on_node[instance.instance.service.name.lower()] += instance.state in USABLE
    found = [Impact(row.name, row.usable, max(row.usable - usable_on_node[row.key], 0)) for row in services if row.key in usable_on_node]
    return sorted(found, key=lambda impact: (impact.left, impact.service))
