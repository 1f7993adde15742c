"""Programs that register without an agent: the records that the catalog has of them. Pure.

Each program is a node of its own, with one service. Node and session have the ID that the program chose, and the session owns the node
(``session_commands``). So the leader removes a program that nobody renews, whichever server it was connected to.
"""

from __future__ import annotations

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
"""How often a program reports in each grace period."""
CHECK_TYPE: Final = "program"
"""The type of its checks. Lists of checks have no metadata of the node."""


def program_registration(asked: Registration, before: Registration | None) -> Registration:
    """The registration of a program as the catalog stores it. ``before`` is the last one on the same stream. The limits of all
    registrations are checked when it is proposed."""
    node, service = asked.node, asked.service
    if not node.id:
        raise BadRequest("Must provide the ID of the node, a UUID that the program chooses", field="registration.node.id")
    if service is None or not service.name:
        raise BadRequest("Must provide the service of the program", field="registration.service")
    service = replace(service, id=service.id or service.name)
    registration = Registration(
        replace(node, meta={**node.meta, **EXTERNAL_NODE}),
        service=service,
        checks=tuple(_own_check(check, service) for check in asked.checks),
    )
    if before is not None and _names(registration) != _names(before):
        raise BadRequest("node, names and IDs must stay the same on a stream", field="registration")
    return registration


def program_session(registration: Registration, grace_s: float) -> Session:
    """The session that keeps the program in the catalog. Its time to live begins with each report, so it includes the time to the next
    one: a connection that breaks just before that leaves the whole grace period."""
    assert registration.service is not None, "a program has a service"
    if not MIN_GRACE_S <= grace_s <= MAX_GRACE_S:
        raise BadRequest(f"the grace period must be {MIN_GRACE_S:.0f} s to {MAX_GRACE_S:.0f} s, not {grace_s:g} s", field="grace_ms")
    ttl = format_duration(grace_s + report_interval_s(grace_s))
    return Session(registration.node.id, registration.node.name, registration.service.name, ttl=ttl, owns_node=True)


def report_interval_s(grace_s: float) -> float:
    """The longest time between two reports of a program."""
    return round(grace_s / RENEWALS, 3)


def is_unchanged(store: Store, registration: Registration, index: int) -> bool:
    """Whether the catalog still has all records as they were at ``index``. Operators and other programs can change them."""
    assert registration.service is not None, "a program has a service"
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
    assert service is not None, "a program has a service"
    return node.id, node.name, service.id, service.name, {check.check_id for check in registration.checks}
