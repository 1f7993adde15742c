"""Checks the ACL permissions for requests about one node's services and checks. No I/O.

Requests name IDs, but permissions apply to names, so each ID is resolved to its name
(https://developer.hashicorp.com/consul/api-docs/agent, "ACL Required"). An unknown ID has no name and needs no permission, as in Consul: an
application with a narrow token must be able to learn that its registration is gone. There must therefore be no ``await`` between a check
here and the use of the ID.
"""

from collections.abc import Iterable, Sequence
from typing import Final, Protocol

from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide
from rostra.common.access.levels import Level, Resource
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.events import Event
from rostra.common.model.proxies import destination_of
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.model.topics import node_check_key, node_service_key


class NodeState(Protocol):
    """The services and checks of an agent's node, or of a virtual node (one without an agent)."""

    @property
    def node(self) -> Node: ...

    def service(self, service_id: str) -> Service | None: ...

    def check(self, check_id: str) -> Check | None: ...

    def spellings(self, key: str) -> Sequence[str]:
        """Returns the IDs of the entries that a registration would replace in the catalog, where IDs that differ only in letter case are
        one entry. ``key`` is the kind and the ID, from ``node_service_key`` or ``node_check_key``."""
        ...

    def listed_services(self, service_id: str, after: str) -> Iterable[Service]:
        """Returns the services after an ID, in order. ``service_id`` selects one, without a scan."""
        ...

    def listed_checks(self, concerning: Sequence[str], after: str) -> Iterable[Check]:
        """Returns the checks after an ID, in order. ``concerning`` selects those of some services, and of the node."""
        ...


class Guard:
    """The permission checks for one ``caller``. If it is None, access control is off and everything is permitted. Methods that return
    nothing raise ``PermissionDenied``."""

    __slots__ = ("_caller",)

    def __init__(self, caller: Caller | None) -> None:
        self._caller = caller

    def require(self, resource: Resource, level: Level, name: str = "") -> None:
        if self._caller is not None:
            self._caller.require(resource, level, name)

    def require_on_service(self, state: NodeState, service_id: str, level: Level) -> None:
        """Requires ``level`` on the service with this ID, if it exists."""
        if self._caller is not None and (service := state.service(service_id)) is not None:
            self._caller.require(Resource.SERVICE, level, service.name)

    def require_on_check(self, state: NodeState, check_id: str, level: Level) -> None:
        """Requires ``level`` on the service or node to which the check with this ID belongs, if the check exists."""
        if self._caller is None or (check := state.check(check_id)) is None:
            return
        if check.service_id:
            self._caller.require(Resource.SERVICE, level, _service_name(state, check))
        else:
            self._caller.require(Resource.NODE, level, state.node.name)

    def register_service(self, state: NodeState, service: Service, checks: Sequence[Check]) -> None:
        """Requires write permission on the service, and on everything that its registration replaces."""
        if self._caller is None:
            return
        self._caller.require(Resource.SERVICE, Level.WRITE, service.name)
        # A proxy also needs write permission on the service that it stands for.
        if destination := destination_of(service):
            self._caller.require(Resource.SERVICE, Level.WRITE, destination)
        for service_id in (service.id, *state.spellings(node_service_key(service.id))):
            self.require_on_service(state, service_id, Level.WRITE)
        self._require_on_replaced(state, checks)

    def register_check(self, state: NodeState, check: Check) -> None:
        """Requires write permission for the check, and for the one that it replaces."""
        if self._caller is None:
            return
        if check.service_id:
            self.require_on_service(state, check.service_id, Level.WRITE)
        else:
            self._caller.require(Resource.NODE, Level.WRITE, state.node.name)
        self._require_on_replaced(state, [check])

    def may_hide(self, resource: Resource, name: str = "") -> bool:
        """Whether ACLs may filter a list of the entries with this name. An empty name means all entries."""
        return self._caller is not None and may_hide(self._caller, resource, name)

    def may_hide_checks(self, state: NodeState, service: str = "") -> bool:
        """Whether ACLs may filter a list of the checks of this node and its services."""
        return self.may_hide(Resource.NODE, state.node.name) or self.may_hide(Resource.SERVICE, service)

    def sees_service(self, service: Service) -> bool:
        return self._caller is None or self._caller.allows(Resource.SERVICE, Level.READ, service.name)

    def sees_check(self, state: NodeState, check: Check) -> bool:
        resource, name = (Resource.SERVICE, _service_name(state, check)) if check.service_id else (Resource.NODE, state.node.name)
        return self._caller is None or self._caller.allows(resource, Level.READ, name)

    def sees_refusal(self, state: NodeState, entry: RefusedEntry) -> bool:
        """Whether the caller may see that the catalog has refused this service, check or node."""
        resource, name = (Resource.SERVICE, entry.service_name) if entry.service_id else (Resource.NODE, state.node.name)
        return self._caller is None or self._caller.allows(resource, Level.READ, name)

    def visible_events(self, events: Sequence[Event]) -> Sequence[Event]:
        if self._caller is None:
            return events
        return [event for event in events if self._caller.allows(Resource.EVENT, Level.READ, event.name)]

    def _require_on_replaced(self, state: NodeState, checks: Sequence[Check]) -> None:
        for check in checks:
            for check_id in state.spellings(node_check_key(check.check_id or check.name)):
                self.require_on_check(state, check_id, Level.WRITE)


def _service_name(state: NodeState, check: Check) -> str:
    """Returns the current name of the check's service. In the catalog, a check keeps the former one."""
    service = state.service(check.service_id)
    return check.service_name if service is None else service.name


ALLOW_ALL: Final = Guard(None)
"""The guard to use when access control is off."""
