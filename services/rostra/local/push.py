"""Syncs this node's services and checks to the catalog: each change immediately, and everything at regular intervals.

``anti_entropy`` plans the commands (*steps*); this module sends them, and retries. It reads the node's entries from a *view*, this
process's continuously updated copy of them. A *key* names the node, one service or one check; it is *due* if it must be sent now. A *full
comparison* compares all local entries with the catalog's. ``reader.contact`` is the server's last heartbeat, which says whether a leader is
known. ``acting_for`` sets the ACL token of the calls in its block.
"""

import asyncio
import contextlib
import logging
import math
import random
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from functools import partial
from itertools import chain, islice
from typing import Final, NamedTuple

from prometheus_client import Counter, Gauge

from rostra.common.model.catalog import Deregistration, Node, Registration
from rostra.common.model.changes import CommandGroup
from rostra.common.model.consistency import Consistency
from rostra.common.model.lag import Lag
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.model.topics import NO_NAME, NODE_ENTRY_KEY, Topic, TopicKind
from rostra.common.rpc.caller import IS_SYNC, acting_for
from rostra.common.tracing.steps import STEP
from rostra.errors import BadRequest, Busy, Conflict, PermissionDenied, RostraError, Timeout, Unavailable
from rostra.local.anti_entropy import AntiEntropy, SyncStep
from rostra.local.core import LocalState
from rostra.local.credentials import CredentialRules, Credentials, OwnTokens
from rostra.local.node_refusal import NodeRefusal
from rostra.local.refusals import describe_refusal
from rostra.local.spellings import catalog_key
from rostra.local.sync_waiters import SyncWaiters
from rostra.local.tags.file import TagFile
from rostra.views.reader import Reader, Reading, Writer
from rostra.views.streams.activity import IS_BACKGROUND
from rostra.views.view import View

log = logging.getLogger("rostra.local")

FULL_SYNC_S: Final = 60.0
"""Consul's interval for up to 128 nodes. Each doubling of the number of nodes adds as much again."""
RETRY_S: Final = 15.0
"""Pause after a failure, once the shorter ``FIRST_RETRIES_S`` are used up."""
FIRST_RETRIES_S: Final = (0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0)
MIN_RETRY_PAUSE_S: Final = 1.0
"""For this long after a failure, changes cause no early retry: with a thousand checks, some change all the time."""
LEADER_POLL_INTERVAL_S: Final = 0.25
"""Interval at which the sync checks for a new leader after a failure."""
SYNC_WAIT_MAX_S: Final = 3.0
"""Longest time for which a caller waits until the catalog has its change. Agents respond within 7 s, and a client may give up earlier."""
WATCH_S: Final = 600.0
"""A watch of a view is restarted after this time."""
SPREAD_S: Final = 0.001
"""Seconds per node of the cluster over which all agents spread their comparisons after a restore or an outage: a thousand a second."""
MAX_COMMANDS_PER_WRITE: Final = 32
"""Maximum number of commands in one write. Applying them takes about half a millisecond of the event loop of every catalog."""

UNREACHABLE: Final = (Unavailable, Busy, Timeout)
"""Errors that do not depend on the content of the commands. Any other error may be caused by a single command of a group."""
PERMANENT_ERRORS: Final = (BadRequest, PermissionDenied)
"""Refusals that only an operator can resolve. The agent is ready in spite of them."""

_PUSHES = Counter("rostra_local_pushes_total", "Commands sent to the catalog", ["outcome"])
_REFUSED = Gauge("rostra_local_refused_entries", "Entries of this node that the catalog refuses, for example because of their token")


class _NodeRefused(Exception):
    """The catalog reserves the name or the ID of this node for another machine, so no other command must follow."""

    def __init__(self, conflict: Conflict) -> None:
        self.conflict = conflict


class _NodeOwner(NamedTuple):
    """The machine that owns a node's entry in the catalog, and the log index at which the entry was created."""

    name: str
    id: str
    address: str
    create_index: int


class Push:
    """Syncs ``state`` to the catalog. ``synced`` is True after the first complete sync; entries that the catalog refuses do not count.
    ``population`` returns the number of agents, or 0 if it is unknown. ``has_left`` returns whether the node has started to leave.
    ``before_sync`` is awaited once, before the first sync, and ``before_repair`` whenever a full comparison finds differences."""

    def __init__(
        self,
        state: LocalState,
        reader: Reader,
        writer: Writer,
        rng: random.Random,
        tokens: OwnTokens | None = None,
        *,
        check_update_interval_s: float,
        population: Callable[[], int] = lambda: 0,
        tag_file: TagFile | None = None,
        before_sync: Callable[[], Awaitable[None]] | None = None,
        before_repair: Callable[[], Awaitable[None]] | None = None,
        has_left: Callable[[], bool] = lambda: False,
    ) -> None:
        self.synced = False
        self._state = state
        self._anti_entropy = AntiEntropy(state, tokens, check_update_interval_s=check_update_interval_s)
        _REFUSED.set_function(lambda: self._anti_entropy.refused_entries)
        self._credentials = CredentialRules(tokens)
        self._waiters = SyncWaiters()
        """The callers of ``wait_until_synced``, with the keys that they wait for."""
        self._tag_file = tag_file or TagFile(None)
        self._reader = reader
        self._writer = writer
        self._rng = rng
        self._has_work = asyncio.Event()
        self._failures = 0
        self._compare_at = 0.0
        """When the next full comparison is due; 0 means immediately."""
        self._population = population
        self._before_sync = before_sync
        self._before_repair = before_repair
        self._has_left = has_left
        self._last_response_at = -math.inf
        self._is_catalog_silent = False
        """Whether a caller's wait has timed out without any response from the catalog."""
        self._is_catalog_unreadable = False
        """Whether the agent's token may not read this node's entries."""
        self._has_new_history = False
        """Whether the servers' log was replaced, by a rollback or a rebuild, since the last full comparison."""
        self._pushed: set[str] = set()
        """The IDs of the services that were sent before the first complete sync."""
        self._refusal = NodeRefusal(population)
        """Tracks whether the catalog refuses the whole node, because another machine has its name or ID."""
        self._owner: _NodeOwner | None = None
        """The owner of this node's entry at the last comparison; None if there was no entry."""
        self._owner_changed = asyncio.Event()
        self._last_error = (-math.inf, "")
        """The time and the text of the last failure of a write or a comparison."""

    def load(self) -> None:
        """Reads which service tags the previous run sent to the catalog. Call it once, when ``state`` has the registrations of that run."""
        self._anti_entropy.tags.restore(self._tag_file.load())
        self._store_tags()

    def _store_tags(self) -> None:
        if (deliveries := self._anti_entropy.tags.take_changed()) is not None:
            self._tag_file.save(deliveries)

    def queue(self, keys: Collection[str]) -> None:
        """Queues the changed ``keys`` for the catalog."""
        deadline = self._anti_entropy.deadline
        self._anti_entropy.on_local_change(keys, asyncio.get_running_loop().time())
        self._store_tags()
        if self._wake_synced(keys) or deadline != self._anti_entropy.deadline:
            self._has_work.set()

    def resend(self, key: str) -> None:
        """Queues an entry that another writer has changed. It has no effect while the entry is due, in flight or refused."""
        self._anti_entropy.verify(key, None, asyncio.get_running_loop().time())
        if self._anti_entropy.due_among((key,)):
            self._has_work.set()

    @property
    def refused_entries(self) -> int:
        return self._anti_entropy.refused_entries

    @property
    def is_refused(self) -> bool:
        """Whether the catalog reserves the name or the ID of this node for another machine."""
        return self._refusal.is_refused

    def refusals(self) -> list[RefusedEntry]:
        """Returns the registrations that the catalog refuses."""
        if self._refusal.is_refused:
            return [RefusedEntry(reason="another machine is using this node's name or ID", advice="Run rostra status for details.")]
        return list(self._anti_entropy.refusals())

    def lag(self) -> Lag | None:
        """Returns since when the oldest change has waited for the catalog, for whatever reason, or None if none waits."""
        waiting = self._anti_entropy.unsynced_since
        if not waiting:
            return None
        since, (failed_at, error) = next(iter(waiting.values())), self._last_error
        return Lag(since, f"Pending entries: {len(waiting):,}." + (f" Last error: {error}." if failed_at >= since else ""))

    def has_unsent_failure(self) -> bool:
        """Whether a failed check or a deregistration waits for the catalog, so that a dead instance may still be in DNS."""
        return not self._refusal.is_refused and self._anti_entropy.has_unsent_failure()

    def permissions_changed(self) -> None:
        """Sends all refused entries again, because another token, or other permissions, may permit them."""
        self._anti_entropy.permissions_changed(asyncio.get_running_loop().time())
        if self._is_catalog_unreadable:
            self._compare_at = 0.0
        self._has_work.set()

    async def wait_until_synced(self, keys: Collection[str], *, verifies: bool = False) -> None:
        """Waits until the catalog and this process's views have the current state of ``keys``, or the catalog has refused them, but at most
        ``SYNC_WAIT_MAX_S``.

        If the catalog did not respond at all in that time, later calls return immediately until a leader is known again. With ``verifies``,
        it also restores the entries that another client has changed or removed.
        """
        if self._awaits_removal() or self._refusal.is_refused or (self._is_catalog_silent and not self._reader.contact.known_leader):
            return
        loop = asyncio.get_running_loop()
        started = loop.time()
        if verifies and (assumed := self._anti_entropy.assumed_in_sync(keys)):
            await self._verify(assumed)
            keys = assumed.union(keys)
        pending = self._anti_entropy.due_among(keys)
        if pending and not await self._waiters.wait(pending, started + SYNC_WAIT_MAX_S - loop.time()):
            self._is_catalog_silent = self._last_response_at < started

    async def _verify(self, keys: Collection[str]) -> None:
        """Queues those of ``keys`` that a fresh read shows as changed or removed. Without a leader, a full comparison follows later."""
        if not self._reader.contact.known_leader:
            self.compare_soon()
            return
        try:
            async with asyncio.timeout(SYNC_WAIT_MAX_S):
                view = await self._read_node()
        except PermissionDenied:
            return
        except RostraError, TimeoutError:
            self.compare_soon()
            return
        for key in keys:
            entry = view.get(key)
            if entry is not None or not view.hides:  # an entry that the token may not read can still exist
                self._anti_entropy.verify(key, None if entry is None else entry.value, asyncio.get_running_loop().time())
        if self._anti_entropy.has_due:
            self._has_work.set()

    async def _read_node(self) -> View:
        topic = Topic(TopicKind.NODE, self._state.node.name)
        with acting_for(self._credentials.for_node().secrets[0]):
            return (await self._reader.read((topic,), Consistency.DEFAULT)).views[0]

    def _wake_synced(self, keys: Collection[str]) -> bool:
        """Wakes the callers whose keys are in sync. Returns whether any of ``keys`` must still be sent."""
        pending = self._anti_entropy.due_among(keys)
        self._waiters.mark_synced(key for key in map(catalog_key, keys) if key not in pending)
        return bool(pending)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        IS_BACKGROUND.set(True)
        IS_SYNC.set(True)
        if self._before_sync is not None:
            await self._before_sync()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._sync_loop(), name="local: anti-entropy")
            group.create_task(self._watch_node(), name="local: node")
            group.create_task(self._watch_history(), name="local: history")

    async def _watch_history(self) -> None:
        """Schedules a full comparison when the views switch to another log. A view's ``history`` is the name of the log that it comes from.
        The log may have been rolled back, and may lack entries of this node.

        It detects this by watching a nonexistent node, because every token may do that, and the result never changes otherwise.
        """
        seen, nonexistent = "", Topic(TopicKind.NODE, NO_NAME)
        while True:
            try:
                with acting_for(""):
                    reading = await self._reader.wait(
                        (nonexistent,), Consistency.STALE, partial(_has_other_history, seen), timeout_s=WATCH_S
                    )
            except RostraError:
                await asyncio.sleep(MIN_RETRY_PAUSE_S)
                continue
            if seen not in ("", reading.views[0].history):
                self._has_new_history = True
                self.compare_soon()
            seen = reading.views[0].history

    def compare_soon(self) -> None:
        """Schedules a full comparison. A random delay spreads the comparisons of all nodes."""
        delay_s = self._population() * SPREAD_S * self._rng.random()
        self._compare_at = min(self._compare_at, asyncio.get_running_loop().time() + delay_s)
        self._has_work.set()

    async def _watch_node(self) -> None:
        """Schedules a full comparison when the catalog's entries of this node may be wrong.

        That is so when the node's view was reloaded, because a backup was restored or the view comes from another server. It is also so
        when the node's entry has passed to another machine or back, or was recreated.
        """
        topic = Topic(TopicKind.NODE, self._state.node.name)
        seen: tuple[int, _NodeOwner] | None = None
        while True:
            try:
                with acting_for(self._credentials.for_node().secrets[0]):
                    reading = await self._reader.wait(
                        (topic,), Consistency.STALE, partial(_has_other_snapshot_or_owner, seen), timeout_s=WATCH_S
                    )
            except RostraError:
                await asyncio.sleep(RETRY_S)
                continue
            before, seen = seen, _snapshot_and_owner(reading)
            if seen == before:
                continue
            if seen is None:
                self._compare_at = 0.0  # before the next write, which would bring a service back without the node's checks
                continue
            loads, owner = seen
            if self._owner is None and not self._refusal.is_refused and owner.id == self._state.node.id:
                self._owner = owner  # the first registration
            if owner != self._owner:
                self._owner_changed.set()
                self.compare_soon()
                # limits the rate, in case two machines take the entry from each other
                await asyncio.sleep(MIN_RETRY_PAUSE_S)
            elif before is not None and loads != before[0]:
                self.compare_soon()

    def _awaits_removal(self) -> bool:
        """Whether the node is leaving and waits for the leader to remove it. Nothing may be sent then, because any registration would add
        the node again. False on the leader, which does not remove its own node."""
        return self._has_left() and self._reader.contact.leader != self._state.node.name

    async def _sync_loop(self) -> None:
        loop = asyncio.get_running_loop()
        while not self._awaits_removal():
            self._has_work.clear()
            try:
                compares = self._compare_at <= loop.time()
                if compares:
                    await self._compare(loop)
                refusals = await self._push_all(loop)
            except _NodeRefused as refused:
                await self._wait_for_node(refused.conflict, loop)
                continue
            except RostraError as error:
                self._failures += 1
                self._last_error = loop.time(), str(error)
                self._compare_at = 0.0
                may_be_transient = isinstance(error, Unavailable) and self._failures <= len(FIRST_RETRIES_S)
                log.log(logging.DEBUG if may_be_transient else logging.WARNING, "failed to sync with the catalog", extra={"reason": error})
                await self._pause(loop, self._retry_s())
                continue
            self._refusal.clear()
            if all(isinstance(refusal, PERMANENT_ERRORS) for refusal in refusals):
                self._log_built_in_services()
                self.synced = True
            if compares:
                self._failures = 0
            if self._anti_entropy.has_due:  # a refusal, or its end, has made other keys due
                continue
            try:
                async with asyncio.timeout_at(min(self._compare_at, self._anti_entropy.deadline or math.inf)):
                    await self._has_work.wait()
            except TimeoutError:
                continue
        self._waiters.mark_synced(self._waiters.keys())

    async def _wait_for_node(self, conflict: Conflict, loop: asyncio.AbstractEventLoop) -> None:
        """Pauses all writes, until the next try or until the entry changes. Then everything is compared, and sent immediately."""
        pause_s = self._refusal.record(conflict, loop.time())
        # a lasting conflict must not keep the agent from being ready: only an operator can resolve it
        self.synced |= self._refusal.is_trouble
        self._waiters.mark_synced(self._waiters.keys())
        self._compare_at = 0.0
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(pause_s * self._rng.uniform(1.0, 1.5)):
                await self._owner_changed.wait()

    def _retry_s(self) -> float:
        return (FIRST_RETRIES_S[self._failures - 1] if self._failures <= len(FIRST_RETRIES_S) else RETRY_S) * self._rng.uniform(1.0, 1.5)

    async def _pause(self, loop: asyncio.AbstractEventLoop, pause_s: float) -> None:
        """Waits after a failure. Returns early if something changes or if there is a leader again."""
        started, had_leader = loop.time(), True
        end, earliest_retry = started + pause_s, started + MIN_RETRY_PAUSE_S
        while (now := loop.time()) < end and not (self._has_work.is_set() and now >= earliest_retry):
            has_leader = self._reader.contact.known_leader
            if has_leader and not had_leader:
                await asyncio.sleep(self._population() * SPREAD_S * self._rng.random())
                return
            had_leader = has_leader
            await asyncio.sleep(min(LEADER_POLL_INTERVAL_S, end - now))

    async def _compare(self, loop: asyncio.AbstractEventLoop) -> None:
        self._owner_changed.clear()
        try:
            node = await self._read_node()
        except PermissionDenied as error:
            self._continue_without_reading(error, loop)
            return
        self._is_catalog_unreadable = self._has_new_history = False
        self._owner = _node_owner(node)
        self._anti_entropy.compare(node.values(), loop.time(), hides=node.hides)
        self._store_tags()
        self._wake_synced(self._waiters.keys())
        self._compare_at = loop.time() + full_sync_interval_s(self._population()) * self._rng.uniform(1.0, 1.5)
        if self._before_repair is not None and self._anti_entropy.due(loop.time()):
            # the differences may come from a machine that has replaced this one, and must then not be overwritten
            await self._before_repair()

    def _continue_without_reading(self, refusal: PermissionDenied, loop: asyncio.AbstractEventLoop) -> None:
        """Continues without permission to read this node's entries in the catalog. Everything is sent once, and again if the log is
        replaced; otherwise only changes are sent."""
        if not self._is_catalog_unreadable:
            log.warning("the agent's token cannot read this node's catalog entries", extra={"reason": refusal})
        if self._has_new_history or not (self._is_catalog_unreadable or self.synced):
            self._anti_entropy.compare((), loop.time(), is_unreadable=True)
        self._is_catalog_unreadable, self._has_new_history = True, False
        self._compare_at = loop.time() + RETRY_S * self._rng.uniform(1.0, 1.5)

    async def _push_all(self, loop: asyncio.AbstractEventLoop) -> list[RostraError]:
        """Sends all keys that are due; in each write, keys with a waiting caller come first. Returns the errors of refused commands, which
        do not delay the others. Raises if the catalog cannot be reached."""
        due = deque(self._anti_entropy.due(loop.time()))
        refusals: list[RostraError] = []
        if due and due[0] == NODE_ENTRY_KEY:  # on its own, first: any other command would register the node again
            refusals += await self._push_some(list(self._anti_entropy.steps([due.popleft()])), loop)
        while due and not self._awaits_removal():
            steps = self._anti_entropy.steps(chain(self._waiters.keys(), _drain(due)))
            refusals += await self._push_some(list(islice(steps, MAX_COMMANDS_PER_WRITE)), loop)
        return refusals

    async def _push_some(self, steps: Sequence[SyncStep], loop: asyncio.AbstractEventLoop) -> list[RostraError]:
        """Sends ``steps``. Returns the errors of refused commands. If no catalog can be reached, all outcomes are unknown."""
        try:
            if len(steps) == 1:  # nearly always, and it needs no task
                return await self._push_group(steps, loop)
            return await self._push_in_order(steps, loop)
        except BaseException:
            for step in steps:
                self._anti_entropy.failed(step, loop.time())
            raise

    async def _push_in_order(self, steps: Sequence[SyncStep], loop: asyncio.AbstractEventLoop) -> list[RostraError]:
        """Sends each step after those that it must follow. If one of these is refused, the step is planned again."""
        refusals = []
        while ready := [step for step in steps if self._anti_entropy.is_ready(step)]:
            steps = [step for step in steps if not self._anti_entropy.is_ready(step)]
            refusals += await self._push_by_token(ready, loop)
        for step in steps:
            self._anti_entropy.release(step, loop.time())
            self._wake_synced(step.expected)
        return refusals

    async def _push_by_token(self, steps: Sequence[SyncStep], loop: asyncio.AbstractEventLoop) -> list[RostraError]:
        """Sends one write for each token, so that a backlog costs the cluster no more than a few registrations. The writes go at the same
        time, because every service may have its own token."""
        groups: dict[str, list[SyncStep]] = {}
        for step in steps:
            if not step.is_alone:
                groups.setdefault(step.credentials.secrets[0], []).append(step)
        outcomes = await asyncio.gather(*(self._push_group(group, loop) for group in groups.values()), return_exceptions=True)
        refusals = []
        for outcome in outcomes:
            if isinstance(outcome, BaseException):
                raise outcome
            refusals += outcome
        for step in steps:
            if step.is_alone:
                refusals += await self._push_group([step], loop)
        return refusals

    async def _push_group(self, steps: Sequence[SyncStep], loop: asyncio.AbstractEventLoop) -> list[RostraError]:
        """Sends ``steps`` as one write. If it is refused, sends each step on its own."""
        if len(steps) == 1:
            refusal = await self._push_one(steps[0], loop)
            return [refusal] if refusal is not None else []
        if await self._write(steps, steps[0].credentials.secrets[0]) is None:
            return []
        log.debug("batch of commands refused, sending them individually", extra={"commands": len(steps)})
        return [refusal for step in steps if (refusal := await self._push_one(step, loop)) is not None]

    async def _push_one(self, step: SyncStep, loop: asyncio.AbstractEventLoop) -> RostraError | None:
        """Sends one step, with one token after the other while they are refused. Returns the first refusal if the last token is refused
        too."""
        refusals: list[RostraError] = []
        credentials: Credentials | None = step.credentials
        while credentials is not None:
            refusal = await self._write([step], credentials.secrets[0])
            if refusal is None:
                if refusals:
                    log.info("the agent's token was used for %s", step.action, extra={"reason": refusals[0]})
                return None
            refusals.append(refusal)
            credentials = credentials.after(refusal)
        first, *others = map(str, refusals)
        is_new = self._anti_entropy.refused(step, loop.time(), self._rng.uniform(1.0, 1.5), first)
        reason = f"{first}; with the agent's tokens: {'; '.join(others)}" if others else first
        about, entry = {"reason": reason}, next(iter(step.expected.values()))
        if entry is not None and (advice := describe_refusal(self._state, entry, first).advice):
            about["advice"] = advice
        log.log(logging.WARNING if is_new else logging.DEBUG, "the catalog refuses %s", step.action, extra=about)
        if isinstance(refusals[0], PERMANENT_ERRORS):
            await self._remove_falsely_healthy(step, loop, is_new=is_new)
        self._wake_synced(step.expected)
        return refusals[0]

    async def _remove_falsely_healthy(self, refused: SyncStep, loop: asyncio.AbstractEventLoop, *, is_new: bool) -> None:
        """Removes the instances that would stay healthy in the catalog because of a refusal."""
        for removal in self._anti_entropy.removals_after_refusal(refused):
            assert isinstance(removal.command, Deregistration)
            about = {"service": removal.command.service_id, "refused": refused.action}
            if not await self._push_some([removal], loop):
                advice = "Register the service again with a token that has write permission on it."
                log.warning("instance deregistered because the catalog refused its failing status", extra={**about, "advice": advice})
            elif is_new:
                advice = "Give the agent a token with node:write on its node."
                log.error("a failed instance may still be in DNS: no token may remove it", extra={**about, "advice": advice})

    async def _write(self, steps: Sequence[SyncStep], token: str) -> RostraError | None:
        """Sends ``steps`` as one atomic write. Returns the error if the catalog refused it, unless it refused the node itself."""
        loop = asyncio.get_running_loop()
        commands = [step.command for step in steps]
        STEP.set(self._waiters.step_of(catalog_key(key) for step in steps for key in step.expected))
        try:
            with acting_for(token):
                index = await self._writer.write(commands[0] if len(commands) == 1 else CommandGroup(tuple(commands)))
        except RostraError as error:
            _PUSHES.labels("failed").inc(len(steps))
            self._last_error = loop.time(), str(error)
            if isinstance(error, UNREACHABLE):
                raise
            self._last_response_at = loop.time()
            if isinstance(error, Conflict):
                raise _NodeRefused(error) from None
            return error
        self._last_response_at = loop.time()
        _PUSHES.labels("done").inc(len(steps))
        for step in steps:
            self._anti_entropy.done(step, loop.time(), index)
            self._wake_synced(step.expected)
            if not self.synced and isinstance(step.command, Registration) and step.command.service is not None:
                self._pushed.add(step.command.service.id)
            log.info("synced %s", step.action)
        self._store_tags()
        return None

    def _log_built_in_services(self) -> None:
        """Logs the built-in services as synced, once. The leader often registers them before this node does."""
        if not self.synced:
            for service_id in self._state.own_services().keys() - self._pushed:
                if self._anti_entropy.has_service(service_id):
                    log.info("synced service '%s'", service_id)


def _drain(keys: deque[str]) -> Iterator[str]:
    """Yields the keys, and removes each only when the next is requested, because a write may be full before the last step of a key."""
    while keys:
        yield keys[0]
        keys.popleft()


def _has_other_history(seen: str, reading: Reading) -> bool:
    return reading.views[0].history != seen


def _has_other_snapshot_or_owner(seen: tuple[int, _NodeOwner] | None, reading: Reading) -> bool:
    return _snapshot_and_owner(reading) != seen


def _snapshot_and_owner(reading: Reading) -> tuple[int, _NodeOwner] | None:
    """Returns the snapshot number of this node's view, which rises with each reload of the view, and the owner of its entry, or None if the
    catalog has no entry."""
    owner = _node_owner(reading.views[0])
    return None if owner is None else (reading.views[0].snapshot_number, owner)


def _node_owner(view: View) -> _NodeOwner | None:
    entry = view.get(NODE_ENTRY_KEY)
    node = None if entry is None else entry.value
    return _NodeOwner(node.name, node.id, node.address, node.create_index) if isinstance(node, Node) else None


def full_sync_interval_s(nodes: int) -> float:
    """One minute up to 128 nodes, one more for each doubling (https://developer.hashicorp.com/consul/docs/architecture/anti-entropy)."""
    return FULL_SYNC_S * (1 if nodes <= 128 else math.ceil(math.log2(nodes / 128)) + 1)
