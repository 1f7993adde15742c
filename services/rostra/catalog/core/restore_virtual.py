"""Carries the current instances of virtual nodes over into a restored store. These nodes have no agent that would register them again.

This is part of the state machine, so it must be deterministic (see ``state``). A restore is a series of log entries, called parts. After
the parts with the file's records, each further part copies one batch of instances. The last part applies whatever has changed since.

A copy keeps its indexes, and the batches copy only instances that predate the restore. A staged service whose modify index is below the
restore's first index is therefore a copy, and any other comes from the file, so snapshots need no additional state.
"""

from collections.abc import Callable, Iterator
from typing import Final

from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.common.model.catalog import Service
from rostra.common.model.virtual_nodes import VIRTUAL_END, VIRTUAL_PREFIX, is_virtual

BATCH_INSTANCES: Final = 64
"""Number of instances per batch. Changing it would change the meaning of existing log entries."""


def batch_starts(current: Callable[[], Store]) -> Iterator[Key]:
    """Yields the key that precedes each batch. The store may change between batches."""
    start = VIRTUAL_PREFIX, ""
    while batch := _batch(current(), start):
        yield start
        start = batch[-1][0]


def copy_batch(staged: Store, current_store: Store, start: Key, first_index: int) -> None:
    """Copies the batch of instances that follows ``start``."""
    for key, service in _batch(current_store, start):
        if service.modify_index < first_index and is_virtual(current_store.nodes.get(key[0])):
            _copy(staged, current_store, key)
    staged.sessions.take_invalidated()  # the last part evaluates all sessions against the final checks


def copy_changes(staged: Store, current_store: Store, first_index: int) -> None:
    """Applies the registrations, status changes and deregistrations that the batches missed."""
    for key, service in [(key, service) for key, service in staged.services.items() if key not in current_store.services]:
        if service.modify_index < first_index and is_virtual(staged.nodes.get(key[0])):
            _remove(staged, key)
    changed = {key for key, service in current_store.services.items() if _has_virtual_prefix(key) and staged.services.get(key) != service}
    for source, other in ((current_store, staged), (staged, current_store)):
        changed.update(
            (key[0], fold(check.service_id))
            for key, check in source.checks.items()
            if _has_virtual_prefix(key) and other.checks.get(key) != check
        )
    for key in sorted(changed):
        if key in current_store.services and is_virtual(current_store.nodes.get(key[0])):
            _copy(staged, current_store, key)
    staged.sessions.take_invalidated()


def _has_virtual_prefix(key: Key) -> bool:
    return VIRTUAL_PREFIX <= key[0] < VIRTUAL_END


def _batch(store: Store, start: Key) -> list[tuple[Key, Service]]:
    return [(key, service) for key, service in store.services.after(start, BATCH_INSTANCES) if _has_virtual_prefix(key)]


def _copy(staged: Store, current_store: Store, key: Key) -> None:
    node = key[0]
    if node not in staged.nodes:
        staged.set_node(node, current_store.nodes.get(node))
    elif not is_virtual(staged.nodes.get(node)):
        return  # the file has an ordinary node with this name
    checks = {fold(check.check_id): check for check in current_store.checks_of(*key)}
    for check in staged.checks_of(*key):
        if fold(check.check_id) not in checks:
            staged.set_check((node, fold(check.check_id)), None)
    staged.set_service(key, current_store.services.get(key))
    for check_id, check in checks.items():
        saved = staged.checks.get((node, check_id))
        if saved is not None and saved.service_id and (owner := (node, fold(saved.service_id))) not in current_store.services:
            _remove(staged, owner)  # it loses this check, and would then stay healthy forever
        staged.set_check((node, check_id), check)


def _remove(staged: Store, key: Key) -> None:
    for check in staged.checks_of(*key):
        staged.set_check((key[0], fold(check.check_id)), None)
    staged.set_service(key, None)
