"""Builds the catalog records of an application that registers over a gRPC stream, without an agent. Pure.

Each application gets its own node, with one service. The node and a session both have an ID that the application chose, and the session
owns the node (see ``session_commands``). When the session is no longer renewed, the leader therefore removes the application, whichever
server it was connected to. The API calls such an application a "program".
"""

from typing import Final

from msgspec.structs import replace

from rostra.catalog.store.store import Store, fold
from rostra.common.model.catalog import EXTERNAL_NODE, NO_DEFINITION, Check, Registration, Service
from rostra.common.model.sessions import Session
from rostra.common.text.durations import format_duration
from rostra.errors import BadRequest

MIN_GRACE_S: Final = 3.0
MAX_GRACE_S: Final = 3600.0
DEFAULT_GRACE_S: Final = 10.0
RENEWALS: Final = 3
"""Number of times that an application reports (sends a message on its stream) in each grace period. The grace period is how long it stays
registered after its connection breaks."""
CHECK_TYPE: Final = "program"
"""The type of an application's checks. It identifies them in lists of checks, which lack the node's metadata."""


def application_registration(requested: Registration, previous: Registration | None) -> Registration:
    """Validates an application's registration, and returns it as the catalog stores it.

    ``previous`` is the previous registration on the same stream. The general limits on registrations are checked when it is proposed.
    """
    node, service = requested.node, requested.service
    if not node.id:
        raise BadRequest("Must provide the node ID, a UUID that the application chooses", field="registration.node.id")
    if service is None or not service.name:
        raise BadRequest("Must provide the application's service", field="registration.service")
    service = replace(service, id=service.id or service.name)
    registration = Registration(
        replace(node, meta={**node.meta, **EXTERNAL_NODE}),
        service=service,
        checks=tuple(_own_check(check, service) for check in requested.checks),
    )
    if previous is not None and _names(registration) != _names(previous):
        raise BadRequest("the node, names and IDs must not change within a stream", field="registration")
    return registration


def application_session(registration: Registration, grace_s: float) -> Session:
    """Returns the session that keeps the application in the catalog.

    Each report restarts the TTL, which is the grace period plus one report interval. A connection that breaks just before a report
    therefore still has the whole grace period.
    """
    assert registration.service is not None, "an application has a service"
    if not MIN_GRACE_S <= grace_s <= MAX_GRACE_S:
        raise BadRequest(
            f"the grace period must be between {MIN_GRACE_S:.0f} s and {MAX_GRACE_S:.0f} s, got {grace_s:g} s", field="grace_ms"
        )
    ttl = format_duration(grace_s + report_interval_s(grace_s))
    return Session(registration.node.id, registration.node.name, registration.service.name, ttl=ttl, owns_node=True)


def report_interval_s(grace_s: float) -> float:
    """Returns the maximum time between two reports of an application."""
    return round(grace_s / RENEWALS, 3)


def is_unchanged(store: Store, registration: Registration, index: int) -> bool:
    """Whether the catalog still has all records as they were at ``index``. Operators and other applications can change them."""
    assert registration.service is not None, "an application has a service"
    node = fold(registration.node.name)
    records = (
        store.nodes.get(node),
        store.services.get((node, fold(registration.service.id))),
        *(store.checks.get((node, fold(check.check_id))) for check in registration.checks),
    )
    return all(record is not None and record.modify_index <= index for record in records)


def _own_check(check: Check, service: Service) -> Check:
    if check.definition != NO_DEFINITION:
        raise BadRequest(
            f'check "{check.check_id or check.name}" has a definition, but no agent runs it: report its status',
            field="registration.checks.definition",
        )
    return replace(check, node="", check_id=check.check_id or check.name, service_id=service.id, type=CHECK_TYPE)


def _names(registration: Registration) -> tuple[object, ...]:
    node, service = registration.node, registration.service
    assert service is not None, "an application has a service"
    return node.id, node.name, service.id, service.name, {check.check_id for check in registration.checks}
