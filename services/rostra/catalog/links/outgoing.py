"""Keeps each outgoing link usable (docs/design/admission.md#links-between-secure-clusters). A link lets this cluster read another one, its
provider.

The links are stored in the log. Each server reports to each provider periodically, which renews its certificate, updates the provider's CAs
and addresses, and detects a revocation (the state ``REFUSED``). A ``Dialler`` makes these calls to the provider's admission port.
``member`` is the link's name at the provider.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Final

from grpc import aio

from rostra.catalog.links.dialling import Dialler, at_hosts
from rostra.common.model.admission import EDGE_REPORT_S
from rostra.common.model.links import ClusterLink, LinkState, SetLink
from rostra.errors import PermissionDenied, RostraError, Unavailable

log = logging.getLogger("rostra.catalog")

MIN_PAUSE_S: Final = 0.5
MAX_PAUSE_S: Final = 5.0
"""The pause between reports doubles within these bounds while reports or calls keep failing."""
MAX_ERROR_LENGTH: Final = 400


class OutgoingLink:
    """One link, as this catalog sees it. ``state`` reflects only the reports; the router tracks whether the provider's server ports are
    reachable."""

    def __init__(self, record: ClusterLink, dialler: Dialler, on_change: Callable[[], None]) -> None:
        self.name = record.name
        self.id = record.id
        self.member = record.member
        self.datacenter = record.datacenter
        self.state = LinkState.DOWN
        self.error = "this server has not reached the provider yet"
        self.last_contact_ns = 0
        self.current = record
        """The record with the newest known CAs and addresses. The log may not have them yet."""
        self._stored = record
        self._on_change = on_change
        self._report_requested = asyncio.Event()
        self._session = dialler.session(self.report_soon)

    @property
    def servers(self) -> tuple[str, ...]:
        """The addresses of the provider's server ports."""
        return at_hosts(self.current.servers, self.current.hosts)

    @property
    def generation(self) -> int:
        """Changes with the certificate and the trusted CAs. Connections of an earlier generation must be closed."""
        return self._session.generation

    @property
    def has_certificate(self) -> bool:
        return self.generation > 0

    def connect(self, address: str) -> aio.Channel:
        """Opens an unfiltered channel, which the caller closes. Raises ``NoPath`` without a certificate."""
        return self._session.connect(address)

    def report_soon(self) -> None:
        """Requests an early report after a failed call, to detect a revocation, a new CA or new addresses."""
        self._report_requested.set()

    def update_record(self, record: ClusterLink) -> None:
        """Adopts the link's record from the log, if it has changed."""
        if record != self._stored:
            self._stored = self.current = record
            self.report_soon()
            self._on_change()

    async def run(self, is_leader: Callable[[], bool], write: Callable[[SetLink], Awaitable[object]]) -> None:
        """Reports until cancelled. The provider records only the leader's reports, so that each link costs it one write a minute. The other
        servers' reports are *quiet*."""
        clock = asyncio.get_running_loop().time
        pause_s = MIN_PAUSE_S
        while True:
            self._report_requested.clear()
            await self._report(is_quiet=not is_leader())
            if self.state is not LinkState.UP:
                self.report_soon()
            elif is_leader() and self.current != self._stored:
                await self._store(write)
            reported_at = clock()
            await asyncio.sleep(pause_s)
            with suppress(TimeoutError):
                async with asyncio.timeout_at(reported_at + EDGE_REPORT_S):
                    await self._report_requested.wait()
            # Double the pause if another report was requested soon after this one, and otherwise reset it.
            pause_s = MIN_PAUSE_S if clock() > reported_at + pause_s + MAX_PAUSE_S else min(2 * pause_s, MAX_PAUSE_S)

    async def _report(self, *, is_quiet: bool) -> None:
        before = (self.state, self.error, self.servers, self.generation)
        sent = self.current
        try:
            updated = await self._session.report(sent, is_quiet=is_quiet)
        except PermissionDenied as error:
            self._fail(LinkState.REFUSED, error)
        except Exception as failure:  # another cluster must not be able to stop this server
            cause = failure if isinstance(failure, RostraError) else Unavailable(f"malformed response ({type(failure).__name__})")
            if self.state is not LinkState.REFUSED:  # a partition must not make a revoked link usable for stale reads
                self._fail(LinkState.DOWN, cause)
        else:
            if self.current is sent:  # otherwise ``update_record`` has requested another report
                self.current = updated
            if self.state is not LinkState.UP:
                log.info("link connected to its provider", extra={"link": self.name})
            self.state, self.error = LinkState.UP, ""
            self.last_contact_ns = time.time_ns()
        if before != (self.state, self.error, self.servers, self.generation):
            self._on_change()

    def _fail(self, state: LinkState, error: RostraError) -> None:
        reason = str(error)[:MAX_ERROR_LENGTH]
        if (state, reason) != (self.state, self.error):
            log.warning("link report failed", extra={"link": self.name, "state": state.value, "reason": reason})
        self.state, self.error = state, reason

    async def _store(self, write: Callable[[SetLink], Awaitable[object]]) -> None:
        try:
            await write(SetLink(self.current, self.current.modify_index))
        except RostraError as error:
            log.info("failed to store a link update, will retry", extra={"link": self.name, "reason": str(error)})
            self.report_soon()


class OutgoingLinks:
    """All outgoing links in the log. ``load_dialler`` is called only once there is a link. It is None unless this is a secure cluster."""

    def __init__(self, records: Callable[[], Iterable[ClusterLink]], load_dialler: Callable[[], Dialler] | None) -> None:
        self.load_dialler = load_dialler
        self._records = records
        self._links: dict[str, OutgoingLink] = {}
        self._listeners: list[Callable[[], None]] = []
        self._has_changed = asyncio.Event()

    def get(self, name: str) -> OutgoingLink | None:
        return self._links.get(name.lower())

    def all(self) -> list[OutgoingLink]:
        """Returns the links in order of name."""
        return [self._links[name] for name in sorted(self._links)]

    def listen(self, callback: Callable[[], None]) -> None:
        """Calls ``callback`` when a link is added, replaced or removed, and when its state, error, servers or generation changes."""
        self._listeners.append(callback)

    def refresh(self) -> None:
        """Compares the links with the log's records. Call it when those may have changed."""
        if self.load_dialler is None:
            return
        links = {}
        for record in self._records():
            link = self._links.get(record.name)
            if link is None or link.id != record.id:
                link = OutgoingLink(record, self.load_dialler(), self._notify)
            link.update_record(record)
            links[record.name] = link
        if links != self._links:
            self._links = links
            self._has_changed.set()
            self._notify()

    async def run(self, is_leader: Callable[[], bool], write: Callable[[SetLink], Awaitable[object]]) -> None:
        """Runs the reports of each link until cancelled."""
        running: dict[OutgoingLink, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while True:
                await self._has_changed.wait()
                self._has_changed.clear()
                wanted = set(self._links.values())
                for link in running.keys() - wanted:
                    running.pop(link).cancel()
                for link in wanted - running.keys():
                    running[link] = tasks.create_task(link.run(is_leader, write), name="catalog: reports of a link")

    def _notify(self) -> None:
        for callback in self._listeners:
            callback()
