"""Runs the local role on asyncio: applies registrations, check results and timers to this node's state, and passes the resulting changes to
the check runner and to the catalog sync (``Push``). A *key* names one service or check. A *source*, such as Docker, defines services
besides those of the files and the API. An *early run* is a run of a check before its regular time."""

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Set
from contextlib import suppress
from functools import partial
from typing import Final

from prometheus_client import Gauge

from rostra.common.agent_api.rules import is_script
from rostra.common.files.write_behind import WriteBehindQueue
from rostra.common.model.catalog import Check, HealthStatus, Node, Service
from rostra.common.model.lag import Lag
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.model.topics import NODE_ENTRY_KEY, SEPARATOR, node_check_key
from rostra.common.net.client_tls import OwnTls
from rostra.common.telemetry.dns_names import as_text, warn_about_dns_names
from rostra.errors import NotFound
from rostra.local.changes import Change, Changes
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.outcome import Outcome
from rostra.local.checks.stored_results import CONFIRM_S, StoredResults, is_old
from rostra.local.core import Definitions, LocalState
from rostra.local.credentials import CredentialRules, OwnTokens
from rostra.local.early_runs import EarlyRunSchedule
from rostra.local.push import Push
from rostra.local.records import Registered
from rostra.local.runs import CheckRuns
from rostra.local.storage import LocalStore
from rostra.local.tags.file import TagFile
from rostra.local.ttl_states import TtlStates
from rostra.views.reader import Reader, Writer

log = logging.getLogger("rostra.local")

REAP_S: Final = 30.0
"""Interval at which services are deregistered whose checks have been critical for too long, as in Consul."""

LOGGED_OUTPUT: Final = 200
"""Maximum number of characters of a check's output in the log, from its first line. The catalog has the whole output."""

_ENTRIES = Gauge("rostra_local_entries", "Services and checks of this node", ["kind"])


class LocalDriver:
    """Owns the state of this node's services and checks.

    ``tokens`` are the agent's own tokens, or None if access control is off. ``wall`` returns wall-clock time, which stored TTL states need,
    because it stays comparable after a restart. ``ttl_states`` stores the last heartbeat of each TTL check, ``results`` the statuses of the
    other checks, and ``tag_file`` the tags that were sent to the catalog; ``writes`` performs their disk writes in the background.
    ``population`` returns the number of agents, or 0 if it is unknown. ``before_sync`` is awaited before the first sync, and
    ``before_repair`` whenever a full comparison with the catalog finds differences.
    """

    def __init__(
        self,
        *,
        state: LocalState,
        store: LocalStore,
        ttl_states: TtlStates,
        reader: Reader,
        writer: Writer,
        rng: random.Random,
        check_update_interval_s: float,
        tokens: OwnTokens | None = None,
        wall: Callable[[], float] = time.time,
        tls_for_checks: OwnTls | None = None,
        population: Callable[[], int] = lambda: 0,
        tag_file: TagFile | None = None,
        results: StoredResults | None = None,
        writes: WriteBehindQueue | None = None,
        before_sync: Callable[[], Awaitable[None]] | None = None,
        before_repair: Callable[[], Awaitable[None]] | None = None,
        has_left: Callable[[], bool] = lambda: False,
    ) -> None:
        self.state = state
        self._ttl_states = ttl_states
        self._results = results or StoredResults(None)
        self._writes = writes or WriteBehindQueue()
        self._wall = wall
        self._changes = Changes(state, store, self._propagate_changes)
        self._push = Push(
            state,
            reader,
            writer,
            rng,
            tokens,
            check_update_interval_s=check_update_interval_s,
            population=population,
            before_sync=partial(self._prepare_sync, before_sync),
            before_repair=before_repair,
            tag_file=tag_file,
            has_left=has_left,
        )
        self._credentials = CredentialRules(tokens)
        self._schedule = EarlyRunSchedule(rng)
        self._runs = CheckRuns(
            state.node.name,
            reader,
            rng,
            on_result=self._on_check_result,
            on_alias_result=self._on_alias_result,
            token_of=self._token_of_check,
            dialer=Dialer(tls_for_checks),
            schedule=self._schedule,
        )
        self._unconfirmed: set[str] = set()
        """The checks that still have a stored status from before a long outage."""
        self._all_confirmed = asyncio.Event()
        self._deadline_changed = asyncio.Event()
        self._last_statuses: dict[str, HealthStatus] = {}
        self._warned_case_variants: set[str] = set()
        self._waiting: dict[str, set[asyncio.Future[None]]] = {}
        """The callers of ``service_changed``, by service ID."""

    @property
    def synced(self) -> bool:
        """Whether the first complete sync with the catalog has finished."""
        return self._push.synced

    @property
    def is_refused(self) -> bool:
        """Whether the catalog reserves the name or the ID of this node for another machine."""
        return self._push.is_refused

    @property
    def running_checks(self) -> int:
        return self._runs.running

    @property
    def refused_entries(self) -> int:
        """Number of entries of this node that the catalog lacks because it refuses them."""
        return self._push.refused_entries

    def refusals(self) -> list[RefusedEntry]:
        """Returns the registrations that the catalog refuses."""
        return self._push.refusals()

    def lag(self) -> Lag | None:
        """Returns since when the oldest change has waited for the catalog, or None if none waits."""
        return self._push.lag()

    def has_unsent_failure(self) -> bool:
        """Whether a failed check or a deregistration waits for the catalog, so that a dead instance may still be in DNS."""
        return self._push.has_unsent_failure()

    def load(self, definitions: Definitions, *, with_scripts: bool, is_moving: bool = False) -> None:
        """Loads the definitions of the files, and the stored registrations that no file defines. Stored script checks are left out unless
        ``with_scripts``. ``is_moving`` means that the node is being migrated from Consul. Raises ``RostraError``."""

        def restore(state: LocalState, stored: dict[str, Registered], now: float) -> None:
            # A check in a file may belong to a stored service, which must exist first.
            needed = {check.service_id for check in definitions.checks}
            services = [
                record.entry
                for record in stored.values()
                if isinstance(record.entry, Service) and (not record.is_inherited or record.entry.id in needed)
            ]
            state.restore([service for service in services if service.id in needed], (), now)
            state.define(definitions, now)
            defined = {service.id for service, _ in definitions.services}
            checks = [
                record.entry
                for record in stored.values()
                if isinstance(record.entry, Check) and not (record.is_inherited and record.entry.service_id in defined)
            ]
            for check in checks:
                if is_script(check) and not with_scripts:
                    log.warning("check not restored: scripts are disabled on this agent", extra={"check": check.check_id})
            wanted = [check for check in checks if with_scripts or not is_script(check)]
            tokens = {key: record.token for key, record in stored.items()}
            for error in state.restore(services, wanted, now, tokens):
                log.warning("failed to restore a registration", extra={"reason": error})
            heartbeats, results = self._ttl_states.load(self._wall()), self._results.load(self._wall())
            for check_id, status, output, left_s in (*heartbeats, *results):
                state.restore_status(check_id, status, output, left_s, now)
            for check_id, status, _, left_s in results:
                if status is not HealthStatus.CRITICAL and (own := state.check(check_id)) is not None and is_old(own, left_s):
                    self._unconfirmed.add(check_id)

        self._changes.open(restore)
        self._push.load()
        if is_moving:
            # Checks keep the catalog's status. Applications are paused, so an early run could fail and invalidate their sessions.
            self.state.await_results()
        else:
            self._run_unknown_checks_early()

    async def _prepare_sync(self, before_sync: Callable[[], Awaitable[None]] | None) -> None:
        """Gives the checks with an old stored status a moment to run. The first sync revives the node, and would return a dead instance to
        DNS with that status."""
        if self._unconfirmed:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._all_confirmed.wait(), CONFIRM_S)
        if before_sync is not None:
            await before_sync()

    async def change(self, make: Change, *subjects: str) -> None:
        """Changes registrations. When it returns, the change is durable and normally in the catalog: it waits for that for at most
        ``SYNC_WAIT_MAX_S`` (``Push.wait_until_synced``). If it raises another error than ``NotStored``, nothing has changed.

        ``subjects`` are the keys that the request is about. A repeated request changes nothing, but must fail until they are stored.
        """
        try:
            keys = await self._changes.apply(make)
        except NotFound:
            self._changes.require_stored(subjects)
            raise
        await self._push.wait_until_synced(keys, verifies=True)
        await self._writes.settle()
        self._changes.require_stored((*keys, *subjects))

    async def change_locally(self, make: Change) -> None:
        """Like ``change``, but does not wait for the catalog, and does not raise ``NotStored``."""
        await self._changes.apply(make)

    def mark_overdue(self, source: str) -> None:
        """Removes from the catalog the old services of a source, such as Docker, that has not listed its services in time. Their
        maintenance mode is kept for their return."""
        if self.state.mark_overdue(source):
            self._push.compare_soon()

    async def stop_awaiting(self, source: str) -> None:
        """Removes the services from before the start that the source has not listed again, here and in the catalog. Raises as
        ``change_locally`` does."""
        await self._changes.apply(lambda state, now: state.stop_awaiting(source))
        self._push.compare_soon()

    def update_node(self, node: Node) -> None:
        """Replaces the node's record, and sends it to the catalog. Its name and ID must stay the same."""
        self.state.node = node
        self._push.queue((NODE_ENTRY_KEY,))

    def resend_check(self, check_id: str) -> None:
        """Sends a check again that another writer has changed in the catalog."""
        self._push.resend(node_check_key(check_id))

    def permissions_changed(self) -> None:
        """Sends what the catalog has refused again. Call it when tokens or their permissions have changed."""
        self._push.permissions_changed()
        self._runs.refresh_alias_tokens(self.state.checks())

    async def service_changed(self, service_id: str) -> None:
        """Returns at the next change of the service: added, changed or removed."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        waiting = self._waiting.setdefault(service_id, set())
        waiting.add(future)
        try:
            await future
        finally:
            waiting.discard(future)
            if not waiting and self._waiting.get(service_id) is waiting:
                del self._waiting[service_id]

    async def update_ttl(self, check_id: str, status: HealthStatus, output: str, token: str = "") -> float:
        """Records a heartbeat. Returns the seconds until the next one is due. Waits for the catalog as ``change`` does. Raises
        ``NotFound``."""
        now = asyncio.get_running_loop().time()
        self.state.update_ttl(check_id, status, output, now, token)
        check, left_s = self.state.check(check_id), self.state.ttl_left(check_id, now)
        assert check is not None
        assert left_s is not None
        self._results.forget(check_id)  # a stored result remains if the check had another type before
        self._ttl_states.save(check_id, check.status, check.output, self._wall() + left_s)
        await self._push.wait_until_synced(self._propagate_changes())
        await self._writes.settle()
        return left_s

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._changes.run(), name="local: changes")
            group.create_task(self._runs.run(), name="local: checks")
            group.create_task(self._push.run(), name="local: push")
            group.create_task(self._expire_ttls(), name="local: TTLs")
            group.create_task(self._reap(), name="local: reaper")

    def close(self, *, has_left: bool = False) -> None:
        """Closes the files. Call it after ``run`` has returned, or if ``run`` was never called. Stores the statuses of the checks for
        the next start, unless the node ``has_left`` the cluster."""
        if has_left:
            self._results.clear()
        else:
            self._results.store(self.state.checks().values(), self._wall())
        self._changes.close()

    def _run_unknown_checks_early(self) -> None:
        """Requests an early run of each check that is critical only for lack of a result, as after a crash or a leave, or whose
        stored status is old."""
        now = asyncio.get_running_loop().time()
        for check_id, check in self.state.checks().items():
            if check_id in self._unconfirmed or (check.status is HealthStatus.CRITICAL and not check.output):
                self._schedule.request_early_run(check_id, now, is_urgent=False)

    def _token_of_check(self, check_id: str) -> str:
        check = self.state.check(check_id)
        own = self.state.token(check) if check is not None else ""
        return self._credentials.for_registration(own, is_defined=check is not None and self.state.is_defined(check)).secrets[0]

    def _on_check_result(self, check_id: str, outcome: Outcome) -> None:
        if outcome.status is HealthStatus.CRITICAL and self._schedule.ran_early(check_id) and check_id not in self._unconfirmed:
            return  # After a reboot, the application may still be starting. The failure must not count towards thresholds or removal.
        self._forget_stored_status(check_id)
        self.state.record_result(check_id, outcome.status, outcome.output, asyncio.get_running_loop().time())
        self._propagate_changes()

    def _on_alias_result(self, check_id: str, outcome: Outcome) -> None:
        self._forget_stored_status(check_id)
        self.state.set_alias_status(check_id, outcome.status, outcome.output, asyncio.get_running_loop().time())
        self._propagate_changes()

    def _forget_stored_status(self, check_id: str) -> None:
        if not self._results.has_observed(check_id):  # its first result: a stored heartbeat remains if it was a TTL check before
            self._ttl_states.forget(check_id)
        self._results.mark_observed(check_id)
        self._unconfirmed.discard(check_id)
        if not self._unconfirmed:
            self._all_confirmed.set()

    def _propagate_changes(self) -> Set[str]:
        """Passes all changes since the last call to the check runs, the push and the waiting callers. Returns their keys."""
        keys = self.state.take_changes()
        if not keys:
            return keys
        for key in keys:
            kind, _, name = key.partition(SEPARATOR)
            if kind == "check":
                check = self.state.check(name)
                self._log_status_change(name, check)
                output_max_size = self.state.output_max_size(check) if check is not None else 0
                self._runs.update(name, check, output_max_size, is_from_source=self.state.is_from_source(key))
                if check is None:
                    self._ttl_states.forget(name)
                    self._results.forget(name)
            if kind == "service":
                self._warn_of_hidden_service(name)
                self._runs.refresh_alias_tokens(check.check_id for check in self.state.checks_of(name))
                for future in self._waiting.pop(name, ()):
                    if not future.done():
                        future.set_result(None)
        self._push.queue(keys)
        self._deadline_changed.set()
        services, checks = self.state.count()
        _ENTRIES.labels("services").set(services)
        _ENTRIES.labels("checks").set(checks)
        return keys

    def _warn_of_hidden_service(self, service_id: str) -> None:
        """Warns once of a service that DNS cannot serve, or that the catalog hides because another ID differs only in case."""
        service = self.state.service(service_id)
        warn_about_dns_names(service)
        variants = self.state.case_variants(service_id) if service is not None else []
        if variants and service_id not in self._warned_case_variants:
            about = {"service": as_text(service_id), "other": as_text(variants[0])}
            log.warning("service IDs differ only in case: the catalog shows only the one registered last", extra=about)
        for each in (service_id, *variants):
            self._warned_case_variants.add(each) if variants else self._warned_case_variants.discard(each)

    def _log_status_change(self, check_id: str, check: Check | None) -> None:
        """Logs each change of a check's status, not each run."""
        before = self._last_statuses.pop(check_id, None)
        if check is None:
            return
        self._last_statuses[check_id] = check.status
        if before is None or before is check.status:
            return
        level = logging.INFO if check.status is HealthStatus.PASSING else logging.WARNING
        output = check.output.strip().partition("\n")[0][:LOGGED_OUTPUT]
        about = {"check": check_id, "service": check.service_id, "was": before.value, "output": output}
        log.log(level, "check is now %s", check.status.value, extra={key: value for key, value in about.items() if value})

    async def _expire_ttls(self) -> None:
        while True:
            self._deadline_changed.clear()
            try:
                async with asyncio.timeout_at(self.state.deadline):
                    await self._deadline_changed.wait()
            except TimeoutError:
                self.state.tick(asyncio.get_running_loop().time())
                self._propagate_changes()

    async def _reap(self) -> None:
        while True:
            await asyncio.sleep(REAP_S)
            for service_id in await self._changes.reap():
                log.info("deregistered a service that was critical for too long", extra={"service": service_id})
