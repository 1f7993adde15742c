"""Finds when each instance and node last changed its state, in the catalog's recent changes.

A check records only since when it has had its own status. That misses a registration, and the removal of a check, as at the end of
maintenance.
"""

import asyncio
from collections.abc import Mapping
from itertools import takewhile
from typing import Final

from msgspec import Struct

from rostra.catalog.store.changes import MAX_EFFECTS, Changes
from rostra.catalog.store.effects import Effect, EffectKind
from rostra.catalog.store.health_summary import State
from rostra.catalog.store.store import fold
from rostra.catalog.store.tables import Key
from rostra.common.loop.time_slices import in_slices, start_request

_UNREGISTERED: Final = max(State) + 1
"""The state that a node leaves at its registration. It is worse than any other."""


class Transition(Struct, frozen=True, gc=False):
    """The last change of an instance's state. A state of 0 means that the instance does not exist."""

    effect: Effect
    before: int
    after: int


class Transitions:
    """An index of the recent changes. It is updated on request, so that writes do not pay for it."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._changes: Changes | None = None
        self._index = 0
        """The log index of the last change that was read."""
        self._count = 0
        """The number of changes that were read."""
        self._instances: dict[str, dict[Key, Transition]] = {}
        """By the lowercase name of the service."""
        self._nodes: dict[str, dict[int, Effect]] = {}
        """For each node and state, the last change by which one of the node's own checks left that state."""

    async def update(self, changes: Changes) -> None:
        """Reads the new changes. Starts again from time to time, to forget the records that no longer exist."""
        async with self._lock:
            is_new = changes is not self._changes or self._count > 2 * MAX_EFFECTS
            if not is_new and (not changes.effects or changes.effects[-1].index <= self._index):
                return
            index, count, instances, nodes = (0, 0, {}, {}) if is_new else (self._index, self._count, self._instances, self._nodes)
            effects = list(takewhile(lambda effect: effect.index > index, reversed(changes.effects)))
            async for effect in in_slices(reversed(effects), await start_request()):
                _add(effect, instances, nodes)
            self._changes, self._instances, self._nodes = changes, instances, nodes
            self._index, self._count = effects[0].index if effects else index, count + len(effects)

    def of_service(self, service: str) -> Mapping[Key, Transition]:
        """Returns the last change of each instance of the service with this lowercase name, including removed instances."""
        return self._instances.get(service, {})

    def node_since_ns(self, node: str, state: State) -> int:
        """Returns when the node with this lowercase name was registered, or last recovered from a state worse than ``state``; or 0."""
        return max((effect.time_ns for left, effect in self._nodes.get(node, {}).items() if left > state), default=0)


def _add(effect: Effect, instances: dict[str, dict[Key, Transition]], nodes: dict[str, dict[int, Effect]]) -> None:
    node = fold(effect.node)
    for service, service_id, before, after in effect.moves:
        instances.setdefault(fold(service), {})[node, fold(service_id)] = Transition(effect, before, after)
    if effect.kind is EffectKind.NODE:
        nodes[node] = {_UNREGISTERED: effect}
    elif not effect.service_id and effect.before > State.PASSING:
        nodes.setdefault(node, {})[effect.before] = effect
