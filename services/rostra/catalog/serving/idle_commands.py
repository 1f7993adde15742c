"""Keeps a command out of the log if it required no permission (see ``command_permissions``). Pure.

Otherwise any client could fill the disks of all servers. Most such commands, such as destroying a session that does not exist, have no
effect ("idle"), and are handled without the log. The only exception, as in Consul, is a write of an unnamed prepared query, which is
authorized by knowing the ID of the query or of a session.
"""

from rostra.catalog.core.query_commands import check_set_query, unknown_query
from rostra.catalog.core.state import CatalogState
from rostra.catalog.core.transactions import rolled_back
from rostra.catalog.serving.key_reads import is_read_only, read_transaction
from rostra.catalog.store.store import fold
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.commands import check_command
from rostra.common.model.keys import Transaction
from rostra.common.model.queries import RemoveQuery, SetQuery
from rostra.common.model.sessions import DestroySession
from rostra.errors import PermissionDenied


def is_idle(command: Command, state: CatalogState) -> bool:
    """Whether the command would succeed without changing anything. Raises the error with which it would fail. ``state`` must be fresh."""
    check_command(command)
    match command:
        case DestroySession(session_id) if fold(session_id) not in state.store.sessions:
            return True
        case CommandGroup(commands) if not commands:
            return True
        case Transaction() if is_read_only(command):
            result = read_transaction(state, command)
            if result.errors:
                raise rolled_back(result)
            return True
        case SetQuery():
            check_set_query(state.store, command)
            return False
        case RemoveQuery(query_id):
            if fold(query_id) not in state.store.queries:
                raise unknown_query(query_id)
            return False
        case _:
            raise PermissionDenied("Permission denied: no permission covers this command")
