"""Builds the response to GetServiceHistory, the web console's chart of how many instances of a service were in each state. Pure.

It counts the current instances, and then undoes the catalog's recent changes one by one to go back in time. Such a change is called an
*effect*, and its ``moves`` are the instances whose state it changed, each with its state before and after.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct

from rostra.catalog.console.change_lists import MILLISECOND_NS, ChangeVisibility, known_since_ms
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.health_summary import State
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.common.access.caller import Caller
from rostra.v1 import console_pb2

HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS
MAX_STEPS: Final = 240
EFFECTS_PER_STEP: Final = 8
"""Most effects are of other services, and cost less than a ``yield``."""
MAX_ELECTION_MS: Final = 5000
"""A shorter time between two leaders is an ordinary election, which hardly delays a change of health."""


class HistoryPoint(Struct, frozen=True, gc=False):
    """The number of instances in each state from ``time_ms`` on. ``counts`` is indexed by the value of the state."""

    time_ms: int
    counts: tuple[int, ...]

    def is_worse(self, other: HistoryPoint) -> bool:
        """Whether this point has fewer usable instances than ``other``, or equally many and more critical ones."""
        mine, others = self.counts, other.counts
        usable, other_usable = mine[State.PASSING] + mine[State.WARNING], others[State.PASSING] + others[State.WARNING]
        return usable < other_usable or (usable == other_usable and mine[State.CRITICAL] > others[State.CRITICAL])


class ServiceHistory:
    """Builds one response, from the state and changes as of the constructor call. Other work may run between the steps of ``scan``."""

    def __init__(self, state: CatalogState, request: console_pb2.GetServiceHistoryRequest, caller: Caller, now_ms: int) -> None:
        self._visibility = ChangeVisibility(caller)
        self._service, self._node, self._id = fold(request.service), fold(request.node), fold(request.id)
        self._now_ms = now_ms
        self._known_since_ms = known_since_ms(state.changes, with_keys=False, now_ms=now_ms)
        self._from_ms = max(now_ms - min(request.last_ms or HOUR_MS, DAY_MS), self._known_since_ms)
        self._effects = tuple(state.changes.effects)
        self._term_changes = tuple(state.changes.term_changes)
        self._term, self._last_entry_ns = state.applied_term, state.date_ns
        self._counts = self._current_counts(state)
        self._selected: dict[tuple[str, str], bool] = {}
        """For each node and spelling of the service, whether its instances match the request and are visible to the caller."""
        self._steps: list[HistoryPoint] = []

    def scan(self) -> Iterator[None]:
        """Computes the points, newest first, and downsamples them. Yields regularly, so that the caller can let other tasks run."""
        steps, counts, from_ns = self._steps, self._counts, self._from_ms * MILLISECOND_NS
        for number, effect in enumerate(reversed(self._effects)):
            if effect.time_ns < from_ns:
                break
            for name, service_id, before, after in effect.moves:
                if fold(name) == self._service and self._is_selected(effect.node, name) and self._id in ("", fold(service_id)):
                    time_ms = effect.time_ns // MILLISECOND_NS
                    if not steps or steps[-1].time_ms != time_ms:
                        steps.append(HistoryPoint(time_ms, tuple(counts)))
                    counts[after] -= 1
                    counts[before] += 1
            if number % EFFECTS_PER_STEP == 0:
                yield
        if not steps or steps[-1].time_ms != self._from_ms:
            steps.append(HistoryPoint(self._from_ms, tuple(counts)))
        if len(steps) > MAX_STEPS:
            yield from self._downsample()

    def response(self) -> console_pb2.GetServiceHistoryResponse:
        """Returns the response, without ``meta``."""
        steps = map(_step_to_proto, reversed(self._steps))
        return console_pb2.GetServiceHistoryResponse(now_ms=self._now_ms, reaches_ms=self._known_since_ms, steps=steps)

    def leaderless(self, lost_at_ns: Mapping[int, int], *, has_leader: bool) -> list[console_pb2.Period]:
        """Returns the periods in which there may have been no leader. ``lost_at_ns`` says when this server lost the leader of a term.

        If the server was down at that time, it knows only that the leader lasted until the term's last log entry.
        """

        def end_of_term_ms(term: int, last_entry_ns: int) -> int:
            return max(last_entry_ns, lost_at_ns.get(term, 0)) // MILLISECOND_NS

        periods = [(end_of_term_ms(each.term, each.last_ns), each.next_ns // MILLISECOND_NS) for each in self._term_changes]
        periods = [(start, end) for start, end in periods if end - start >= MAX_ELECTION_MS and end > self._from_ms]
        if not has_leader:
            periods.append((min(end_of_term_ms(self._term, self._last_entry_ns), self._now_ms), self._now_ms))
        return [console_pb2.Period(from_ms=max(start, self._from_ms), until_ms=end) for start, end in periods]

    def _current_counts(self, state: CatalogState) -> list[int]:
        store = state.store
        keys = store.instance_keys(self._service)
        if self._node or self._id:
            keys = [key for key in keys if self._node in ("", key[0]) and self._id in ("", key[1])]
        if not self._visibility.sees_all:
            keys = [key for key in keys if self._sees(store, key)]
        faulty, counts = store.faults.among(keys), [0] * (len(State) + 1)
        counts[State.PASSING] = len(keys) - len(faulty)
        for key in faulty:
            counts[store.faults.of_instance(key)] += 1
        return counts

    def _sees(self, store: Store, key: Key) -> bool:
        node, service = store.nodes.get(key[0]), store.services.get(key)
        return node is not None and service is not None and self._visibility.sees(node.name, service.name)

    def _is_selected(self, node: str, service: str) -> bool:
        selected = self._selected.get((node, service))
        if selected is None:
            selected = self._node in ("", fold(node)) and self._visibility.sees(node, service)
            self._selected[node, service] = selected
        return selected

    def _downsample(self) -> Iterator[None]:
        """Splits the time range into buckets, and keeps the last and the worst point of each."""
        newest = self._steps[0]
        end_ms = max(self._now_ms, newest.time_ms)
        width_ms = (end_ms - self._from_ms) / (MAX_STEPS // 2 - 1) or 1
        bucket_start_ms, kept, worst = float(end_ms), list[HistoryPoint](), newest
        for step in self._steps:
            if step.time_ms <= bucket_start_ms:
                if kept and worst is not kept[-1]:
                    kept.append(worst)
                kept.append(step)
                worst = step
                bucket_start_ms = end_ms - ((end_ms - step.time_ms) // width_ms + 1) * width_ms
            elif step.is_worse(worst):
                worst = step
            yield
        self._steps = kept if worst is kept[-1] else [*kept, worst]


def _step_to_proto(step: HistoryPoint) -> console_pb2.HistoryStep:
    """Converts a point, clamping its counts at 0.

    A count can be negative if the case of a node's name has changed, so that the caller sees only some of its changes.
    """
    counts = {state.name.lower(): max(0, step.counts[state]) for state in State}
    return console_pb2.HistoryStep(time_ms=step.time_ms, instances=console_pb2.StateCounts(**counts))
