"""The state of a check, a node or an instance, and since when it is in this state.

The worst check decides. An instance is in its present state since the first of the checks in that state came into it. While all are
passing, it is so since the last of them began to pass.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import NODE_MAINTENANCE, SERVICE_MAINTENANCE, Check, HealthStatus

MAX_REASON: Final = 200
"""Most characters of a reason."""


class State(enum.IntEnum):
    """The state of a check, an instance, a service or a node, a worse one with a higher number. The numbers are those of ``HealthState`` in
    the contract. Maintenance hides all other faults, because an operator knows of it."""

    PASSING = 1
    WARNING = 2
    CRITICAL = 3
    MAINTENANCE = 4


class Standing(Struct, frozen=True, gc=False):
    """A state, since when (nanoseconds since 1970; 0: unknown), and the check that decides; None: there are no checks."""

    state: State
    since_ns: int = 0
    check: Check | None = None

    @property
    def reason(self) -> str:
        """Why the state is not passing: the first line that the check says."""
        return "" if self.check is None or self.state is State.PASSING else reason_of(self.check)


# Python 3.11 takes longer to find a member of an enumeration than to compare it, and there may be 100,000 instances.
PASSING: Final = State.PASSING
WARNING: Final = State.WARNING
CRITICAL: Final = State.CRITICAL
MAINTENANCE: Final = State.MAINTENANCE
CHECK_PASSING: Final = HealthStatus.PASSING
_CHECK_WARNING: Final = HealthStatus.WARNING

WITHOUT_CHECKS: Final = Standing(PASSING)


def standing_of(checks: Iterable[Check]) -> Standing:
    """The standing of something that has these checks."""
    found = WITHOUT_CHECKS
    for check in checks:
        if check.status is CHECK_PASSING and found.state is PASSING and check.status_since_ns <= found.since_ns:
            continue  # the usual case of a second check, without a new object
        found = worse(found, Standing(state_of(check), check.status_since_ns, check))
    return found


def worse(one: Standing, other: Standing) -> Standing:
    """The standing of something that depends on both."""
    if one.state is not other.state:
        return one if one.state > other.state else other
    if one.state is PASSING:
        return one if one.since_ns >= other.since_ns else other
    return one if one.since_ns <= other.since_ns else other


def state_of(check: Check) -> State:
    """The state of the check. A critical maintenance check means that an operator took the node or service out of use."""
    if check.status is CHECK_PASSING:
        return PASSING
    if check.status is _CHECK_WARNING:
        return WARNING
    is_maintenance = check.check_id == NODE_MAINTENANCE or check.check_id.startswith(SERVICE_MAINTENANCE)
    return MAINTENANCE if is_maintenance else CRITICAL


def reason_of(check: Check) -> str:
    """The first line of the check's output, shortened. Without output, of its notes, which say why there is maintenance; else its name."""
    for text in (check.output, check.notes, check.name):
        line = text.strip().partition("\n")[0].strip()
        if line:
            return line if len(line) <= MAX_REASON else f"{line[: MAX_REASON - 1]}…"
    return check.check_id
