"""Applies the commands that create, replace and remove prepared queries.

This is part of the state machine, so it must be deterministic (see ``state``). A query that is bound to a session is removed with that
session, in ``session_commands``.
"""

from msgspec.structs import replace

from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store, fold
from rostra.common.model.queries import SetQuery
from rostra.errors import BadRequest, Conflict, NotFound


def set_query(store: Store, moment: Moment, command: SetQuery) -> None:
    """Creates a query, or replaces its whole definition."""
    check_set_query(store, command)
    key = fold(command.query.id)
    old = store.queries.get(key)
    created = moment.index if old is None else old.create_index
    store.queries.set(key, replace(command.query, id=key, create_index=created, modify_index=moment.index))


def check_set_query(store: Store, command: SetQuery) -> None:
    """Raises an error if the command is invalid in this state. The query's name must be unused, and its session must exist."""
    query, key = command.query, fold(command.query.id)
    old = store.queries.get(key)
    if command.create and old is not None:
        raise Conflict(f"the query ID '{query.id}' is already in use")
    if not command.create and old is None:
        raise unknown_query(query.id)
    if query.session and fold(query.session) not in store.sessions:
        raise BadRequest(f'invalid session "{query.session}"', field="Session")
    same_name = store.queries.named(query.name) if query.name or query.is_template else None
    if same_name is not None and same_name.id != key:
        raise Conflict(
            f"name '{query.name}' aliases an existing query name" if query.name else "a query template with an empty name already exists"
        )


def remove_query(store: Store, query_id: str) -> None:
    """Removes a query. Raises ``NotFound``."""
    if fold(query_id) not in store.queries:
        raise unknown_query(query_id)
    store.queries.set(fold(query_id), None)


def unknown_query(query_id: str) -> NotFound:
    return NotFound(f"Cannot modify non-existent prepared query: '{query_id}'")
