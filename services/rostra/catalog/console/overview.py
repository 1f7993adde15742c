"""Builds the web console's overview: the current problems, worst first.

1. services without a usable instance
2. nodes that have failed, or have a critical node check
3. services with some unusable instances
4. warnings

An unhealthy node counts as one problem, and its line names the services that it affects. Those services are separate problems only if they
have no usable instance left. Maintenance is not a problem, because an operator knows of it; it has a list of its own.

Removing a dead node also removes the services that ran only there. That fixes nothing, so they are listed as gone for a day.
"""

from collections import Counter
from collections.abc import Callable, Container, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.console.change_lists import ChangeVisibility, known_since_ms
from rostra.catalog.console.impact import is_lost_with_node
from rostra.catalog.console.rows import MILLISECOND_NS, NodeRow, ServiceRow
from rostra.catalog.store.changes import Changes
from rostra.catalog.store.effects import EffectKind
from rostra.catalog.store.health_summary import State
from rostra.catalog.store.store import Store, fold
from rostra.common.access.caller import Caller
from rostra.common.model.catalog import Service

MAX_PROBLEMS: Final = 100
MAX_MAINTENANCE: Final = 20
MAX_NAMES: Final = 5
"""Maximum number of service names in each list on a node's line."""
GONE_MS: Final = 24 * 3600 * 1000


class Problem(Struct, frozen=True):
    """One line of the overview, about a service or a node. ``rank`` is its group in the list above, counted from 0.

    For a node, ``lost_services`` have had no usable instance since it failed, and ``reduced_services`` have a warning only because of their
    nodes.
    """

    rank: int
    state: State
    since_ms: int
    service: str = ""
    node: str = ""
    usable: int = 0
    instances: int = 0
    reason: str = ""
    reason_count: int = 0
    lost_services: Sequence[str] = ()
    reduced_services: Sequence[str] = ()
    reduced_count: int = 0
    in_maintenance: int = 0
    failing_in_maintenance: int = 0
    failed: bool = False


class Overview(Struct, frozen=True):
    """The number of services and nodes in each state, the worst problems, and the first of those in maintenance."""

    services: Mapping[State, int]
    nodes: Mapping[State, int]
    problems: Sequence[Problem]
    problem_count: int
    maintenance: Sequence[Problem]

    @property
    def is_healthy(self) -> bool:
        """Whether there are services or nodes, and none of them has a problem."""
        return not self.problem_count and bool(self.services or self.nodes)


class Problems:
    """Collects the problems. Add the rows of all services first, then those of all nodes."""

    def __init__(self) -> None:
        self._services: Counter[State] = Counter()
        self._nodes: Counter[State] = Counter()
        self._found: list[Problem] = []
        self._maintenance: list[Problem] = []
        """Ranked separately: services without a usable instance, then nodes, then other services."""
        self._lost: dict[str, str] = {}
        """The names of the services without a usable instance, by key."""
        self._reduced: dict[str, str] = {}
        """The names of the services that have a warning only because of their nodes, by key."""

    def add_service(self, row: ServiceRow) -> None:
        self._services[row.state] += 1
        if row.state is State.CRITICAL:
            self._lost[row.key] = row.name
            self._found.append(_service_problem(0, row))
        elif row.state is State.WARNING and row.own_faults:
            self._found.append(_service_problem(2 if State.CRITICAL in row.instances else 3, row))
        elif row.state is State.WARNING:
            self._reduced[row.key] = row.name
        elif row.state is State.MAINTENANCE:
            self._maintenance.append(_service_problem(2 if row.usable else 0, row))

    def add_node(self, row: NodeRow) -> None:
        self._nodes[row.state] += 1
        if row.state in (State.CRITICAL, State.WARNING):
            self._found.append(_node_problem(1 if row.state is State.CRITICAL else 3, row))
        elif row.state is State.MAINTENANCE:
            self._maintenance.append(_node_problem(1, row))

    def overview(self, store: Store, services_on: Callable[[str], Sequence[Service]]) -> Overview:
        """Returns the overview of all added rows. ``services_on`` returns the visible instances on the node with that lowercase name."""
        self._found.sort(key=_order)
        self._maintenance.sort(key=_order)
        return Overview(
            services=self._services,
            nodes=self._nodes,
            problems=[self._with_node_details(problem, store, services_on) for problem in self._found[:MAX_PROBLEMS]],
            problem_count=len(self._found),
            maintenance=[self._with_node_details(each, store, services_on) for each in self._maintenance[:MAX_MAINTENANCE]],
        )

    def _with_node_details(self, problem: Problem, store: Store, services_on: Callable[[str], Sequence[Service]]) -> Problem:
        """Adds to a node's problem its number of instances, the services that it degrades, and those without a usable instance since it
        failed."""
        if not problem.node:
            return problem
        node = fold(problem.node)
        services = services_on(node)
        if problem.state is State.MAINTENANCE:
            return replace(problem, instances=len(services))
        affected, lost = {fold(service.name) for service in services}, []
        if problem.state is State.CRITICAL:
            node_checks = store.checks_of(node, "")
            affected = {fold(each.name) for each in services if is_lost_with_node((*node_checks, *store.checks_of(node, fold(each.id))))}
            lost = [self._lost[key] for key in sorted(affected & self._lost.keys())]
        reduced = [self._reduced[key] for key in sorted(affected & self._reduced.keys())]
        return replace(
            problem,
            instances=len(services),
            lost_services=lost[:MAX_NAMES],
            reduced_services=reduced[:MAX_NAMES],
            reduced_count=len(reduced),
        )


def gone_services(changes: Changes, existing: Container[str], caller: Caller, now_ms: int) -> list[Problem]:
    """Returns the services whose last instance was removed together with a critical node within ``GONE_MS``, latest first.

    ``existing`` has the keys of the services that currently exist.
    """
    visibility, node, service = ChangeVisibility(caller), EffectKind.NODE, EffectKind.SERVICE
    first_ns = (now_ms - GONE_MS) * MILLISECOND_NS
    # An effect is a recent change of one record. Its ``after`` state is 0 if the record was removed.
    removals = [each for each in changes.effects if not each.after and each.time_ns >= first_ns]
    dead = {(each.index, each.node) for each in removals if each.kind is node and each.before == State.CRITICAL}
    if not dead:
        return []
    last = {each.service.lower(): each for each in removals if each.kind is service and visibility.sees(each.node, each.service)}
    gone = [
        Problem(0, State.WARNING, each.time_ns // MILLISECOND_NS, service=each.service, node=each.node)
        for key, each in last.items()
        if key not in existing and (each.index, each.node) in dead
    ]
    return sorted(gone, key=lambda problem: (-problem.since_ms, problem.service))


def healthy_since_ms(changes: Changes, caller: Caller, now_ms: int) -> int:
    """Returns the time since which there has been no problem, assuming that there is none now.

    This is when the last unhealthy record recovered or was removed. If the server remembers no such change, it is the start of the
    remembered changes.
    """
    visibility = ChangeVisibility(caller)
    for effect in reversed(changes.effects):
        if effect.before in (State.WARNING, State.CRITICAL) and visibility.sees(effect.node, effect.service):
            return effect.time_ns // MILLISECOND_NS
    return known_since_ms(changes, with_keys=False, now_ms=now_ms)


def _order(problem: Problem) -> tuple[int, int, str]:
    return problem.rank, -problem.since_ms, problem.service or problem.node


def _node_problem(rank: int, row: NodeRow) -> Problem:
    return Problem(rank, row.state, row.since_ms, node=row.node.name, reason=row.reason, reason_count=1, failed=row.failed)


def _service_problem(rank: int, row: ServiceRow) -> Problem:
    return Problem(
        rank,
        row.state,
        row.since_ms,
        service=row.name,
        usable=row.usable,
        instances=row.total,
        reason=row.reason,
        reason_count=row.reason_count,
        in_maintenance=row.instances.get(State.MAINTENANCE, 0),
        failing_in_maintenance=row.failing_in_maintenance,
    )
