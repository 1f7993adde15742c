"""Computes, for the web console, what the services lose with a node: if it stops, and since it has failed. Pure."""

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec import Struct

from rostra.catalog.console.rows import USABLE, InstanceRow, ServiceRow
from rostra.catalog.store.health_summary import State, state_of
from rostra.common.model.catalog import Check


class Impact(Struct, frozen=True):
    """A service, with the number of its usable instances now (``usable``) and without the node (``left``). ``lost`` is the number that it
    has already lost with the node."""

    service: str
    usable: int
    left: int
    lost: int


def impact_of(instances: Iterable[InstanceRow], services: Iterable[ServiceRow]) -> list[Impact]:
    """Returns the impact on each service among a node's ``instances``, sorted by the fewest usable instances left."""
    usable: Counter[str] = Counter()
    lost: Counter[str] = Counter()
    for row in instances:
        key = row.instance.service.name.lower()
        usable[key] += row.state in USABLE
        lost[key] += is_lost_with_node(row.instance.checks)
    found = [Impact(row.name, row.usable, max(row.usable - usable[row.key], 0), lost[row.key]) for row in services if row.key in usable]
    return sorted(found, key=lambda impact: (impact.left, impact.service))


def is_lost_with_node(checks: Sequence[Check]) -> bool:
    """Whether an instance was usable until a check of its node became critical. ``checks`` are those of the instance and of its node."""
    node_failures_ns, other_faults_ns = list[int](), list[int]()
    for check in checks:
        if (state := state_of(check)) is State.CRITICAL and not check.service_id:
            node_failures_ns.append(check.status_since_ns)
        elif state not in USABLE:
            other_faults_ns.append(check.status_since_ns)
    return bool(node_failures_ns) and (not other_faults_ns or min(node_failures_ns) < min(other_faults_ns))
