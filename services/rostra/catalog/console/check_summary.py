"""Computes in one pass when the checks of each service and node last changed, and which instances are not passing.

The web console's first list of services uses this summary, because querying each service separately takes three times as long.
"""

from collections import defaultdict
from typing import Final

from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.common.loop.time_slices import CHECK_EVERY, TimeSlice

BATCH_SIZE: Final = 256
"""Number of records that are read between two checks of the time slice."""


class CheckSummary:
    """The summary of all checks. All names in it are lowercase."""

    __slots__ = ("as_of", "node_ns", "service_ns", "unhealthy")

    def __init__(self, state: CatalogState) -> None:
        self.as_of = state.applied_index
        """The applied index before anything was read. The summary is valid for records that have not changed since."""
        self.service_ns: dict[str, int] = defaultdict(int)
        """When one of each service's own checks last changed its state, or 0 if it has none."""
        self.node_ns: dict[str, int] = dict.fromkeys(state.store.nodes.keys(), 0)
        """The same for each node."""
        self.unhealthy: dict[str, set[Key]] = defaultdict(set)
        """The instances that are not passing, by service."""

    @classmethod
    async def of(cls, state: CatalogState, time_slice: TimeSlice) -> CheckSummary:
        """Returns the summary of the current state."""
        summary = cls(state)
        await summary._read_checks(state.store, time_slice)
        await summary._read_faults(state.store, time_slice)
        return summary

    async def _read_checks(self, store: Store, time_slice: TimeSlice) -> None:
        checks, by_spelling, node_ns = store.checks.values(), dict[str, int](), self.node_ns
        for start in range(0, len(checks), BATCH_SIZE):
            if time_slice.is_over():
                await time_slice.next()
            for check in checks[start : start + BATCH_SIZE]:
                since_ns = check.status_since_ns
                if check.service_id:
                    if since_ns > by_spelling.get(check.service_name, 0):
                        by_spelling[check.service_name] = since_ns
                elif since_ns > node_ns.get(node := fold(check.node), 0):
                    node_ns[node] = since_ns
        for name, since_ns in by_spelling.items():
            self.service_ns[fold(name)] = max(since_ns, self.service_ns[fold(name)])

    async def _read_faults(self, store: Store, time_slice: TimeSlice) -> None:
        for number, (node, service_id) in enumerate(store.faults.owners()):
            if number % CHECK_EVERY == 0 and time_slice.is_over():
                await time_slice.next()
            for service in [store.services.get((node, service_id))] if service_id else store.services_on(node):
                if service is not None:
                    self.unhealthy[fold(service.name)].add((node, fold(service.id)))
