"""Derives *effects*, the changes that users see in the web console and ``rostra changes``, from changes of records. Pure.

An effect is a node or instance that is registered or removed, or a check that changes its state, together with the instances whose state
changes as a result (*moves*). States are integers; a higher one is worse. The *owner* of a check is its service or its node, given as
(node, service ID) with an empty ID for the node.

``store`` calls these functions before it changes a record. Most writes change no health state, and then nothing is recorded. This code runs
for every write, so enum members are cached in module constants: looking one up takes longer than comparing it.
"""

import enum
from collections.abc import Iterable, Iterator, Sequence
from sys import intern
from typing import Any, Final

from msgspec import Struct

from rostra.catalog.store.health_summary import State, reason_of, state_of
from rostra.catalog.store.tables import Key
from rostra.catalog.store.untracked import untracked
from rostra.common.model.authors import UNKNOWN, Author
from rostra.common.model.catalog import Check, HealthStatus, Node, Service

type Move = tuple[str, str, int, int]
"""A state change of one instance: its service name, its ID, and its state before and after."""
FIELDS_PER_MOVE: Final = 4

ABSENT: Final = 0
"""The state of something that does not exist. All other states are values of ``State``."""
_PASSING: Final = int(State.PASSING)
_CRITICAL: Final = int(State.CRITICAL)
_MAINTENANCE: Final = int(State.MAINTENANCE)


class EffectKind(enum.IntEnum):
    """What changed. The numbers are those of ``ChangeKind`` in the contract."""

    NODE = 1
    SERVICE = 2
    CHECK = 3


class Effect(Struct, gc=False):
    """A change of one node, instance or check.

    ``service`` and ``service_id`` are empty for a node and its own checks. ``index`` and ``time_ns`` come from the log entry. ``before``
    and ``after`` are states. ``detail`` is the address of a node or instance, or the reason for a check's state.
    """

    kind: EffectKind
    node: str
    service: str
    service_id: str
    check_id: str
    before: int
    after: int
    detail: str
    flat_moves: tuple[Any, ...] = ()
    """For a check, the fields of every ``Move`` that it caused. They are flattened into one tuple, because a server keeps thousands of
    effects."""
    index: int = 0
    time_ns: int = 0
    author: Author = UNKNOWN

    @property
    def moves(self) -> Iterator[Move]:
        """Returns the instances whose state changed."""
        if self.kind is EffectKind.SERVICE:
            return iter(((self.service, self.service_id, self.before, self.after),))
        parts = iter(self.flat_moves)
        return zip(parts, parts, parts, parts, strict=True)


class FailingChecks:
    """Counts the checks that are not passing, by their owner (a service or a node). Most owners have none, so lookups are fast."""

    __slots__ = ("_states",)

    def __init__(self) -> None:
        self._states: dict[Key, dict[int, int]] = untracked({})
        """The number of an owner's checks in each state, so that the worst state is found without inspecting each check."""

    def worst(self, owner: Key) -> int:
        """Returns the worst state among the checks of a service, or of the node itself if the service ID in ``owner`` is empty."""
        states = self._states.get(owner)
        return _PASSING if states is None else max(states)

    def of_instance(self, key: Key) -> int:
        """Returns the state of an instance: the worst of its own checks and the checks of its node."""
        on_node, own = self._states.get((key[0], "")), self._states.get(key)
        if on_node is None and own is None:
            return _PASSING
        return max(*(on_node or ()), *(own or ()), _PASSING)

    def owners(self) -> list[Key]:
        """Returns the services and nodes that have checks which are not passing."""
        return list(self._states)

    def count_in_maintenance(self) -> int:
        """Returns the number of critical checks on nodes and instances in maintenance, including the maintenance checks themselves."""
        nodes = {node for (node, service_id), states in self._states.items() if _MAINTENANCE in states and not service_id}
        covered = (states for owner, states in self._states.items() if _MAINTENANCE in states or owner[0] in nodes)
        return sum(states.get(_CRITICAL, 0) + states.get(_MAINTENANCE, 0) for states in covered)

    def among(self, keys: Iterable[Key]) -> list[Key]:
        """Returns those of the given instances that are not passing."""
        states = self._states
        nodes = {node for node, service_id in states if not service_id}
        return [key for key in keys if key in states or key[0] in nodes]

    def change(self, owner: Key, before: int, after: int) -> tuple[int, int]:
        """Counts a check that changes its state; one that does not exist counts as passing. Returns the worst state before and after."""
        states = self._states.get(owner)
        if states is None:
            self._states[owner] = untracked({after: 1})
            return _PASSING, after
        was = max(states)
        if before != _PASSING and (left := states.pop(before) - 1):
            states[before] = left
        if after != _PASSING:
            states[after] = states.get(after, 0) + 1
        elif not states:
            del self._states[owner]
            return was, _PASSING
        return was, max(states)


def note_node(effects: list[Effect], old: Node | None, new: Node | None) -> None:
    """Appends an effect if a node is registered or removed."""
    if old is None and new is not None:
        effects.append(Effect(EffectKind.NODE, new.name, "", "", "", ABSENT, _PASSING, new.address))
    elif old is not None and new is None:
        effects.append(Effect(EffectKind.NODE, old.name, "", "", "", _PASSING, ABSENT, old.address))


def note_service(effects: list[Effect], faults: FailingChecks, node: Node, key: Key, old: Service | None, new: Service | None) -> None:
    """Appends an effect for an instance that is registered or removed. A renamed instance gets both effects."""
    state = faults.of_instance(key)
    if old is not None:
        effects.append(Effect(EffectKind.SERVICE, node.name, old.name, old.id, "", state, ABSENT, old.address or node.address))
    if new is not None:
        effects.append(Effect(EffectKind.SERVICE, node.name, new.name, new.id, "", ABSENT, state, new.address or node.address))


def note_check(
    effects: list[Effect], faults: FailingChecks, node: Node, owner: Key, old: Check | None, new: Check | None, services: Sequence[Service]
) -> None:
    """Appends an effect if a check changes its state.

    If ``owner`` is a service, ``services`` contains only that service. If it is a node, ``services`` contains all services of the node.
    """
    before, after = _state(old), _state(new)
    check = new or old
    if before == after or check is None:
        return
    was, now = faults.change(owner, before, after)
    moves: list[Any] = []
    if was != now:
        for service in services:
            # the other half of the instance's state: its node's checks if the owner is the service, otherwise its own checks
            others = faults.worst((owner[0], "" if owner[1] else service.id.lower()))
            if others < was or others < now:
                moves += (service.name, service.id, others if others > was else was, others if others > now else now)
    name, service_id = (services[0].name, services[0].id) if owner[1] and services else (check.service_name, check.service_id)
    last = effects[-1] if effects else None
    if (
        service_id
        and last is not None
        and last.kind is EffectKind.SERVICE
        and last.after
        and (last.node, last.service_id) == (node.name, service_id)
    ):
        if moves:  # the instance was registered just now, with this check
            last.after = moves[-1]
        return
    before, after = ABSENT if old is None else before, ABSENT if new is None else after
    check_id, detail = intern(check.check_id), intern(reason_of(check))
    effects.append(Effect(EffectKind.CHECK, node.name, name, service_id, check_id, before, after, detail, tuple(moves)))


def without_removed_checks(effects: Sequence[Effect]) -> Sequence[Effect]:
    """Returns the effects of one command, except checks that were removed only because their service or node was removed.

    Such checks are removed first, which makes their owner appear healthy. Their states are therefore merged back into the ``before`` state
    of the removed service or node.
    """
    removed = {(each.node, each.service_id): each for each in effects if each.kind is not EffectKind.CHECK and not each.after}
    if not removed:
        return effects
    kept = []
    for effect in effects:
        owner = removed.get((effect.node, effect.service_id))
        if effect.kind is not EffectKind.CHECK or effect.after or owner is None:
            kept.append(effect)
            continue
        if owner.kind is EffectKind.NODE:
            owner.before = max(owner.before, effect.before)
        for _, service_id, before, _ in effect.moves:
            if (service := removed.get((effect.node, service_id))) is not None:
                service.before = max(service.before, before)
    return kept


def _state(check: Check | None) -> int:
    return _PASSING if check is None or check.status is HealthStatus.PASSING else int(state_of(check))
