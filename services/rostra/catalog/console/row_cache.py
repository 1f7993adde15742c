"""Caches the rows of the web console's service and node lists between requests.

A row is computed from the state when a list is requested, and recomputed only if the topic of its service or node has changed since. While
no console is open, neither the catalog nor its state machine does any work for it.

Callers that may read the same records (have the same visible set) share their rows. Records that a caller may not see are excluded before
anything is counted.
"""

import asyncio
from collections.abc import Callable, Container, Mapping
from operator import itemgetter
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.console.check_summary import BATCH_SIZE, CheckSummary
from rostra.catalog.console.rows import NodeRow, ServiceRow, ServiceTally, node_row
from rostra.catalog.console.transitions import Transition, Transitions
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.health_summary import HealthSummary, summarize_health, summarize_node
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.catalog.store.visibility import CATALOG, sees_check, sees_node, sees_service, visible_set
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import CHECK_EVERY, TimeSlice
from rostra.common.model.catalog import CONSUL_SERVICE, SERF_HEALTH, Check, Node, Service
from rostra.common.model.members import Member
from rostra.common.model.topics import Topic, TopicKind

_NODE: Final = itemgetter(0)
IDLE_TIMEOUT_S: Final = 180.0
"""How long rows are kept after the last request for them."""
MAX_VISIBLE_SETS: Final = 16
"""Maximum number of visible sets whose rows are cached. The least recently used is evicted."""


class _CachedRow[Row: (ServiceRow, NodeRow)](Struct, frozen=True, gc=False):
    """A row and the applied index, ``as_of``, from before it was computed. The row is valid until its topic changes after that index."""

    topic: Topic
    as_of: int
    row: Row | None


class HealthRows:
    """The cached rows for one visible set. Both lists are at least as new as the state at the time of the call."""

    def __init__(
        self, state: Callable[[], CatalogState], members: Callable[[], Mapping[str, Member]], caller: Caller, transitions: Transitions
    ) -> None:
        self._transitions = transitions
        self._state = state
        self._members = members
        self._caller = caller
        self._sees_all = not visible_set(caller, CATALOG)
        self._lock = asyncio.Lock()
        self._store: Store | None = None
        self._services: dict[str, _CachedRow[ServiceRow]] = {}
        self._nodes: dict[str, _CachedRow[NodeRow]] = {}
        self._has_listed = False
        """Whether a list of all services has been completed."""
        self._summary: CheckSummary | None = None
        """The unhealthy instances and change times of all services, from one pass over the checks. It speeds up the first list of services.
        If that request is cancelled halfway, the next one reuses it."""
        self._standings: dict[str, HealthSummary | None] = {}
        """The health of each node that the current computation has visited. None if the caller may not see the node."""

    async def services(self, names: Container[str] | None = None) -> list[ServiceRow]:
        """Returns all services, or those with these lowercase ``names``, in no particular order. Names that differ only in case are one
        service, as for DNS, with the spelling that sorts first."""
        async with self._lock:
            state, time_slice, current = self._start_pass(), TimeSlice(), {}
            as_of, index_of = state.applied_index, state.topics.of
            await self._transitions.update(state.changes)
            if self._sees_all and names is None and not self._has_listed and self._summary is None:
                self._summary = await CheckSummary.of(state, time_slice)
            summary = self._summary
            for number, name in enumerate([each for each in state.store.name_uses if names is None or fold(each) in names]):
                if number % CHECK_EVERY == 0 and time_slice.is_over():
                    await time_slice.next()
                key = fold(name)
                cached = self._services.get(key)
                if cached is None or index_of(cached.topic) > cached.as_of:
                    topic = Topic(TopicKind.SERVICE, key)
                    is_summarized = summary is not None and index_of(topic) <= summary.as_of
                    row = await self._service(state.store, name, summary if is_summarized else None, time_slice)
                    cached = self._services[key] = _CachedRow(topic, as_of, row)
                current[key] = cached
            if names is None:
                self._services, self._summary, self._has_listed = current, None, True
            return [cached.row for cached in current.values() if cached.row is not None]

    async def nodes(self) -> list[NodeRow]:
        """Returns the nodes, in no particular order."""
        async with self._lock:
            state, time_slice, current = self._start_pass(), TimeSlice(), {}
            as_of, index_of, members = state.applied_index, state.topics.of, self._members()
            await self._transitions.update(state.changes)
            for number, key in enumerate(state.store.nodes.keys()):
                if number % CHECK_EVERY == 0 and time_slice.is_over():
                    await time_slice.next()
                node, cached = state.store.nodes.get(key), self._nodes.get(key)
                if node is None:
                    continue
                member = members.get(node.name)
                version = "" if member is None else member.tags.get("build", "")
                if cached is None or index_of(cached.topic) > cached.as_of or (cached.row is not None and cached.row.version != version):
                    cached = self._nodes[key] = _CachedRow(Topic(TopicKind.NODE, key), as_of, self._node(state.store, key, node, version))
                current[key] = cached
            self._nodes = current
            return [cached.row for cached in current.values() if cached.row is not None]

    def node(self, key: str) -> NodeRow | None:
        """Returns the row of the node with this lowercase name, without its version. Returns None unless the caller sees such a node."""
        store = self._state().store
        return None if (node := store.nodes.get(key)) is None else self._node(store, key, node, "")

    async def transitions(self) -> Transitions:
        """Returns the last changes of all instances, including those that the caller may not see."""
        await self._transitions.update(self._state().changes)
        return self._transitions

    def services_on(self, node: str) -> list[Service]:
        """Returns the visible services on the node with this lowercase name."""
        services = self._state().store.services_on(node)
        return services if self._sees_all else [each for each in services if self._caller.allows(Resource.SERVICE, Level.READ, each.name)]

    def checks_on(self, node: str) -> list[Check]:
        """Returns the visible checks of the node with this lowercase name, including those of its services."""
        store = self._state().store
        checks = store.checks_on(node)
        return checks if self._sees_all else [each for each in checks if sees_check(self._caller, each, store)]

    def _start_pass(self) -> CatalogState:
        """Starts a computation and returns the current state. Clears the cache if the store has been replaced, as by a restore."""
        state = self._state()
        if state.store is not self._store:
            self._store = state.store
            self._services.clear()
            self._nodes.clear()
            self._summary, self._has_listed = None, False
        self._standings = {}
        return state

    async def _service(self, store: Store, name: str, summary: CheckSummary | None, time_slice: TimeSlice) -> ServiceRow | None:
        if summary is not None and (row := await self._service_from_summary(store, name, summary, time_slice)) is not None:
            return row
        # The tally adds up the instances into the service's row. A node's "standing" is its health according to its own checks.
        tally, standings = ServiceTally(self._visible_transitions(name)), self._standings
        for number, (key, service, checks) in enumerate(store.services_named(fold(name))):
            if number % CHECK_EVERY == CHECK_EVERY - 1 and time_slice.is_over():
                await time_slice.next()
            node = standings[key[0]] if key[0] in standings else self._standing(store, key[0])
            if node is not None and (self._sees_all or self._caller.allows(Resource.SERVICE, Level.READ, service.name)):
                tally.add(key, service, node, checks)
        return tally.row(name)

    async def _service_from_summary(self, store: Store, name: str, summary: CheckSummary, time_slice: TimeSlice) -> ServiceRow | None:
        """Returns the same row as ``_service``, but reads only the instances that are not passing.

        Returns None if the instances spell the service's name differently, because the store counts the tags of each spelling separately.
        """
        # ``use`` counts the instances and tags that have exactly this spelling of the name.
        key, use = fold(name), store.name_uses.get(name)
        keys = store.instance_keys(key)
        if use is None or use.instances != len(keys):
            return None
        tally = ServiceTally(self._visible_transitions(name))
        unhealthy, latest_ns = summary.unhealthy.get(key, ()), summary.service_ns.get(key, 0)
        for start in range(0, len(keys), BATCH_SIZE):
            if time_slice.is_over():
                await time_slice.next()
            latest_ns = max(latest_ns, *map(summary.node_ns.__getitem__, map(_NODE, keys[start : start + BATCH_SIZE])))
        for each in unhealthy:
            service, node = store.services.get(each), self._standing(store, each[0])
            if service is not None and node is not None:
                tally.add(each, service, node, store.checks_of(*each))
        if len(keys) > len(unhealthy):
            tally.add_passing(len(keys) - len(unhealthy), latest_ns, has_checks=bool(summary.service_ns.get(key)))
        return tally.row(name, use.tags.copy())

    def _visible_transitions(self, service: str) -> Mapping[Key, Transition]:
        found = self._transitions.of_service(fold(service))
        return (
            found if self._sees_all else {key: each for key, each in found.items() if sees_service(self._caller, each.effect.node, service)}
        )

    def _node(self, store: Store, key: str, node: Node, version: str) -> NodeRow | None:
        if not self._sees_all and not sees_node(self._caller, node.name):
            return None
        standing = summarize_health(store.checks_of(key, ""))
        return node_row(
            node,
            replace(standing, since_ns=max(standing.since_ns, self._transitions.node_since_ns(key, standing.state))),
            serf_health=store.checks.get((key, fold(SERF_HEALTH))),
            is_server=(key, CONSUL_SERVICE) in store.services,
            version=version,
        )

    def _standing(self, store: Store, key: str) -> HealthSummary | None:
        """Returns a node's health according to its own checks, or None if the caller may not see the node."""
        if key not in self._standings:
            node = store.nodes.get(key)
            is_seen = node is not None and (self._sees_all or sees_node(self._caller, node.name))
            self._standings[key] = summarize_node(store.checks_of(key, "")) if is_seen else None
        return self._standings[key]


class RowCache:
    """The ``HealthRows`` of each recently used visible set."""

    def __init__(self, state: Callable[[], CatalogState], members: Callable[[], Mapping[str, Member]]) -> None:
        self._state = state
        self._members = members
        self._rows: dict[str, tuple[HealthRows, float]] = {}
        """The rows and the time of their last use, least recently used first."""
        self._transitions = Transitions()

    def __len__(self) -> int:
        return len(self._rows)

    def of(self, caller: Caller, now: float) -> HealthRows:
        """Returns the rows that this caller may see."""
        name = visible_set(caller, CATALOG)
        for resource in CATALOG:
            caller.allows_all(resource, Level.READ, "")  # in report-only mode every caller sees everything; this logs what would be denied
        known = self._rows.pop(name, None)
        rows = HealthRows(self._state, self._members, caller, self._transitions) if known is None else known[0]
        self._rows[name] = (rows, now)
        while len(self._rows) > MAX_VISIBLE_SETS:
            del self._rows[next(iter(self._rows))]
        return rows

    def sweep(self, now: float) -> None:
        """Frees the rows that have not been requested for ``IDLE_TIMEOUT_S``."""
        for name, (_, used) in tuple(self._rows.items()):
            if now - used >= IDLE_TIMEOUT_S:
                del self._rows[name]
                if not self._rows:
                    self._transitions = Transitions()
