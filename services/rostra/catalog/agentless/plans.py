"""Turns a registration on a virtual node into a command for the log. Changes nothing itself.

A *virtual node* holds the services of applications that register at a *gateway replica* (a gateway process without an agent). Applications
can share a node, so rules apply in addition to an agent's: an instance may reuse the service ID or a check ID of another only if that one,
its *predecessor*, appears to be dead. *Active checks* (HTTP, TCP and so on) are executed by *runners*, agents that run checks for other
nodes. A restore marks an instance as *unconfirmed* with a maintenance check, until a heartbeat or a registration shows that it is running.
"""

import re
from collections.abc import Sequence
from itertools import chain
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.agentless.node_view import NodeView
from rostra.catalog.agentless.settings import MAX_CHECKS
from rostra.catalog.store.store import fold
from rostra.catalog.store.virtual_index import is_active
from rostra.common.agent_api.rules import MAINTENANCE, kinds_of, refusal_of
from rostra.common.model.catalog import CONSUL_SERVICE, Check, Deregistration, HealthStatus, Registration, Service
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.check_credentials import PUBLIC_HEADERS
from rostra.common.model.runners import NOT_RUN, RUN_KINDS, RUNNER_SERVICE, group_of, passing_runners
from rostra.common.model.virtual_nodes import LOOPBACK, NO_RUNNER, is_loopback, is_unconfirmed, with_id
from rostra.errors import BadRequest, Busy, Conflict

DEREGISTER_AFTER_S: Final = 72 * 3600.0
"""The default of ``DeregisterCriticalServiceAfter``. Gossip removes a dead agent after the same time."""
LIMIT_RETRY_S: Final = 10.0
_FIELDS: Final = {"args": "Args"}
_CREDENTIALS: Final = re.compile(r"([^/?#]*//)?[^/?#]*@")
_HOST: Final = re.compile(r"(?:\w+://)?(\[[^]]*]|[^:/?#]*)")
_IS_PUBLIC: Final = "at a gateway replica, because every reader of the service can see the check's definition"


class Plan(Struct, frozen=True):
    """A command, and what it adds to the counts that have a limit."""

    command: Command
    instances: int = 0
    active_checks: int = 0
    predecessors: tuple[str, ...] = ()
    """The IDs of the other instances that the command removes."""


def plan_service(view: NodeView, service: Service, checks: Sequence[Check], *, replace_checks: bool) -> Plan | None:
    """Plans the registration of a service with its checks, which have passed an agent's validation. Returns None if nothing changes."""
    for field, name in (("Name", service.name), ("ID", service.id)):
        if fold(name) in (CONSUL_SERVICE, RUNNER_SERVICE):
            raise BadRequest(f'{field} "{name}" is reserved for agents', field=field)
    checks = [_validated(check) for check in checks]
    if not service.address and not view.node.address:
        advice = "set it, or set agentless.client_address on the replicas so that they use the client's address"
        raise BadRequest(f"Address is required at a gateway replica: {advice}", field="Address")
    old = view.service(service.id)
    if old is None or not has_moved(view, old, service):
        return _plan(view, service, checks, replace_checks=replace_checks)
    if conflict := _describe_conflict(view, old, service):
        advice = "use a unique ID" if view.node.address else "use a unique ID, or set agentless.client_address on the replicas"
        raise Conflict(f'ID "{service.id}" belongs to {conflict} at {old.address or view.node.address}: {advice}')
    return _plan(view, service, checks, is_move=True)


def plan_check(view: NodeView, service: Service, check: Check) -> Plan | None:
    """Plans the addition of a check, which may be a maintenance check, to a registered service."""
    return _plan(view, service, [check if check.type == MAINTENANCE else _validated(check)])


def has_moved(view: NodeView, old: Service, new: Service) -> bool:
    """Whether ``new`` has a different effective address than ``old``."""
    return (old.address or view.node.address) != (new.address or view.node.address)


def _describe_conflict(view: NodeView, old: Service, new: Service) -> str:
    """Describes ``old`` for an error message if ``new`` must not replace it.

    Returns an empty string if ``old`` may be replaced: it is a dead predecessor of ``new``, or nothing shows that it is running.
    """
    if fold(old.name) != fold(new.name):
        return "an instance of another service"
    checks = view.checks_of(old.id)
    if any(map(is_unconfirmed, checks)) or all(check.type == MAINTENANCE for check in checks):
        return ""
    failing = list(filter(_is_failing, checks))
    if any(view.age_s(check) >= (check.definition.ttl_s or check.definition.interval_s) for check in failing):
        return ""
    return "a starting instance" if failing else "a healthy instance"


def _plan(view: NodeView, service: Service, checks: Sequence[Check], *, replace_checks: bool = False, is_move: bool = False) -> Plan | None:
    """Compares the requested service and checks with the stored ones, and returns the command that makes them equal. Returns None if they
    already are. With ``is_move``, the address has changed, so the stored instance is removed first."""
    node = view.node.name
    stored_checks = {fold(check.check_id): check for check in view.checks_of(service.id)}
    before = {} if is_move else stored_checks
    after = {} if replace_checks else {key: check for key, check in before.items() if not is_unconfirmed(check)}
    predecessors = _find_predecessors(view, service, [check for check in checks if fold(check.check_id) not in stored_checks])
    for check in checks:
        key = fold(check.check_id)
        after[key] = _with_status(view, service, check, before.get(key))
        if after.keys() - before.keys() and sum(each.type != MAINTENANCE for each in after.values()) > MAX_CHECKS:
            raise Busy(f"Checks: exceeds the limit of {MAX_CHECKS} checks per instance at a gateway replica", retry_after_s=LIMIT_RETRY_S)

    bound_checks = [
        replace(each, node=node, service_id=service.id, service_name=service.name, service_tags=service.tags) for each in after.values()
    ]
    # A failing check is removed and added again, which restarts its removal timer at every leader and runner.
    retained = {key: check for key, check in before.items() if key in after and not _is_failing(check)}
    changed = tuple(check for check in bound_checks if not _is_stored(check, retained.get(fold(check.check_id))))
    removals = [Deregistration(node, check_id=check.check_id) for key, check in before.items() if key not in retained]
    removals += (Deregistration(node, service_id) for service_id in predecessors)
    if is_move:  # also invalidates the sessions that depend on the old instance
        removals.append(Deregistration(node, service.id))
    old = view.service(service.id)
    if _is_stored(service, old) and not changed and not removals:
        return None
    registration = Registration(with_id(view.node), skip_node_update=True, service=None if service is old else service, checks=changed)
    replaced = chain(stored_checks.values(), *map(view.checks_of, predecessors))
    return Plan(
        CommandGroup((*removals, registration)),
        instances=int(old is None and not predecessors),
        active_checks=sum(map(is_active, bound_checks)) - sum(map(is_active, replaced)),
        predecessors=predecessors,
    )


def _is_failing(check: Check) -> bool:
    return check.status is HealthStatus.CRITICAL and check.type != MAINTENANCE


def _find_predecessors(view: NodeView, service: Service, checks: Sequence[Check]) -> tuple[str, ...]:
    """Returns the IDs of the instances that own these check IDs.

    Raises ``Conflict`` unless all of them are dead predecessors of ``service``.
    """
    taken = [stored for check in checks if (stored := view.check(check.check_id)) is not None]
    for check in taken:
        owner = view.service(check.service_id)
        if owner is None or _describe_conflict(view, owner, service):
            raise Conflict(f'CheckID "{check.check_id}" belongs to another instance: use a unique ID')
    return tuple(dict.fromkeys(check.service_id for check in taken))


def _validated(check: Check) -> Check:
    """Returns the check with its defaults. Raises ``BadRequest`` if it needs an agent, or could publish a secret."""
    definition = check.definition
    if not definition.ttl_s and (reason := refusal_of(definition)):
        kind = kinds_of(definition)[0]
        field = _FIELDS.get(kind.field, kind.api_name)
        raise BadRequest(f"{field} needs an agent, and this gateway is a replica: {reason}", field=field)
    if definition.body:
        raise BadRequest(f"Body is not allowed {_IS_PUBLIC}", field="Body")
    if _CREDENTIALS.match(definition.http):
        raise BadRequest(f"HTTP must not contain credentials {_IS_PUBLIC}", field="HTTP")
    if any(name.title() not in PUBLIC_HEADERS for name in definition.header):
        raise BadRequest(f"Header may contain only {', '.join(PUBLIC_HEADERS)} {_IS_PUBLIC}", field="Header")
    after_s = definition.deregister_critical_service_after_s or DEREGISTER_AFTER_S
    return replace(check, definition=replace(definition, deregister_critical_service_after_s=after_s))


def _with_status(view: NodeView, service: Service, check: Check, old: Check | None) -> Check:
    """Returns the check with the status to store. An existing check keeps its status.

    A new or changed active check is critical if no runner is available for it.
    """
    if is_active(check) and (old is None or old.definition != check.definition):
        group = group_of(view.store.nodes.get(view.node.name) or view.node)
        if not passing_runners(view.store.instances(RUNNER_SERVICE)).get(group):
            is_misdirected = _targets_loopback(check) and not is_loopback(view.node.address or service.address)
            return replace(check, status=HealthStatus.CRITICAL, output=NOT_RUN + LOOPBACK if is_misdirected else NO_RUNNER)
    # A new check, and a maintenance check that replaces one of another type, get the requested status.
    if old is None or check.type == MAINTENANCE != old.type:
        return check
    return replace(check, status=old.status, output=old.output, status_since_ns=old.status_since_ns)


def _targets_loopback(check: Check) -> bool:
    """Whether the check's target is a loopback address. Inspects only the text; a runner also resolves names and follows redirects."""
    hosts = (_HOST.match(target) for kind in RUN_KINDS if (target := getattr(check.definition, kind)))
    return any(host is not None and is_loopback(host[1].strip("[]") or "localhost") for host in hosts)


def _is_stored[R: (Service, Check)](new: R, old: R | None) -> bool:
    """Whether ``old`` equals ``new`` apart from the log indexes."""
    return old is not None and replace(new, create_index=old.create_index, modify_index=old.modify_index) == old
