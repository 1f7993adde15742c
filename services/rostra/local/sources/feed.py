"""Registers the services that a *source*, such as Docker or Kubernetes, discovers on this node.

A source always delivers the complete list of what exists now, and this module applies the differences. So no lost event can leave a stale
instance, and nothing needs to be stored. A source is *silent* while its engine or API does not respond. If that lasts too long, the source
is *overdue*, and its passing instances turn to warning. After the agent's start, a source is *awaited* until its first complete list is
applied; meanwhile, the stored state of its former services is kept.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace
from prometheus_client import Gauge

from rostra.common.model.catalog import Check, HealthStatus, Service
from rostra.common.model.topics import node_service_key
from rostra.common.telemetry import troubles
from rostra.errors import BadRequest, Conflict, RostraError
from rostra.local.core import Definitions, LocalState
from rostra.local.driver import LocalDriver
from rostra.local.records import EXTERNAL_SOURCE, STATED, Origin

log = logging.getLogger("rostra.local")

SILENCE_GRACE_S: Final = 60.0
"""For this long, the instances of a source that does not respond stay as they are: its containers can outlive a restart of an engine."""
RETRY_S: Final = 5.0
"""Interval of new tries while an ID is taken or the disk fails, and pause after a source has failed with an exception."""
BATCH_SIZE: Final = 16
"""Instances in one step of the event loop. A group is never divided."""
MAX_TEXT: Final = 200
"""Maximum length of a name or a reason in the log, an error or a status message."""

_GROUPS = Gauge("rostra_local_source_groups", "Containers or Services of a source: registered, or left_out", ["source", "state"])
_UP = Gauge("rostra_local_source_up", "Whether a service source is responding", ["source"])


class Group(Struct, frozen=True):
    """The instances of one container or Kubernetes Service: all are accepted, or none.

    ``name`` is shown to users, and is unique in the source: ``container web-1``. ``problem`` says why the source itself has left out some
    or all instances. ``is_unread`` means that the source could not determine the instances yet.
    """

    name: str
    services: Sequence[tuple[Service, Sequence[Check]]] = ()
    problem: str = ""
    is_unread: bool = False


def stated_check(check_id: str, name: str, status: HealthStatus, output: str) -> Check:
    """Returns a check whose status the source states; it is never run. It has this status until the source delivers another one."""
    return Check("", check_id, name, status=status, output=output, type=STATED)


class Receiver(Protocol):
    """The interface through which a source delivers its services. No method waits or raises."""

    def deliver(self, groups: Iterable[Group]) -> None:
        """Replaces all groups, and ends a silence. A group that is the same object as before costs almost nothing."""

    def fail(self, reason: str) -> None:
        """Starts or continues a silence, which lasts until the next ``deliver``. ``reason`` is a sentence that names the failed request."""

    def amend(self, groups: Iterable[Group]) -> None:
        """Replaces all groups by what the source has learned in a silence, which goes on. No effect before the first ``deliver``."""

    def resend(self, check_id: str) -> None:
        """Sends a delivered check to the catalog again, because another writer has changed it there."""


class Source(Protocol):
    @property
    def name(self) -> str:
        """The source's name. Every instance gets it as the metadata ``external-source``. After a start, it identifies the catalog entries
        that must stay until the source's first list."""

    @property
    def token(self) -> str:
        """The secret that registers the instances; empty: the token for services of configuration files."""

    async def run(self, receiver: Receiver) -> None:
        """Runs until it is cancelled."""


class Feed:
    """Runs one source. Create it before the driver loads the stored registrations."""

    def __init__(self, source: Source, driver: LocalDriver) -> None:
        self._source = source
        self._driver = driver
        self._wanted: dict[str, Group] | None = None
        """The source's last list, by name; None before the first."""
        self._applied: dict[str, Group] = {}
        """The last group of each name that was given to the state, whatever the result."""
        self._problems: dict[str, str] = {}
        self._blocked: set[str] = set()
        """Names of the groups with an ID that another entry already has."""
        self._silence_reason = ""
        """Why the source does not respond; empty while it does."""
        self._overdue_at = math.inf
        self._is_awaited = True
        self._has_work = asyncio.Event()
        driver.state.await_source(source.name)

    def deliver(self, groups: Iterable[Group]) -> None:
        if self._silence_reason:
            log.info("service source is responding again", extra={"source": self._source.name})
        self._wanted = {group.name: group for group in groups}
        self._silence_reason, self._overdue_at = "", math.inf
        self._has_work.set()

    def fail(self, reason: str) -> None:
        before, self._silence_reason = self._silence_reason, printable(reason) or "Reason unknown."
        if not before:
            log.warning("service source is not responding", extra={"source": self._source.name, "reason": self._silence_reason})
            self._overdue_at = min(self._overdue_at, asyncio.get_running_loop().time() + SILENCE_GRACE_S)
        if self._silence_reason != before:
            self._has_work.set()

    def amend(self, groups: Iterable[Group]) -> None:
        if self._wanted is not None:
            self._wanted = {group.name: group for group in groups}
            self._has_work.set()

    def resend(self, check_id: str) -> None:
        self._driver.resend_check(check_id)

    def files_changed(self) -> None:
        """Retries the groups that are not registered. Call it after a reload: a file may have taken an ID of a group, or given one up."""
        self._blocked |= {
            name for name, group in self._applied.items() if group.services and not self._driver.state.has_origin(self._origin(name))
        }
        self._has_work.set()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        loop = asyncio.get_running_loop()
        if self._wanted is None:
            self._overdue_at = loop.time() + SILENCE_GRACE_S
        async with asyncio.TaskGroup() as group:
            group.create_task(self._run_source(), name=f"source: {self._source.name}")
            while True:
                self._has_work.clear()
                is_overdue = self._overdue_at <= loop.time()
                is_done = await self._catch_up(is_overdue=is_overdue)
                self._report(is_overdue=is_overdue)
                deadline = min(math.inf if is_overdue else self._overdue_at, math.inf if is_done else loop.time() + RETRY_S)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(deadline if deadline < math.inf else None):
                        await self._has_work.wait()

    async def _run_source(self) -> None:
        while True:
            try:
                await self._source.run(self)
            except Exception as error:  # a bug in a source must not stop the agent
                log.exception("service source failed", extra={"source": self._source.name})
                self.fail(f"{type(error).__name__}: {error}")
            await asyncio.sleep(RETRY_S)

    async def _catch_up(self, *, is_overdue: bool) -> bool:
        """Applies what differs from the last list. Returns False if something needs another try."""
        has_list, wanted = self._wanted is not None, self._wanted or {}
        if is_overdue:
            output = f"The status is unknown. {self._silence_reason}"
            wanted = {name: with_unknown_status(group, output) for name, group in wanted.items()}
        gone = [Group(name) for name in self._applied if name not in wanted]
        changed = [group for name, group in wanted.items() if (old := self._applied.get(name)) is not group and old != group]
        blocked = set(self._blocked)
        is_done = await self._apply([*gone, *changed])  # removals first: they free IDs
        if gone or changed:
            blocked = self._blocked
        is_done &= await self._apply([wanted[name] for name in sorted(blocked) if name in wanted])
        # What was stored before the start, such as maintenance mode, may belong to a group whose instances are not known yet
        # (``is_unread``). The source then stays awaited.
        has_unread = self._is_awaited and any(group.is_unread for group in wanted.values())
        if (is_overdue and not has_list) or (has_unread and is_done):
            self._driver.mark_overdue(self._source.name)
        if self._is_awaited and is_done and has_list and not has_unread:
            with contextlib.suppress(RostraError):
                await self._driver.stop_awaiting(self._source.name)
                self._is_awaited = False
            is_done = not self._is_awaited
        return is_done and not self._blocked

    async def _apply(self, groups: Sequence[Group]) -> bool:
        """Returns False if a change could not be made."""
        is_done = True
        for some in _slices(groups):
            refusals: dict[str, RostraError] = {}
            try:
                await self._driver.change_locally(partial(self._define, some, refusals))
            except RostraError as error:
                log.error("failed to apply a change from a service source", extra={"origin": printable(some[0].name), "reason": error})
                is_done = False
                continue
            for group in some:
                self._record_result(group, refusals.get(group.name))
            await asyncio.sleep(0)
        return is_done

    def _define(self, groups: Sequence[Group], refusals: dict[str, RostraError], state: LocalState, now: float) -> None:
        mark = {EXTERNAL_SOURCE: self._source.name}
        for group in groups:
            services = [(replace(service, meta={**service.meta, **mark}), checks) for service, checks in group.services]
            tokens = {node_service_key(service.id): self._source.token for service, _ in services}
            try:
                state.define(Definitions(services, tokens=tokens), now, self._origin(group.name))
            except (BadRequest, Conflict) as error:
                refusals[group.name] = error
                state.define(Definitions(), now, self._origin(group.name))

    def _origin(self, name: str) -> Origin:
        """Returns the identity under which the node's state tracks the entries of one group."""
        return Origin(self._source.name, name)

    def _record_result(self, group: Group, refusal: RostraError | None) -> None:
        name, problem = group.name, printable(str(refusal or group.problem))
        if problem and problem != self._problems.get(name):
            log.warning("left out", extra={"source": self._source.name, "origin": printable(name), "reason": problem})
        self._applied[name], self._problems[name] = group, problem
        if not problem:
            del self._problems[name]
            if not group.services:
                del self._applied[name]
        self._blocked.add(name) if isinstance(refusal, Conflict) else self._blocked.discard(name)

    def _report(self, *, is_overdue: bool) -> None:
        source = self._source.name
        _UP.labels(source).set(self._wanted is not None and not self._silence_reason)
        _GROUPS.labels(source, "registered").set(len(self._applied) - len(self._problems))
        _GROUPS.labels(source, "left_out").set(len(self._problems))
        if is_overdue or (self._silence_reason and self._wanted is None):  # without any response, a setting is probably wrong
            troubles.report(
                "source_silent", self._silence_reason or f"The source {source} has not returned a service list yet.", source=source
            )
        else:
            troubles.clear("source_silent", source=source)
        if self._problems:
            first, *others = sorted(self._problems)
            more = f" Also {len(others):,} more: {printable(', '.join(others))}." if others else ""
            troubles.report("left_out", f"{printable(first)}: {self._problems[first].rstrip('.')}.{more}", source=source)
        else:
            troubles.clear("left_out", source=source)


def printable(text: str) -> str:
    """Returns the beginning of untrusted text, with control characters escaped."""
    shown = "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in text[: MAX_TEXT + 1])
    return shown if len(shown) <= MAX_TEXT else f"{shown[:MAX_TEXT]}..."


def with_unknown_status(group: Group, output: str) -> Group:
    """Turns each stated check that passes into a warning. A critical one stays critical."""

    def updated(check: Check) -> Check:
        is_trusted = check.type == STATED and check.status is HealthStatus.PASSING
        return replace(check, status=HealthStatus.WARNING, output=output) if is_trusted else check

    return replace(group, services=[(service, [updated(check) for check in checks]) for service, checks in group.services])


def _slices(groups: Iterable[Group]) -> Iterator[list[Group]]:
    some: list[Group] = []
    count = 0
    for group in groups:
        some.append(group)
        count += len(group.services) or 1
        if count >= BATCH_SIZE:
            yield some
            some, count = [], 0
    if some:
        yield some
