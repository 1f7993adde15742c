"""Creates and invalidates sessions.

This is part of the state machine, so it must be deterministic (see ``state``). ``moment`` is the index and time of the log entry.

A session is invalidated when it is destroyed, when its node is removed, and when one of its checks becomes critical or is removed. The
store marks such sessions as lost, and ``invalidate_lost_sessions`` runs after each step of a command. TTLs are not handled here: the leader
tracks them and destroys expired sessions.

A session can own its node: one group of commands creates both, and invalidating the session removes the node. Applications without an agent
register in this way (``registration_servicer``).
"""

from typing import Final

from msgspec.structs import replace

from rostra.catalog.core.registrations import deregister
from rostra.catalog.store.key_locks import KeyLocks
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store, fold
from rostra.common.model.catalog import Deregistration, HealthStatus
from rostra.common.model.sessions import Session, SessionBehavior
from rostra.errors import BadRequest, Conflict

MAX_LOCK_DELAY_NS: Final = 60 * 10**9
"""Longer lock delays are capped at this, as in Consul."""


def create_session(store: Store, moment: Moment, session: Session) -> None:
    """Creates a session. Its node and checks must exist, and no check may be critical. If the session will own its node, the node must be
    new."""
    key = fold(session.id)
    if session.owns_node:
        _require_new_node(store, moment, session)
    if not key or key in store.sessions:
        raise BadRequest(f'the session ID "{session.id}" is already in use', field="ID")
    node = fold(session.node)
    if node not in store.nodes:
        raise BadRequest("Missing node registration", field="Node")
    for check_id in (*session.node_checks, *session.service_checks):
        check = store.checks.get((node, fold(check_id)))
        if check is None:
            raise BadRequest(f"Missing check '{check_id}' registration", field="Checks")
        if check.status is HealthStatus.CRITICAL:
            raise BadRequest(f"Check '{check_id}' is in critical state", field="Checks")
    store.sessions.set(key, replace(session, id=key, create_index=moment.index, modify_index=moment.index))


def _require_new_node(store: Store, moment: Moment, session: Session) -> None:
    node = store.nodes.get(fold(session.node))
    if node is None or node.create_index != moment.index or fold(node.id) != fold(session.id):
        raise Conflict(f'node "{session.node}" is already registered')


def invalidate_session(store: Store, moment: Moment, session_id: str) -> None:
    """Removes a session, its prepared queries and the node that it owns, and releases or deletes its locked keys. Ignores an unknown
    session."""
    session = store.sessions.get(fold(session_id))
    if session is None:
        return
    for key in store.keys.locks.held_by(session.id):
        record = store.keys.get(key)
        assert record is not None, "a locked key exists"
        released = replace(record, session="", modify_index=moment.index)
        store.keys.replace(record, None if session.behavior is SessionBehavior.DELETE else released)
        delay_lock(store.keys.locks, moment, key, session)
    for query in store.queries.bound_to(session.id):
        store.queries.set(query, None)
    store.sessions.set(session.id, None)
    if session.owns_node:
        node = store.nodes.get(fold(session.node))
        # An empty ID was removed by a later registration. A different ID means that an agent has taken over the name.
        if node is not None and fold(node.id) in ("", session.id):
            deregister(store, Deregistration(node.name))


def delay_lock(locks: KeyLocks, moment: Moment, key: bytes, session: Session) -> None:
    """Starts the lock delay of a key that an invalidated session held."""
    delay_ns = min(session.lock_delay_ns, MAX_LOCK_DELAY_NS)
    if delay_ns > 0:
        locks.set_delay(key, moment.time_ns + delay_ns)


def invalidate_lost_sessions(store: Store, moment: Moment) -> None:
    """Invalidates the sessions that have lost their node or a check. If one of them owned a node, that node's other sessions are lost
    too."""
    while lost := store.sessions.take_invalidated():
        for session_id in lost:
            invalidate_session(store, moment, session_id)
