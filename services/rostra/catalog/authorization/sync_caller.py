"""The caller for a *sync secret*, with which an agent keeps the registrations of a replaced token (``token_replacement``). Pure."""

from rostra.catalog.store.store import Store, fold
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions
from rostra.common.model.admission import node_accessor
from rostra.common.model.catalog import Deregistration, Registration
from rostra.common.model.changes import Command, CommandGroup
from rostra.errors import PermissionDenied


class SyncCaller(Caller):
    """A caller without any permission. Only ``check_command`` gives it those of the successor."""

    __slots__ = ("_agent", "_successor")

    def __init__(self, agent: Caller, successor: Caller) -> None:
        super().__init__(successor.accessor_id, Permissions([], datacenter="", default=Level.DENY))
        self.name = successor.name
        self._agent = agent
        self._successor = successor

    def for_command(self, command: Command, store: Store) -> Caller:
        """Returns the successor. Raises ``PermissionDenied`` unless the command changes only services and checks of the agent's node."""
        for part in command.commands if isinstance(command, CommandGroup) else (command,):
            match part:
                case Registration(node, skip_node_update=True) if fold(node.name) in store.nodes:
                    require_agent_of(self._agent, node.name, store)
                case Deregistration(name, service_id, check_id) if service_id or check_id:
                    require_agent_of(self._agent, name, store)
                case _:
                    raise PermissionDenied("Permission denied: a replaced token permits only the registrations of an agent")
        return self._successor


def sync_caller(agent: Caller, successor: Caller) -> SyncCaller | None:
    """Returns None if ``agent`` cannot be the agent of any node. An ended secret alone must not count as a known token."""
    return SyncCaller(agent, successor) if agent.allows_any(Resource.NODE, Level.WRITE) else None


def require_agent_of(caller: Caller, node: str, store: Store) -> None:
    """Raises ``PermissionDenied`` unless the caller may act as the node's agent. In a secure cluster, only the node's own token may."""
    stored = store.nodes.get(fold(node))
    caller.require(Resource.NODE, Level.WRITE, node)
    if stored is not None and not caller.allows(Resource.NODE, Level.WRITE, stored.name):
        raise PermissionDenied(caller.refusal(Resource.NODE, Level.WRITE, node))
    if store.access.cluster_secrets is not None and caller.accessor_id != node_accessor(node):
        raise PermissionDenied("Permission denied: the agent does not use the token that its node got at admission")
