"""How sessions begin and end. This is part of the state machine, so the rule at the top of ``state`` holds here too.

A session ends when it is destroyed, when its node is removed, and when a check that it is bound to is critical or removed. The tables of
the catalog note which sessions are lost, and ``end_lost_sessions`` runs after each step of a command. The leader watches the time to live,
and destroys the session.

A session can own its node: both begin in one group of commands, and the end of the session removes the node. Programs without an agent are
registered in this way (``registration_servicer``).
"""

from __future__ import annotations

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
"""A longer lock delay counts as this one, as in Consul."""


def create_session(store: Store, moment: Moment, session: Session) -> None:
    """Begins a session. Its node and its checks must exist, and no check may be critical. A node that the session is to own must be new."""
    key = fold(session.id)
    if session.owns_node:
        _require_new_node(store, moment, session)
    if not key or key in store.sessions:
        raise BadRequest(f'the session ID "{session.id}" is not new', field="ID")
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


def end_session(store: Store, moment: Moment, session_id: str) -> None:
    """Ends a session with its queries and the node that it owns, and releases or deletes the keys that it holds. An unknown one is
    ignored."""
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
        # A registration without an ID removed the ID. Another ID means that an agent has taken the name.
        if node is not None and fold(node.id) in ("", session.id):
            deregister(store, Deregistration(node.name))


def delay_lock(locks: KeyLocks, moment: Moment, key: bytes, session: Session) -> None:
    """Begins the lock delay of a key that the ended session held."""
    delay_ns = min(session.lock_delay_ns, MAX_LOCK_DELAY_NS)
    if delay_ns > 0:
        locks.set_delay(key, moment.time_ns + delay_ns)


def end_lost_sessions(store: Store, moment: Moment) -> None:
    """Ends the sessions that lost their node or a check. If one of them owned a node, the other sessions of that node are lost too."""
    while lost := store.sessions.take_lost():
        for session_id in lost:
            end_session(store, moment, session_id)
