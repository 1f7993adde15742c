"""Stores the statuses of the checks that the agent runs, so that after a restart their instances stay in DNS and their sessions stay valid.

The statuses are stored when the process stops, so a run costs no write. Only a status that this process has observed is stored: a restored
one keeps its first expiry, however often the agent restarts. After a reboot all are invalid, because the services have stopped too.

The statuses are not read from the catalog, whose status may be from before a reboot. A service that fails during a restart stays passing
until its first result.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from rostra.common.files.write_behind import Schedule, write_now
from rostra.common.model.catalog import Check, HealthStatus
from rostra.local.ttl_states import TtlStates

GRACE_S: Final = 60.0
"""A status expires this long after the check's next run would have been due at the latest."""
OLD_S: Final = 20.0
"""After an outage of this length, the node has been marked critical. Its stored statuses then keep nothing in DNS."""
CONFIRM_S: Final = 2.0
"""How long the first sync waits for new results in place of old ones."""


def is_old(check: Check, left_s: float) -> bool:
    """Whether the status was stored at least ``OLD_S`` ago. It expires in ``left_s`` seconds."""
    return check.definition.interval_s + GRACE_S - left_s >= OLD_S


class StoredResults:
    """The stored statuses, one file for each check in ``directory``. With None, nothing is stored. ``boot`` identifies the machine's
    current boot, and ``now`` is wall-clock time."""

    def __init__(self, directory: Path | None, boot: str = "", schedule: Schedule = write_now) -> None:
        self._files = TtlStates(directory, boot, schedule)
        self._restored: set[str] = set()
        """IDs of the checks that have a file."""
        self._observed: set[str] = set()
        """IDs of the checks that have had a result in this process."""

    def load(self, now: float) -> list[tuple[str, HealthStatus, str, float]]:
        """Returns check ID, status, output and remaining seconds of each stored status that has not expired."""
        found = self._files.load(now)
        self._restored = {check_id for check_id, *_ in found}
        return found

    def mark_observed(self, check_id: str) -> None:
        """Records that the check has a new result. Removes the stored one, which a crash would otherwise bring back."""
        self.forget(check_id)
        self._observed.add(check_id)

    def has_observed(self, check_id: str) -> bool:
        return check_id in self._observed

    def forget(self, check_id: str) -> None:
        self._observed.discard(check_id)
        if check_id in self._restored:
            self._files.forget(check_id)
            self._restored.remove(check_id)

    def store(self, checks: Iterable[Check], now: float) -> None:
        for check in checks:
            if check.check_id in self._observed and not check.definition.ttl_s:
                self._files.save(check.check_id, check.status, check.output, now + check.definition.interval_s + GRACE_S)

    def clear(self) -> None:
        for check_id in self._restored | self._observed:
            self.forget(check_id)
