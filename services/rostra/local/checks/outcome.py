"""Result of a check run, and the interface of the classes that run checks."""

from typing import Final, Protocol

from msgspec import Struct

from rostra.common.model.catalog import HealthStatus

DEFAULT_TIMEOUT_S: Final = 10.0
SCRIPT_TIMEOUT_S: Final = 30.0


class Outcome(Struct, frozen=True):
    """The result of one run."""

    status: HealthStatus
    output: str


class Runner(Protocol):
    """Runs one check repeatedly. The constructor prepares what all runs share."""

    async def run(self) -> Outcome:
        """Returns within the timeout of the check. A failure of the checked service is an outcome, never an exception."""
        ...


def passing(output: str) -> Outcome:
    return Outcome(HealthStatus.PASSING, output)


def critical(output: str) -> Outcome:
    return Outcome(HealthStatus.CRITICAL, output)
