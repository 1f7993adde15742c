"""Checks the permissions that a client needs to propose a command (https://developer.hashicorp.com/consul/docs/reference/acl/rule). Pure.

A command also needs write permission on the record that it replaces. That record can have a different name: the store ignores case and
finds nodes and services by ID, but policies compare names exactly. Without this rule, a client that may write "DB" could change "db".

The parts of a group or transaction take effect in order, but all are checked against the state before the first.

An error never names a record that the caller may not read. If the caller lacks permission on a name that it supplied, the error names that
one, so it does not reveal whether the record exists either.
"""

from collections.abc import Iterable
from typing import Final, assert_never

from rostra.catalog.authorization.sync_caller import SyncCaller
from rostra.catalog.core.registrations import changes_node, check_type
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import AdmitNode, BeginAccess, ExpireTokens, NoteMember, RemoveAccess, SetAccess, SetSecrets
from rostra.common.model.autopilot import AutopilotChange
from rostra.common.model.catalog import Check, CoordinateUpdate, Deregistration, HealthStatus, Node, Registration, RestorePart, Service
from rostra.common.model.changes import Command, CommandGroup, RaiseIndexes
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyOperation,
    KeyVerb,
    NodeOperation,
    Operation,
    OperationError,
    ServiceOperation,
    Transaction,
    rule_name,
    rule_prefix,
)
from rostra.common.model.links import RemoveLink, SetLink
from rostra.common.model.proxies import destination_of
from rostra.common.model.queries import PreparedQuery, RemoveQuery, SetQuery
from rostra.common.model.rules import has_foreign_id
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.errors import PermissionDenied
from rostra.v1.keys_pb2 import HISTORY_VERB_PURGE

WRITE: Final = Level.WRITE
_INTERNAL: Final = frozenset(
    {RestorePart, RaiseIndexes, SetAccess, RemoveAccess, BeginAccess, ExpireTokens, AdmitNode, NoteMember, SetSecrets, SetLink, RemoveLink}
)
"""Only the servers themselves propose these, after checks of their own."""


def check_command(command: Command, caller: Caller, store: Store, *, is_repeated: bool = False) -> bool:
    """Raises ``PermissionDenied`` if the caller may not propose the command.

    Returns whether a write permission covers the command, or False if it required none; ``idle_commands`` handles that case. ``store`` is
    the current state. ``is_repeated`` says that the request has been applied before. A transaction may read records that the caller may not
    see; these must be omitted from its result.
    """
    if isinstance(caller, SyncCaller):
        caller = caller.for_command(command, store)
    if caller.may_write_all and type(command) not in _INTERNAL:
        return True
    permissions = _CommandCheck(caller, store, is_repeated)
    permissions.check(command)
    return permissions.required_write


def find_refusals(transaction: Transaction, caller: Caller, store: Store, *, is_repeated: bool = False) -> tuple[OperationError, ...]:
    """Returns an error for each operation that the caller may not perform. If there is any, the transaction must not be proposed."""
    return () if caller.may_write_all else tuple(_CommandCheck(caller, store, is_repeated).refusals(transaction))


class _CommandCheck:
    """The permission check of one command. Afterwards, ``required_write`` says whether it required a write permission."""

    def __init__(self, caller: Caller, store: Store, is_repeated: bool) -> None:
        self.required_write = False
        self._caller = caller
        self._store = store
        self._is_repeated = is_repeated
        self._new_services: dict[Key, str] = {}
        """The names of the services registered by the parts checked so far. Health checks in later parts may belong to them."""

    def check(self, command: Command) -> None:
        match command:
            case Registration():
                self._register(command)
            case Deregistration():
                self._deregister(command)
            case CommandGroup():
                for part in command.commands:
                    self.check(part)
            case HistoryChange(verb, key) if verb == HISTORY_VERB_PURGE:
                self._require(Resource.KEY, rule_name(key))
            case AutopilotChange() | HistoryChange():
                self._require(Resource.OPERATOR)
            case CoordinateUpdate(node):
                self._require_on_node(Resource.NODE, node)
            case KeyOperation():
                self._write_key(command)
            case Transaction():
                for refusal in self.refusals(command):
                    raise PermissionDenied(refusal.message)
            case CreateSession(session):
                self._require_on_node(_resource_of(session), session.node)
                self._write_stored_session(session.id)  # a repeated request gets this session
            case DestroySession(session_id):
                self._write_stored_session(session_id)
            case SetQuery(query):
                self._write_query(query)
                self._write_stored_query(query.id)
            case RemoveQuery(query_id):
                self._write_stored_query(query_id)
            case (
                RestorePart()
                | RaiseIndexes()
                | SetAccess()
                | RemoveAccess()
                | BeginAccess()
                | ExpireTokens()
                | AdmitNode()
                | NoteMember()
                | SetSecrets()
                | SetLink()
                | RemoveLink()
            ):
                raise PermissionDenied("Permission denied: only a server may propose this command")
            case _:
                assert_never(command)

    def refusals(self, transaction: Transaction) -> Iterable[OperationError]:
        for number, operation in enumerate(transaction.operations):
            try:
                self._check_operation(operation)
            except PermissionDenied as refused:
                yield OperationError(number, str(refused))

    def _register(self, command: Registration) -> None:
        node, service = command.node, command.service
        keeps_node = command.skip_node_update and fold(node.name) in self._store.nodes
        has_more = service is not None or bool(command.checks)
        if service is not None:
            self._write_service(node.name, service)
        for check in command.checks:
            self._write_check(node.name, check)
        if not has_more or (not keeps_node and changes_node(self._store, node)):
            self._write_node(node)

    def _deregister(self, command: Deregistration) -> None:
        """Requires write permission on the service or on the node to remove a service or its check.

        An agent can therefore remove a service whose token has been deleted.
        """
        key = fold(command.node)
        check = self._store.checks.get((key, fold(command.check_id))) if command.check_id and not command.service_id else None
        service_id = command.service_id or (check.service_id if check is not None else "")
        service = self._store.services.get((key, fold(service_id))) if service_id else None
        is_gone = service is None and check is None and bool(command.service_id or command.check_id)
        if is_gone and self._is_repeated and self._caller.allows_any(Resource.SERVICE, WRITE):
            self.required_write = True  # the first attempt removed the record, and with it the name of its service
        elif service is None or self._caller.permissions.allows(Resource.NODE, WRITE, self._stored_name(command.node)):
            self._require_on_node(Resource.NODE, command.node)
            if check is not None and check.status is not HealthStatus.PASSING:  # removing a failing check makes the instance healthier
                self._refuse_if_denied(command.node, check.service_id)
        else:
            self._require_stored(Resource.SERVICE, service.name, (Resource.NODE, command.node))

    def _check_operation(self, operation: Operation) -> None:
        """Checks one operation of a transaction.

        Reads need no permission, but see ``check_command``. Comparing a key needs read permission, because the error would reveal the key's
        state.
        """
        match operation:
            case KeyOperation(verb, key):
                if verb.writes or verb is KeyVerb.CHECK_NOT_EXISTS:
                    self._write_key(operation)
                elif verb in (KeyVerb.CHECK_INDEX, KeyVerb.CHECK_SESSION):
                    self._caller.require(Resource.KEY, Level.READ, rule_name(key))
                elif verb is KeyVerb.GET_TREE and self._caller.list_level is Level.LIST:
                    self._caller.require(Resource.KEY, Level.LIST, rule_name(key))
            case NodeOperation(CatalogVerb.GET) | ServiceOperation(CatalogVerb.GET) | CheckOperation(CatalogVerb.GET):
                pass
            case NodeOperation(CatalogVerb.SET | CatalogVerb.CAS, node):
                self._write_node(node)
            case NodeOperation(_, node):
                known = self._store.node_with_id(node.id) if node.id else None
                if known is None:
                    self._require_on_node(Resource.NODE, node.name)
                else:
                    self._require_stored(Resource.NODE, known.name, (Resource.NODE, node.name))
            case ServiceOperation(CatalogVerb.SET | CatalogVerb.CAS, node_name, service):
                self._write_service(node_name, service)
            case ServiceOperation(_, node_name, service):
                self._deregister(Deregistration(node_name, service_id=service.id))
            case CheckOperation(CatalogVerb.SET | CatalogVerb.CAS, check):
                self._write_check(check.node, check)
            case CheckOperation(_, check):
                self._deregister(Deregistration(check.node, check_id=check.check_id))

    def _write_node(self, node: Node) -> None:
        """Requires write permission on the node, and on any stored node with the same ID, which would be renamed and lose its services."""
        known = self._store.node_with_id(node.id) if node.id else None
        self._require(Resource.NODE, node.name)
        for name in {self._stored_name(node.name), node.name if known is None else known.name} - {node.name}:
            self._require_stored(Resource.NODE, name)

    def _write_service(self, node: str, service: Service) -> None:
        key = (fold(node), fold(service.id or service.name))
        old = self._store.services.get(key)
        self._require(Resource.SERVICE, service.name)
        if destination := destination_of(service):
            self._require(Resource.SERVICE, destination)
        if old is not None and old.name != service.name:
            self._require_stored(Resource.SERVICE, old.name)
        self._new_services[key] = service.name

    def _write_check(self, node: str, check: Check) -> None:
        """Requires the permissions to store a health check, and to replace one with the same ID on another service or on the node.

        If only the status or output changes, write permission on the node is enough. An agent can therefore report the failure of a service
        whose token has been deleted.
        """
        old = self._store.checks.get((fold(node), fold(check.check_id or check.name)))
        if (
            old is not None
            and self._caller.permissions.allows(Resource.NODE, WRITE, self._stored_name(node))
            and _changes_only_result(check, old)
        ):
            self._require_on_node(Resource.NODE, node)
            if check.status.severity < old.status.severity:
                self._refuse_if_denied(node, old.service_id)
            return
        for service_id in dict.fromkeys((fold(check.service_id), fold(check.service_id if old is None else old.service_id))):
            key = (fold(node), service_id)
            known = self._store.services.get(key) if service_id else None
            if known is not None:
                self._require_stored(Resource.SERVICE, known.name, (Resource.NODE, node))
            elif not self._new_services.get(key):  # permission on a new service has already been checked
                self._require_on_node(Resource.NODE, node)
        # The check's ID is reserved for the node, or for the maintenance of another service.
        if has_foreign_id(check):
            self._require_on_node(Resource.NODE, node)

    def _refuse_if_denied(self, node: str, service_id: str) -> None:
        """Refuses the command if an explicit rule denies the service. The default policy does not count."""
        service = self._store.services.get((fold(node), fold(service_id)))
        if service is not None:
            decision = self._caller.permissions.decide_write(Resource.SERVICE, service.name)
            if decision.rule is not None and decision.level is Level.DENY:
                self._require_stored(Resource.SERVICE, service.name)

    def _write_stored_session(self, session_id: str) -> None:
        known = self._store.sessions.get(fold(session_id))
        if known is not None:
            self._require_stored(_resource_of(known), self._stored_name(known.node))

    def _write_query(self, query: PreparedQuery) -> None:
        """Requires write permission on a prepared query's name.

        An unnamed query needs none, because only callers that know its ID can change it. The catch-all template needs permission on all
        names.
        """
        if query.name:
            self._require(Resource.QUERY, query.name)
            if query.is_template and (denial := self._caller.permissions.denial_below(Resource.QUERY, query.name)):
                # The template would match the denied names too.
                (self._require_all if denial.is_prefix else self._require)(Resource.QUERY, denial.name)
        elif query.is_template:
            self._require_all(Resource.QUERY, "")

    def _write_stored_query(self, query_id: str) -> None:
        known = self._store.queries.get(fold(query_id))
        if known is not None and known.name:
            self._require_stored(Resource.QUERY, known.name)
        elif known is not None:
            self._write_query(known)

    def _write_key(self, operation: KeyOperation) -> None:
        if operation.verb is KeyVerb.DELETE_TREE:
            self._require_all(Resource.KEY, rule_prefix(operation.key))
        else:
            self._require(Resource.KEY, rule_name(operation.key))

    def _require(self, resource: Resource, name: str = "") -> None:
        self.required_write = True
        self._caller.require(resource, WRITE, name)

    def _require_all(self, resource: Resource, prefix: str) -> None:
        self.required_write = True
        self._caller.require_all(resource, WRITE, prefix)

    def _require_on_node(self, resource: Resource, node: str) -> None:
        self._require_stored(resource, self._stored_name(node), (resource, node))

    def _require_stored(self, resource: Resource, name: str, if_missing: tuple[Resource, str] | None = None) -> None:
        """Like ``_require``, for a name that came from the store. The error reveals the name only if the caller may read it.

        ``if_missing`` is the permission that the command would need if the record did not exist.
        """
        self.required_write = True
        if self._caller.allows(resource, WRITE, name):
            return
        if self._caller.allows(resource, Level.READ, name):
            self._require(resource, name)
        if if_missing is not None:
            self._require(*if_missing)
        raise PermissionDenied(f"{self._caller.refusal(resource, WRITE, None)} on a record that it may not read")

    def _stored_name(self, node: str) -> str:
        """Returns the node's name as it is spelled in the store."""
        known = self._store.nodes.get(fold(node))
        return node if known is None else known.name


def _changes_only_result(check: Check, old: Check) -> bool:
    """Whether ``check`` differs from ``old`` only in status and output. The fields that are not compared are set by the catalog."""
    given = (check.check_id or check.name, check.name, check.notes, check.service_id, check.type or check_type(check.definition))
    return given == (old.check_id, old.name, old.notes, old.service_id, old.type) and check.definition == old.definition


def _resource_of(session: Session) -> Resource:
    """Returns the resource that guards a session. One that owns its node decides whether the node is registered, so it counts as a node."""
    return Resource.NODE if session.owns_node else Resource.SESSION
