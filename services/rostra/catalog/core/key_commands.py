"""Applies the commands that write, lock and remove keys.

This is part of the state machine, so it must be deterministic (see ``state``). ``moment`` is the index and time of the log entry.

The error texts are those of Consul 1.8.7. A failed condition raises ``Conflict``, for which Consul's API returns ``false``. Other failures
raise ``BadRequest``. Both are raised before anything changes.

- A write that changes nothing keeps the modify index, so it wakes no blocking query.
- A plain write keeps the lock index, which Consul resets. It therefore never decreases while the key exists, and can serve as a fencing
  token.
"""

from typing import Final

from msgspec.structs import replace

from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store, fold
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb
from rostra.common.model.rules import UUID_LENGTH
from rostra.errors import BadRequest, Conflict

SHOWN_BYTES: Final = 1024
"""The longest key that an error message quotes in full. Errors are cached with request outcomes, and a key can be a megabyte long."""


def write_key(store: Store, moment: Moment, operation: KeyOperation) -> KeyValue | None:
    """Applies an operation that writes. Returns the record of the key, or None if the operation removes keys."""
    key = operation.key
    if operation.verb is KeyVerb.DELETE_TREE:
        store.keys.remove_prefix(key)
        return None
    if not key:
        raise BadRequest("Must provide key", field="key")
    old = store.keys.get(key)
    match operation.verb:
        case KeyVerb.SET:
            return _set(store, moment, operation, old)
        case KeyVerb.CAS:
            if operation.index != (0 if old is None else old.modify_index):
                raise Conflict(f'failed to set key "{printable_key(key)}", index is stale')
            return _set(store, moment, operation, old)
        case KeyVerb.LOCK:
            return _lock(store, moment, operation, old)
        case KeyVerb.UNLOCK:
            return _unlock(store, moment, operation, old)
        case KeyVerb.DELETE_CAS if old is not None and operation.index != old.modify_index:
            raise Conflict(f'failed to delete key "{printable_key(key)}", index is stale')
        case KeyVerb.DELETE | KeyVerb.DELETE_CAS:
            if old is not None:
                store.keys.replace(old, None)
            return None
        case verb:
            raise BadRequest(f'the verb "{verb.value}" is not a write operation', field="verb")


def printable_key(key: bytes) -> str:
    """Returns the key as text for a message, truncated if it is long."""
    return key.decode(errors="replace") if len(key) <= SHOWN_BYTES else f"{key[:SHOWN_BYTES].decode(errors='replace')}…"


def _set(store: Store, moment: Moment, operation: KeyOperation, old: KeyValue | None) -> KeyValue:
    session, lock_index = ("", 0) if old is None else (old.session, old.lock_index)
    return _write(store, moment, operation, old, session, lock_index)


def _lock(store: Store, moment: Moment, operation: KeyOperation, old: KeyValue | None) -> KeyValue:
    if not operation.session:
        raise BadRequest("missing session", field="session")
    if len(operation.session) != UUID_LENGTH:
        raise BadRequest(f"failed session lookup: index error: UUID must be {UUID_LENGTH} characters", field="session")
    session = fold(operation.session)
    if session not in store.sessions:
        raise BadRequest(f'invalid session "{operation.session}"', field="session")
    holder, lock_index = ("", 0) if old is None else (old.session, old.lock_index)
    if holder and holder != session:
        raise Conflict(f'failed to lock key "{printable_key(operation.key)}", lock is already held')
    if not holder:
        left_ns = store.keys.locks.delay_end(operation.key) - moment.time_ns
        if left_ns > 0:
            left_ms = -(-left_ns // 10**6)  # whole milliseconds, as in the contract of errors
            raise Conflict(f'failed to lock key "{printable_key(operation.key)}" due to lock delay', retry_after_s=left_ms / 1000)
        # A restore can raise ``lowest_lock_index``, so that no fencing token of a lost cluster is issued again.
        lock_index = max(lock_index + 1, store.keys.lowest_lock_index)
    return _write(store, moment, operation, old, session, lock_index)


def _unlock(store: Store, moment: Moment, operation: KeyOperation, old: KeyValue | None) -> KeyValue:
    if not operation.session:
        raise BadRequest("missing session", field="session")
    if old is None or old.session != fold(operation.session):
        raise Conflict(f'failed to unlock key "{printable_key(operation.key)}", lock isn\'t held, or is held by another session')
    return _write(store, moment, operation, old, "", old.lock_index)


def _write(store: Store, moment: Moment, operation: KeyOperation, old: KeyValue | None, session: str, lock_index: int) -> KeyValue:
    """Stores the new record, unless nothing but its modify index would change."""
    index = moment.index
    created = index if old is None else old.create_index
    new = KeyValue(operation.key, operation.value, operation.flags, session, lock_index, created, index)
    if old is not None and old == replace(new, modify_index=old.modify_index):
        return old
    store.keys.replace(old, new)
    return new
