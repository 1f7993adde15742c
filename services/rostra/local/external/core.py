"""Tracks the health checks of external nodes: what the catalog has, the last results, and what must be written. Does no I/O.

An *external node* has no agent. Its checks are defined in the catalog, and are run by a *runner*, an agent that is configured for that. The
catalog is the only persistent state. A result is written at most once, so two runners that disagree write no faster than they check. An
*early run* is a run of a check before its regular time.
"""

import math
from collections.abc import Iterable
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.agent_api.rules import INTERVAL_MIN_S, MAX_OUTPUT_BYTES, kinds_of, refusal_of
from rostra.common.model.catalog import Check, HealthStatus
from rostra.common.model.runners import NOT_RUN
from rostra.common.model.topics import check_key
from rostra.local.external.rules import needs_runner
from rostra.local.records import CheckState, after_run

MAX_CHECKS: Final = 2000
DEFAULT_INTERVAL_S: Final = 30.0
"""The interval of a check that has none, as in consul-esm."""


class Result(Struct, frozen=True):
    """The result of a run, or the reason why the check was not run."""

    status: HealthStatus
    output: str


class TrackedCheck(Struct, eq=False):
    """One check. A new definition, or a check that was deleted and registered again, gets a new object."""

    stored: Check
    """The catalog's record."""
    counts: CheckState
    """The consecutive results, for the thresholds."""
    result: Result | None = None
    """The last result, until it is written."""
    is_first: bool = True
    """Whether there has been no result yet. The first output is written immediately."""
    is_refused: bool = False
    """Whether this runner declined to run the check."""
    is_writing: bool = False
    """Whether a write of its result is in flight."""
    sent_status: HealthStatus | None = None
    """The new status that this runner has sent, until the catalog shows a change of status."""
    disputed_at: float = -math.inf
    """When the check last ran early because of another writer's result."""
    output_at: float = math.inf
    """When a new output is written even without a new status."""
    retry_at: float = 0.0
    """No write before this time, unless the catalog's record changes."""
    write_error: str = ""
    """Why the catalog has refused the last write."""
    critical_since: float | None = None
    """Since when the catalog has had the check as critical, on the runner's clock. None: it is not critical, or the time has not been
    fetched from a server yet."""
    no_removal_before: float = -math.inf
    """No removal of the service is tried before this time."""

    @property
    def wanted(self) -> Check:
        """The catalog's record with the last result."""
        if self.result is None:
            return self.stored
        return replace(self.stored, status=self.result.status, output=self.result.output)

    @property
    def has_new_status(self) -> bool:
        return self.result is not None and self.result.status is not self.stored.status

    def is_due(self, now: float) -> bool:
        if self.result is None or now < self.retry_at:
            return False
        return self.has_new_status or (self.result.output != self.stored.output and self.output_at <= now)

    def may_remove_service(self, now: float) -> bool:
        """Whether ``DeregisterCriticalServiceAfter`` may have passed. This runner must have seen the check fail."""
        after_s = self.stored.definition.deregister_critical_service_after_s
        if not (after_s and self.stored.service_id and self.stored.status is HealthStatus.CRITICAL) or now < self.no_removal_before:
            return False
        return self.counts.failures > 0 and (self.critical_since is None or self.critical_since + after_s <= now)


class ExternalState:
    """The checks of this runner, by ``check_key`` (node name and check ID). At most ``max_checks`` of them have a *slot* and are run. If
    only the output of a check changes, the write is delayed by ``update_interval_s``."""

    def __init__(self, update_interval_s: float, output_max_size: int, *, max_checks: int = MAX_CHECKS) -> None:
        self.checks: dict[str, TrackedCheck] = {}
        self.left_out: dict[str, None] = {}
        """The checks beyond the limit, in the order in which they get a free slot."""
        self.overwritten: set[str] = set()
        """The checks whose status another writer has changed. The caller takes them out, and runs them early."""
        self.discard_output = False
        self._update_interval_s = update_interval_s
        self._output_max_size = min(output_max_size, MAX_OUTPUT_BYTES)
        self._max_checks = max_checks
        self._running: set[str] = set()
        self._keys_by_node: dict[str, list[str]] = {}

    def set_node(self, node: str, checks: Iterable[Check], now: float) -> list[tuple[str, Check | None]]:
        """Replaces the checks of a node. Returns the checks to stop (None) and to start, in order."""
        found = {check_key(node, check.check_id): check for check in checks if needs_runner(check.definition)}
        runs: list[tuple[str, Check | None]] = []
        for key in self._keys_by_node.pop(node, ()):
            old, new = self.checks[key].stored, found.get(key)
            if new is None or (new.create_index, new.service_id, new.definition) != (old.create_index, old.service_id, old.definition):
                del self.checks[key]
                self.left_out.pop(key, None)
                self._running.discard(key)
                runs.append((key, None))
        if found:
            self._keys_by_node[node] = list(found)
        for key, check in found.items():
            if key in self.checks:
                self._detect_other_writer(key, check, now)
                _update(self.checks[key], check)
            else:
                self.checks[key] = TrackedCheck(check, CheckState(check, check))
            if reason := refusal_of(check.definition):
                self.refuse(key, reason, now)
            elif key not in self._running:
                self.left_out[key] = None
        runs += self._fill_slots()
        for key in found.keys() & self.left_out.keys():
            # The restart of one runner can overfill another. That must not take healthy instances out of DNS.
            status = HealthStatus.CRITICAL if found[key].status is HealthStatus.CRITICAL else HealthStatus.WARNING
            self.refuse(key, f"its runner already has {self._max_checks:,} checks", now, status)
        return runs

    def record_result(self, key: str, status: HealthStatus, output: str, now: float) -> None:
        """Records the result of a run. The status changes when a threshold is reached."""
        tracked = self.checks[key]
        tracked.is_refused = False
        tracked.counts, new_status = after_run(replace(tracked.counts, check=tracked.wanted), status)
        if new_status is not None:
            limit = min(tracked.stored.definition.output_max_size or self._output_max_size, self._output_max_size)
            truncated = "" if self.discard_output else output.encode(errors="replace")[:limit].decode(errors="ignore")
            self._set_result(tracked, Result(new_status, truncated), now)

    def refuse(self, key: str, reason: str, now: float, status: HealthStatus = HealthStatus.CRITICAL) -> None:
        """Records that a check was not run; its output says why. This does not count as a failure, so it removes no service."""
        tracked = self.checks[key]
        tracked.is_refused = True
        tracked.counts = CheckState(tracked.stored, tracked.stored)
        self._set_result(tracked, Result(status, f"{NOT_RUN}{reason}"), now)

    def due(self, now: float) -> list[TrackedCheck]:
        """Returns the checks to write, those with a new status first."""
        return sorted((each for each in self.checks.values() if each.is_due(now)), key=lambda each: not each.has_new_status)

    def _detect_other_writer(self, key: str, check: Check, now: float) -> None:
        """Requests an early run if another writer has changed the check's status.

        A new registration always causes one. Another runner's result causes at most one in each interval, because two runners may disagree.
        """
        tracked = self.checks[key]
        if check.status is tracked.stored.status:
            return
        is_own = check.status is tracked.sent_status
        tracked.sent_status = None
        if is_own:
            return
        # A check without an output has just been registered.
        if not (check.output or self.discard_output):
            self.overwritten.add(key)
        elif now - tracked.disputed_at >= _interval_s(check):
            tracked.disputed_at = now
            self.overwritten.add(key)

    def _set_result(self, tracked: TrackedCheck, result: Result, now: float) -> None:
        # The output is written immediately if it is the first, or if the check has changed between being run and not being run.
        is_urgent = tracked.is_first or tracked.is_refused != tracked.stored.output.startswith(NOT_RUN)
        tracked.result, tracked.is_first = result, False
        if tracked.wanted == tracked.stored:
            tracked.output_at, tracked.write_error = math.inf, ""
        else:
            tracked.output_at = min(tracked.output_at, now if is_urgent else now + self._update_interval_s)

    def _fill_slots(self) -> list[tuple[str, Check | None]]:
        runs: list[tuple[str, Check | None]] = []
        while self.left_out and len(self._running) < self._max_checks:
            key = next(iter(self.left_out))
            del self.left_out[key]
            self._running.add(key)
            check = self.checks[key].stored
            self.checks[key] = TrackedCheck(check, CheckState(check, check))
            definition = replace(check.definition, interval_s=_interval_s(check))
            # The type is a label of a metric, and a registration may have any text there.
            runs.append((key, replace(check, definition=definition, type=kinds_of(definition)[0].type)))
        return runs


def _interval_s(check: Check) -> float:
    return max(check.definition.interval_s or DEFAULT_INTERVAL_S, INTERVAL_MIN_S)


def _update(tracked: TrackedCheck, check: Check) -> None:
    if check == tracked.stored:
        return
    if not tracked.has_new_status and not tracked.is_writing:
        tracked.result = None  # it only confirmed the old record, and may be older than the new one
    tracked.stored, tracked.retry_at, tracked.critical_since = check, 0.0, None
