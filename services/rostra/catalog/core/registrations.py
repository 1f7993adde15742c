"""Applies registrations and deregistrations of nodes, services and checks.

This is part of the state machine, so it must be deterministic (see ``state``). ``index`` is the command's log index, and ``moment`` adds
its time.

The rules and error texts are those of Consul 1.8.7, found by experiment; tests/unit/catalog/test_interop.py repeats the experiments. Three
rules may be surprising:

- If a registration gives a known node ID a new name, the node loses its services and checks.
- A registration without a node ID removes the node's ID.
- A check keeps the name and tags that its service had when the check was registered.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store, fold
from rostra.common.model.catalog import (
    SERF_HEALTH,
    Check,
    CheckDefinition,
    Deregistration,
    HealthStatus,
    Node,
    Registration,
    Service,
    Weights,
)
from rostra.common.model.check_kinds import CHECK_KINDS
from rostra.common.model.rules import are_valid_weights
from rostra.common.model.topics import SEPARATOR
from rostra.errors import BadRequest, Conflict, NotFound


def register(store: Store, moment: Moment, registration: Registration) -> None:
    _require_name(registration.node.name, "Must provide node", "Node")
    key = fold(registration.node.name)
    if registration.session:
        _require_session(store, key, registration.session)
    if not (registration.skip_node_update and key in store.nodes):
        register_node(store, moment.index, registration.node)
    if registration.service is not None:
        register_service(store, moment.index, key, registration.service)
    for check in registration.checks:
        register_check(store, moment, key, registration.node.name, check)


def _require_session(store: Store, node: str, session_id: str) -> None:
    session = store.sessions.get(fold(session_id))
    if session is None or fold(session.node) != node:
        raise NotFound(f"the session {session_id} was invalidated")


def register_node(store: Store, index: int, node: Node) -> None:
    """Creates or updates a node, matching it by ID first and then by name. Raises ``Conflict`` if a living node with another ID has the
    name."""
    key = fold(node.name)
    by_name = store.nodes.get(key)
    by_id = store.node_with_id(node.id) if node.id else None
    if by_id is not None and by_id.name != node.name:
        _refuse_if_reserved(store, node, by_name, f'"{node.id}" ({node.address})')
        _remove_node(store, fold(by_id.name))
        by_name = store.nodes.get(key)
    elif by_id is None and node.id:
        _refuse_if_reserved(store, node, by_name, f'"{node.id}"')
    coordinate = by_name.coordinate if by_name is not None else None
    if node.coordinate is not coordinate:
        node = replace(node, coordinate=coordinate)
    old = by_id or by_name
    created = old.create_index if old is not None else index
    if by_name is None or not _same_except_indexes(by_name, node) or by_name.create_index != created:
        store.set_node(key, replace(node, create_index=created, modify_index=index))


def changes_node(store: Store, node: Node) -> bool:
    """Whether ``register_node`` would change anything."""
    by_name = store.nodes.get(fold(node.name))
    by_id = store.node_with_id(node.id) if node.id else None
    is_renamed = by_id is not None and by_id.name != node.name
    return is_renamed or by_name is None or not _same_except_indexes(by_name, replace(node, coordinate=by_name.coordinate))


def _refuse_if_reserved(store: Store, node: Node, by_name: Node | None, description: str) -> None:
    if by_name is None or not by_name.id or fold(by_name.id) == fold(node.id) or not _is_alive(store, fold(by_name.name)):
        return
    raise Conflict(
        f"failed inserting node: Error while renaming Node ID: {description}: Node name {node.name} is reserved by node "
        f"{by_name.id} with name {by_name.name} ({by_name.address})"
    )


def _is_alive(store: Store, node: str) -> bool:
    """Whether gossip last reported the node as alive. Only members have ``serfHealth``, so an external node's name is never reserved."""
    check = store.checks.get((node, fold(SERF_HEALTH)))
    return check is not None and check.status is not HealthStatus.CRITICAL


def register_service(store: Store, index: int, node: str, service: Service) -> None:
    _require_name(service.name, "Must provide service name with ID", "Service.Service")
    _require_name(service.id, "Must provide service ID", "Service.ID")
    key = (node, fold(service.id))
    if not are_valid_weights(service.weights):
        service = replace(service, weights=Weights())
    old = store.services.get(key)
    if old is None or not _same_except_indexes(old, service):
        created = index if old is None else old.create_index
        store.set_service(key, replace(service, create_index=created, modify_index=index))


def register_check(store: Store, moment: Moment, node: str, name: str, check: Check) -> None:
    if check.node and check.node != name:
        raise BadRequest(f'check node "{check.node}" does not match node "{name}"', field="Check.Node")
    check_id = check.check_id or check.name
    _require_name(check_id, "Must provide a check ID or a name", "Check.CheckID")
    if check.service_id:
        service = store.services.get((node, fold(check.service_id)))
        if service is None:
            raise BadRequest(f'failed inserting check: Missing service registration on node "{name}"', field="Check.ServiceID")
        service_name, service_tags = service.name, service.tags
    else:
        service_name, service_tags = "", ()
    key = (node, fold(check_id))
    old = store.checks.get(key)
    check = replace(
        check,
        node=name,
        check_id=check_id,
        service_name=service_name,
        service_tags=service_tags,
        type=check.type or check_type(check.definition),
        status_since_ns=status_since(old, check, moment),
    )
    if old is None or not _same_except_indexes(old, check):
        created = moment.index if old is None else old.create_index
        store.set_check(key, replace(check, create_index=created, modify_index=moment.index))


def status_since(old: Check | None, new: Check, moment: Moment) -> int:
    """Returns the time since which the check has had its status, if ``new`` replaces ``old`` at ``moment``."""
    return old.status_since_ns if old is not None and old.status is new.status else moment.date_ns


def deregister(store: Store, removal: Deregistration) -> None:
    """Removes the named service; if there is none, the named check; otherwise the node. Consul uses this order if a request names
    several."""
    _require_name(removal.node, "Must provide node", "Node")
    node = fold(removal.node)
    if removal.service_id:
        key = (node, fold(removal.service_id))
        if key in store.services:
            _remove_checks(store, node, store.checks_of(*key))
            store.set_service(key, None)
    elif removal.check_id:
        key = (node, fold(removal.check_id))
        if key in store.checks:
            store.set_check(key, None)
    elif node in store.nodes:
        _remove_node(store, node)


def _remove_node(store: Store, node: str) -> None:
    _remove_checks(store, node, store.checks_on(node))
    for service in store.services_on(node):
        store.set_service((node, fold(service.id)), None)
    store.set_node(node, None)


def _remove_checks(store: Store, node: str, checks: Sequence[Check]) -> None:
    for check in checks:
        store.set_check((node, fold(check.check_id)), None)


def check_type(definition: CheckDefinition) -> str:
    """Returns Consul's name for the check's type. Empty if the definition does not say how to run the check."""
    if definition.ttl_s:
        return "ttl"
    if not definition.interval_s:
        return ""
    return next((kind.type for kind in CHECK_KINDS if getattr(definition, kind.field)), "")


def _same_except_indexes(old: Node | Service | Check, new: Node | Service | Check) -> bool:
    """Whether the records are equal, except for their indexes."""
    return replace(new, create_index=old.create_index, modify_index=old.modify_index) == old


def _require_name(name: str, message: str, field: str) -> None:
    """Raises ``BadRequest`` for an empty name, or a name with a NUL character: NUL joins the parts of a topic entry's key."""
    if not name:
        raise BadRequest(message, field=field)
    if SEPARATOR in name:
        raise BadRequest(f"{field} contains a NUL character", field=field)
