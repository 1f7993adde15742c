"""Runs the checks, each in a task of its own, so that a slow or hanging check delays no other. An *alias* is a check that mirrors the
health of another service or node, its *target*. A target on another node is watched in the catalog."""

import asyncio
import logging
import random
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace
from prometheus_client import Counter, Gauge

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.rpc.caller import acting_for
from rostra.errors import PermissionDenied, RostraError
from rostra.local.checks import kinds
from rostra.local.checks.alias import remote_alias_outcome
from rostra.local.checks.dialing import Dialer, NotPermitted
from rostra.local.checks.http import HttpCheck
from rostra.local.checks.outcome import Outcome, Runner, critical
from rostra.local.schedule import Schedule
from rostra.views.reader import Reader, Reading
from rostra.views.streams.activity import IS_BACKGROUND

log = logging.getLogger("rostra.local")

WATCH_S: Final = 600.0
"""The target of an alias is read again after this time, even if no change was seen."""
RETRY_S: Final = 1.0

_RUNS = Counter("rostra_local_check_runs_total", "Completed check runs", ["type", "status"])
_RUNNING = Gauge("rostra_local_checks_running", "Checks that are running now")

type ResultCallback = Callable[[str, Outcome], None]


class _ActiveCheck(Struct):
    """A check that is run on schedule, or an alias of another node (``runner`` is None)."""

    definition: CheckDefinition
    type: str
    runner: Runner | None
    task: asyncio.Task[None] | None = None
    token: str = ""
    """The secret with which an alias reads its target."""
    reported: HealthStatus | None = None
    """The status that an alias has reported, while it waits for a change of its target."""


class CheckRuns:
    """Runs a set of checks. Calls ``on_result`` with the result of each run, and ``on_alias_result`` with each result of an alias check.
    Drops the result of a check that was removed or changed during the run."""

    def __init__(
        self,
        node: str,
        reader: Reader,
        rng: random.Random,
        *,
        on_result: ResultCallback,
        on_alias_result: ResultCallback,
        token_of: Callable[[str], str] = lambda check_id: "",
        on_refused: Callable[[str, str], None] = lambda check_id, reason: None,
        dialer: Dialer | None = None,
        schedule: Schedule | None = None,
    ) -> None:
        """``token_of`` returns the secret of the token with which the target of an alias is read. ``on_refused`` is called instead of
        ``on_result`` if the ``dialer`` does not permit an address."""
        self._node = node
        self._token_of = token_of
        self._reader = reader
        self._on_result = on_result
        self._on_alias_result = on_alias_result
        self._on_refused = on_refused
        self._schedule = schedule or Schedule(rng)
        self._dialer = dialer or Dialer()
        self._checks: dict[str, _ActiveCheck] = {}
        self._group: asyncio.TaskGroup | None = None
        self._changed = asyncio.Event()

    @property
    def running(self) -> int:
        """Number of checks that are running now."""
        return sum(1 for each in self._checks.values() if each.task is not None)

    def update(
        self, check_id: str, check: Check | None, output_max_size: int, *, is_from_source: bool = False, is_for_other_host: bool = False
    ) -> None:
        """Starts, replaces or (``check`` is None) stops a check. If its definition is unchanged, a current run continues.
        ``is_from_source`` means that a source such as Docker defines the check; an HTTP check then follows redirects to the same origin.
        With ``is_for_other_host``, loopback addresses are refused, because the check's author means those of another host."""
        entry = self._checks.get(check_id)
        if entry is not None:
            # An alias that was removed and added in one step has lost its status. That then differs from ``reported``, and the alias is
            # restarted.
            if check is not None and check.definition == entry.definition and entry.reported in (None, check.status):
                self.refresh_alias_tokens((check_id,))
                return
            del self._checks[check_id]
            self._schedule.remove(check_id)
            if entry.task is not None:
                entry.task.cancel()
        if check is None:
            return
        runner: Runner | None
        if is_from_source and check.definition.http:
            runner = HttpCheck(check.definition, self._dialer, output_max_size, follows_same_origin=True)
        else:
            dialer = replace(self._dialer, is_for_other_host=True) if is_for_other_host else self._dialer
            runner = kinds.runner_for(check.definition, dialer, output_max_size)
        active = _ActiveCheck(check.definition, check.type, runner)
        if runner is not None:
            self._checks[check_id] = active
            self._schedule.add(check_id, check.definition.interval_s, asyncio.get_running_loop().time())
            self._changed.set()
        elif check.definition.alias_node and check.definition.alias_node.lower() != self._node.lower():
            self._checks[check_id] = active
            if self._group is not None:
                self._start_watch(check_id, active)

    def refresh_alias_tokens(self, check_ids: Iterable[str]) -> None:
        """Restarts those of the checks that are aliases of other nodes, and whose token has changed."""
        for check_id in check_ids:
            entry = self._checks.get(check_id)
            if entry is None or entry.runner is not None or entry.task is None or self._group is None:
                continue
            if entry.token != self._token_of(check_id):
                entry.task.cancel()
                self._start_watch(check_id, entry)

    def wake(self) -> None:
        """Reads the schedule again, after the caller has changed it."""
        self._changed.set()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.TaskGroup() as self._group:
                for check_id, entry in self._checks.items():
                    if entry.runner is None:
                        self._start_watch(check_id, entry)
                while True:
                    self._changed.clear()
                    for check_id in self._schedule.due(loop.time()):
                        entry = self._checks[check_id]
                        entry.task = self._group.create_task(self._run_one(check_id, entry), name=f"check: {check_id}")
                    deadline = self._schedule.deadline
                    try:
                        async with asyncio.timeout_at(deadline):
                            await self._changed.wait()
                    except TimeoutError:
                        continue
        finally:
            self._group = None

    async def _run_one(self, check_id: str, entry: _ActiveCheck) -> None:
        assert entry.runner is not None
        outcome: Outcome | str
        with _RUNNING.track_inprogress():
            try:
                outcome = await entry.runner.run()
            except NotPermitted as refusal:
                outcome = str(refusal)  # the error itself would form a cycle with this frame
            except Exception as error:  # a bug in one kind of check must not stop the agent
                log.exception("check failed to run", extra={"check": check_id})
                outcome = critical(f"{type(error).__name__}: {error}")
        if self._checks.get(check_id) is not entry:
            return
        entry.task = None
        self._schedule.on_run_finished(check_id, asyncio.get_running_loop().time())
        self._changed.set()
        if isinstance(outcome, str):
            self._on_refused(check_id, outcome)
            return
        _RUNS.labels(entry.type, outcome.status.value).inc()
        self._on_result(check_id, outcome)

    def _start_watch(self, check_id: str, entry: _ActiveCheck) -> None:
        assert self._group is not None
        entry.token = self._token_of(check_id)
        entry.task = self._group.create_task(self._watch(check_id, entry), name=f"alias: {check_id}")

    async def _watch(self, check_id: str, entry: _ActiveCheck) -> None:
        """Watches the target of an alias in the catalog. While the catalog is unavailable, the alias keeps its status: no response does not
        mean that the target failed. A denied permission makes it critical, because it would never learn of a failure."""
        IS_BACKGROUND.set(True)
        target = entry.definition
        topics = (Topic(TopicKind.NODE, target.alias_node),)
        while True:
            try:
                with acting_for(entry.token):
                    outcome = _outcome_of(target, await self._reader.read(topics, Consistency.STALE))
                    if self._checks.get(check_id) is entry:
                        entry.reported = outcome.status
                        self._on_alias_result(check_id, outcome)
                    await self._reader.wait(topics, Consistency.STALE, partial(_has_changed, target, outcome), timeout_s=WATCH_S)
            except PermissionDenied as error:
                entry.reported = None
                advice = "Register the check again with a token that may read it."
                self._on_alias_result(check_id, critical(f"Node {target.alias_node} could not be read: {error}. {advice}"))
                await asyncio.sleep(RETRY_S)
            except RostraError as error:
                log.debug("failed to watch the target of an alias check", extra={"check": check_id, "reason": error})
                await asyncio.sleep(RETRY_S)


def _outcome_of(target: CheckDefinition, reading: Reading) -> Outcome:
    return remote_alias_outcome(target.alias_node, target.alias_service, reading.views[0].values())


def _has_changed(target: CheckDefinition, last: Outcome, reading: Reading) -> bool:
    """Compares outcomes, because the index of the node stays the same if only the token's permissions change."""
    return _outcome_of(target, reading) != last
