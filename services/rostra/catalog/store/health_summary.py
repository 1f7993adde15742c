"""Derives the health state of a node or an instance from its checks, and the time since which it has been in that state.

The worst check determines the state. The state dates from when the first check entered it. If all checks are passing, it dates from when
the last of them started to pass.
"""

import enum
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.catalog import NODE_MAINTENANCE, SERVICE_MAINTENANCE, Check, HealthStatus
from rostra.common.model.check_credentials import masked_check

MAX_REASON: Final = 200
"""The maximum length of a reason, in characters."""


class State(enum.IntEnum):
    """The health state of a check, an instance, a service or a node. A worse state has a higher number.

    The numbers match ``HealthState`` in the contract. Maintenance hides all other failures, because an operator already knows about it.
    """

    PASSING = 1
    WARNING = 2
    CRITICAL = 3
    MAINTENANCE = 4


class HealthSummary(Struct, frozen=True, gc=False):
    """A health state with its start time and its cause."""

    state: State
    since_ns: int = 0
    """When the state started, in nanoseconds since 1970, or 0 if unknown."""
    check: Check | None = None
    """The check that determines the state, or None if there are no checks."""
    hides_critical: bool = False
    """Whether maintenance hides a critical check. Only ``summarize_node`` sets it."""

    @property
    def reason(self) -> str:
        """Returns why the state is not passing: the first line of the check's output."""
        return "" if self.check is None or self.state is State.PASSING else reason_of(self.check)


WITHOUT_CHECKS: Final = HealthSummary(State.PASSING)


def summarize_health(checks: Iterable[Check]) -> HealthSummary:
    """Returns the combined health of a node or instance that has these checks."""
    found = WITHOUT_CHECKS
    for check in checks:
        if check.status is HealthStatus.PASSING and found.state is State.PASSING and check.status_since_ns <= found.since_ns:
            continue  # the usual case of a second check, without a new object
        found = worse(found, HealthSummary(state_of(check), check.status_since_ns, check))
    return found


def summarize_node(checks: Sequence[Check]) -> HealthSummary:
    """Returns the result of ``summarize_health`` with ``hides_critical``. It is separate because only the console's lists need that."""
    found = summarize_health(checks)
    return replace(found, hides_critical=True) if found.state is State.MAINTENANCE and has_critical(checks) else found


def worse(one: HealthSummary, other: HealthSummary) -> HealthSummary:
    """Returns the combined health of something that depends on both."""
    if one.state is not other.state:
        return one if one.state > other.state else other
    if one.state is State.PASSING:
        return one if one.since_ns >= other.since_ns else other
    return one if one.since_ns <= other.since_ns else other


def state_of(check: Check) -> State:
    """Returns the state of the check. A critical maintenance check means that an operator took the node or service out of use."""
    if check.status is HealthStatus.PASSING:
        return State.PASSING
    if check.status is HealthStatus.WARNING:
        return State.WARNING
    is_maintenance = check.check_id == NODE_MAINTENANCE or check.check_id.startswith(SERVICE_MAINTENANCE)
    return State.MAINTENANCE if is_maintenance else State.CRITICAL


def has_critical(checks: Iterable[Check]) -> bool:
    """Whether a check other than that of maintenance mode is critical."""
    return State.CRITICAL in map(state_of, checks)


def reason_of(check: Check) -> str:
    """Returns the first line of the check's output, shortened.

    Without output, uses its notes (which hold the reason for maintenance), then its name, then its ID.
    """
    for text in (masked_check(check).output, check.notes, check.name):
        line = text.strip().partition("\n")[0].strip()
        if line:
            return line if len(line) <= MAX_REASON else f"{line[: MAX_REASON - 1]}…"
    return check.check_id
