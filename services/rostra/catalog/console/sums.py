"""When the checks of all services and nodes last changed, and which instances are not passing. For a first list, all of it is read in one
go: to ask for each service takes three times as long."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.common.loop.time_slices import CHECK_EVERY, TimeSlice

AT_ONCE: Final = 256
"""Records between two looks at the clock."""


class Sums:
    """``as_of`` is the applied index before anything was read: the sums are right for what has not changed since.

    ``service_ns`` and ``node_ns``: when one of its own checks last changed its state; 0 without checks. ``unwell``: the instances that are
    not passing, by service. All names are folded."""

    __slots__ = ("as_of", "node_ns", "service_ns", "unwell")

    def __init__(self, state: CatalogState) -> None:
        self.as_of = state.applied_index
        self.service_ns: dict[str, int] = defaultdict(int)
        self.node_ns: dict[str, int] = dict.fromkeys(state.store.nodes.keys(), 0)
        self.unwell: dict[str, set[Key]] = defaultdict(set)

    @classmethod
    async def of(cls, state: CatalogState, time_slice: TimeSlice) -> Sums:
        """The sums of the present state."""
        sums = cls(state)
        await sums._read_checks(state.store, time_slice)
        await sums._read_faults(state.store, time_slice)
        return sums

    async def _read_checks(self, store: Store, time_slice: TimeSlice) -> None:
        checks, spelled, node_ns = store.checks.values(), dict[str, int](), self.node_ns
        for start in range(0, len(checks), AT_ONCE):
            if time_slice.is_over():
                await time_slice.next()
            for check in checks[start : start + AT_ONCE]:
                since_ns = check.status_since_ns
                if check.service_id:
                    if since_ns > spelled.get(check.service_name, 0):
                        spelled[check.service_name] = since_ns
                elif since_ns > node_ns.get(node := fold(check.node), 0):
                    node_ns[node] = since_ns
        for name, since_ns in spelled.items():
            self.service_ns[fold(name)] = max(since_ns, self.service_ns[fold(name)])

    async def _read_faults(self, store: Store, time_slice: TimeSlice) -> None:
        for number, (node, service_id) in enumerate(store.faults.owners()):
            if number % CHECK_EVERY == 0 and time_slice.is_over():
                await time_slice.next()
            for service in [store.services.get((node, service_id))] if service_id else store.services_on(node):
                if service is not None:
                    self.unwell[fold(service.name)].add((node, fold(service.id)))
