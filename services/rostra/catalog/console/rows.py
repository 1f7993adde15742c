"""The rows of the web console's lists: services, nodes and instances with their health.

A ``HealthSummary`` is the combined result of some checks: the worst state, since when, and the reason.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.console.transitions import Transition
from rostra.catalog.store.health_summary import HealthSummary, State, has_critical, summarize_health, worse
from rostra.catalog.store.tables import Key
from rostra.common.model.address_parsing import endpoint_of
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance

MILLISECOND_NS: Final = 1_000_000
SEPARATOR: Final = "\x1f"
"""Joins the parts of a row's key. This character survives URLs and JSON unchanged."""
USABLE: Final = (State.PASSING, State.WARNING)
"""The states in which DNS returns an instance's address by default."""


class Row(Protocol):
    """The fields by which every row can be filtered and sorted.

    ``key`` is unique in its list. ``text`` is what a search is matched against. Both are lowercase.
    """

    @property
    def key(self) -> str: ...
    @property
    def text(self) -> str: ...
    @property
    def state(self) -> State: ...
    @property
    def since_ms(self) -> int: ...
    @property
    def tags(self) -> Collection[str]: ...


class ServiceRow(Struct, frozen=True, gc=False):
    """A service. ``instances`` has the number of instances in each state.

    ``own_faults`` is the number of instances with a critical or warning check of their own, not only of their node. ``reason`` is the most
    frequent reason among the unhealthy instances, and ``reason_count`` the number of instances that have it. ``fault_reason`` and
    ``fault_count`` are the same without the instances in maintenance. ``failing_in_maintenance`` is the number of instances in
    maintenance that also have a critical check, of their own or of their node.
    """

    key: str
    name: str
    state: State
    since_ms: int
    instances: Mapping[State, int]
    tags: Mapping[str, int]
    reason: str
    reason_count: int
    fault_reason: str
    fault_count: int
    own_faults: int
    failing_in_maintenance: int
    text: str

    @property
    def total(self) -> int:
        return sum(self.instances.values())

    @property
    def usable(self) -> int:
        return sum(self.instances.get(state, 0) for state in USABLE)

    def with_separate_maintenance(self) -> ServiceRow:
        """Returns the row for a reader that distinguishes maintenance from failures (``ListServiceHealthRequest.separate_maintenance``)."""
        if State.MAINTENANCE not in self.instances:
            return self
        if self.fault_count:
            return replace(self, reason=self.fault_reason, reason_count=self.fault_count)
        return replace(self, state=State.MAINTENANCE)


class NodeRow(Struct, frozen=True, gc=False):
    """A node. ``failed`` says that gossip has marked it as failed."""

    key: str
    node: Node
    state: State
    since_ms: int
    failed: bool
    kind: str
    version: str
    reason: str
    text: str
    tags: Sequence[str] = ()


class InstanceRow(Struct, frozen=True, gc=False):
    """An instance with its node and checks."""

    key: str
    instance: ServiceInstance
    state: State
    since_ms: int

    @property
    def tags(self) -> Sequence[str]:
        return self.instance.service.tags

    @property
    def address(self) -> str:
        """The address at which clients reach the instance."""
        return endpoint_of(self.instance)[0]

    @property
    def text(self) -> str:
        service = self.instance.service
        return _text((service.id, service.name, self.instance.node.name, self.address, *service.tags), service.meta)


class ServiceTally:
    """Accumulates the instances of one service into its row. ``transitions`` has the last known change of each instance."""

    __slots__ = (
        "_failing_in_maintenance",
        "_fault_reasons",
        "_first_ns",
        "_has_checks",
        "_instances",
        "_latest_ns",
        "_own_faults",
        "_passing",
        "_reasons",
        "_tags",
        "_transitions",
    )

    def __init__(self, transitions: Mapping[Key, Transition]) -> None:
        self._transitions = transitions
        self._has_checks = False
        """Whether a passing instance has a check of its own."""
        self._instances: Counter[State] = Counter()
        self._tags: list[tuple[str, ...]] = []
        self._reasons: Counter[str] = Counter()
        self._fault_reasons: Counter[str] = Counter()
        """The reasons of the instances that are not in maintenance."""
        self._first_ns: dict[State, int] = {}
        """For each unhealthy state, when the first instance entered it."""
        self._latest_ns = 0
        """When the state of any instance last changed."""
        self._own_faults = 0
        self._failing_in_maintenance = 0
        self._passing = 0

    def add(self, key: Key, service: Service, node: HealthSummary, checks: Sequence[Check]) -> None:
        """Adds an instance, given the health of its node (from ``summarize_node``) and its own checks."""
        self._tags.append(service.tags)
        since_ns = node.since_ns
        if node.state is State.PASSING:
            for check in checks:  # inlines ``summarize_health`` and ``worse``: nearly all of up to 100,000 instances are passing
                if check.status is not HealthStatus.PASSING:
                    break
                if check.status_since_ns > since_ns:
                    since_ns = check.status_since_ns
            else:
                self._passing += 1
                if checks:
                    self._has_checks = True
                if since_ns > self._latest_ns:
                    self._latest_ns = since_ns
                return
        self._add_unhealthy(key, node, checks)

    def add_passing(self, count: int, latest_ns: int, *, has_checks: bool) -> None:
        """Adds passing instances. The last of them started passing at ``latest_ns``. Their tags are not counted."""
        self._passing += count
        self._has_checks |= has_checks
        self._latest_ns = max(self._latest_ns, latest_ns)

    def _add_unhealthy(self, key: Key, node: HealthSummary, checks: Sequence[Check]) -> None:
        own = summarize_health(checks)
        both = worse(node, own)
        state, since_ns = both.state, _since_ns(both, self._transitions.get(key))
        self._instances[state] += 1
        self._latest_ns = max(self._latest_ns, since_ns)
        self._first_ns[state] = min(since_ns, self._first_ns.get(state, since_ns))
        reason = both.reason
        self._reasons[reason] += 1
        if state is not State.MAINTENANCE:
            self._fault_reasons[reason] += 1
            self._own_faults += own.state is not State.PASSING
        elif node.hides_critical or State.CRITICAL in (node.state, own.state) or (own.state is State.MAINTENANCE and has_critical(checks)):
            self._failing_in_maintenance += 1

    def row(self, name: str, tags: Mapping[str, int] | None = None) -> ServiceRow | None:
        """Returns the service's row, or None if it has no instance. If ``tags`` is None, the tags of the added instances are used.

        The row's ``since_ms`` depends on its state. With no usable instance, it is when the last one became unusable. With some unhealthy
        instances, it is when the earliest of them entered its state. With all passing, it is the time of the last change.
        """
        if self._passing:
            self._instances[State.PASSING] = self._passing
        if not self._instances:
            return None
        state = self._state()
        if state in (State.PASSING, State.CRITICAL):
            since_ns = self._last_change_ns(state)
        else:
            missing = (State.MAINTENANCE,) if state is State.MAINTENANCE else (State.WARNING, State.CRITICAL)
            since_ns = min(self._first_ns[each] for each in missing if each in self._first_ns)
        reason, count = _most_frequent(self._reasons)
        fault_reason, fault_count = _most_frequent(self._fault_reasons)
        tags = self._counted_tags() if tags is None else tags
        return ServiceRow(
            key=name.lower(),
            name=name,
            state=state,
            since_ms=since_ns // MILLISECOND_NS,
            instances=self._instances,
            tags=tags,
            reason=reason,
            reason_count=count,
            fault_reason=fault_reason,
            fault_count=fault_count,
            own_faults=self._own_faults,
            failing_in_maintenance=self._failing_in_maintenance,
            text=_text((name, *tags)),
        )

    def _last_change_ns(self, state: State) -> int:
        """Returns the time of the last change of a passing or critical service, or 0 if it is unknown. The removal of an instance counts
        only if the instance had kept the service from this state."""
        preventing = USABLE if state is State.CRITICAL else (State.WARNING, State.CRITICAL, State.MAINTENANCE)
        changed_ns = max((each.effect.time_ns for each in self._transitions.values() if each.after or each.before in preventing), default=0)
        is_known = changed_ns or self._has_checks or state is State.CRITICAL
        return max(changed_ns, self._latest_ns) if is_known else 0

    def _counted_tags(self) -> Mapping[str, int]:
        tags: Counter[str] = Counter()
        for tag_set, number in Counter(self._tags).items():  # most instances have the same tags
            for tag in set(tag_set):
                tags[tag] += number
        return tags

    def _state(self) -> State:
        """Returns the state as clients see it. A service without a usable instance is critical, even if all instances are in
        maintenance."""
        if not any(state in self._instances for state in USABLE):
            return State.CRITICAL
        if State.WARNING in self._instances or State.CRITICAL in self._instances:
            return State.WARNING
        return State.MAINTENANCE if State.MAINTENANCE in self._instances else State.PASSING


def node_row(node: Node, standing: HealthSummary, *, serf_health: Check | None, is_server: bool, version: str) -> NodeRow:
    """Returns a node's row. ``standing`` is the result of its node checks. Only gossip members have a ``serf_health`` check."""
    kind = "" if serf_health is None else "server" if is_server else "client"
    return NodeRow(
        key=node.name.lower(),
        node=node,
        state=standing.state,
        since_ms=standing.since_ns // MILLISECOND_NS,
        failed=serf_health is not None and serf_health.status is HealthStatus.CRITICAL,
        kind=kind,
        version=version,
        reason=standing.reason,
        text=_text((node.name, node.id, node.address, kind, version), node.meta),
    )


def instance_row(instance: ServiceInstance, standing: HealthSummary, transition: Transition | None) -> InstanceRow:
    """Returns an instance's row. ``standing`` is the combined result of its checks, and ``transition`` its last known change. Its key sorts
    by service ID, then by node."""
    key = f"{instance.service.id}{SEPARATOR}{instance.node.name}".lower()
    # A passing node says nothing about the age of an instance.
    is_known = transition is not None or standing.state is not State.PASSING or any(check.service_id for check in instance.checks)
    return InstanceRow(key, instance, standing.state, _since_ns(standing, transition) // MILLISECOND_NS if is_known else 0)


def _since_ns(standing: HealthSummary, transition: Transition | None) -> int:
    return standing.since_ns if transition is None else max(standing.since_ns, transition.effect.time_ns)


def _most_frequent(reasons: Mapping[str, int]) -> tuple[str, int]:
    """Returns the most frequent reason and its count. Of equally frequent ones, returns the first in alphabetical order."""
    return min(reasons.items(), key=lambda item: (-item[1], item[0]), default=("", 0))


def _text(words: Iterable[str], meta: Mapping[str, str] = {}) -> str:
    return SEPARATOR.join((*words, *(f"{key}={value}" for key, value in meta.items()))).lower()
