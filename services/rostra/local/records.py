"""One service and one check of this node: the registration and the current state. Both are immutable values."""

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.agent_api.rules import STATED as STATED
from rostra.common.model.catalog import Check, HealthStatus, Service

MANY: Final = 1 << 30
"""More consecutive results than any threshold requires."""

EXTERNAL_SOURCE: Final = "external-source"
"""Key in the metadata of a service, whose value is the name of its source."""


class Origin(Struct, frozen=True):
    """An object that defines services, such as a container. ``source`` is the system that it comes from. ``name`` is shown to users, and is
    unique in the source: ``container web-1``."""

    source: str
    name: str


class Registered(Struct, frozen=True):
    """A registration as it survives a restart. ``token`` is the secret of the token that created it; if it is empty, a token of the agent
    applies."""

    entry: Service | Check
    token: str = ""
    is_inherited: bool = False
    """Set when a registration has replaced a service from a configuration file.

    A check with this flag comes from the file, and is restored only while no file defines its service. A service with this flag has
    inherited a script check, and is restored only while a file has a check for it.
    """

    def __repr__(self) -> str:
        return f"Registered({self.entry!r})"


class ServiceState(Struct, frozen=True):
    """``service`` is what the catalog gets, ``registered`` the registration. They differ if another client has overridden the tags."""

    service: Service
    registered: Service


class CheckState(Struct, frozen=True):
    """``check`` has the current status and output, ``registered`` is the registration. ``successes`` and ``failures`` count consecutive
    results. While ``awaits_result``, the status is that of the catalog."""

    check: Check
    registered: Check
    ttl_deadline: float | None = None
    critical_since: float | None = None
    successes: int = 0
    failures: int = 0
    awaits_result: bool = False


def after_run(record: CheckState, result: HealthStatus) -> tuple[CheckState, HealthStatus | None]:
    """Counts a result. Also returns the new status, or None if no threshold is reached yet. A threshold is a number of consecutive
    results, including the first. A warning does not count as a failure. A failure never improves the status of a critical check."""
    definition, before = record.check.definition, record.check.status
    if result is not HealthStatus.CRITICAL:
        successes = record.successes + 1
        is_enough = successes >= definition.success_before_passing or result is before
        return replace(record, successes=successes, failures=0), result if is_enough else None
    failures = record.failures + 1
    status = None
    if failures >= definition.failures_before_critical or result is before:
        status = HealthStatus.CRITICAL
    elif failures >= (definition.failures_before_warning or definition.failures_before_critical):
        status = HealthStatus.WARNING
    return replace(record, successes=0, failures=failures), status


def with_status(record: CheckState, status: HealthStatus, output: str, now: float) -> CheckState:
    """Returns the state with this status and output. If neither changed, ``check`` is the identical object, so callers can compare with
    ``is``."""
    since = now if record.critical_since is None else record.critical_since
    critical_since = since if status is HealthStatus.CRITICAL else None
    if record.check.status is not status or record.check.output != output:
        return replace(record, check=replace(record.check, status=status, output=output), critical_since=critical_since)
    return record if record.critical_since == critical_since else replace(record, critical_since=critical_since)
