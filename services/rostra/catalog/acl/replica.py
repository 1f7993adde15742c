"""Replicates policies, roles and tokens from the primary datacenter, while this server is the leader.

See https://developer.hashicorp.com/consul/docs/security/acl/acl-federated-datacenters. Nothing is removed before all of the primary's
records have arrived. While it is unreachable, the local *copies* stay as they are.

A *proof* is a confirmation by the primary's leader that the copies are complete. If the last one is too old (``CopyAge`` decides that),
this is reported as a trouble (a persistent problem that ``rostra status`` shows).

The copies are in this datacenter's own log, so requests do not wait for the primary datacenter.
"""

import asyncio
import contextlib
import logging
import random
import time
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import aclosing
from functools import cached_property
from typing import Any, Final

from grpc import aio
from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.acl.copies import REPLICATED_KINDS, missing, to_remove, to_write
from rostra.catalog.acl.copy_age import CopyAge
from rostra.catalog.authorization.access_control import ReplicaSettings
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.access_tables import access_key, kind_of
from rostra.common.loop.back_off import BackOff
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.access import AccessCommand, AccessKind, Replication
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.access_replication import AccessChanges, AccessReplicationClient, changes_from_proto
from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.caller import acting_for
from rostra.common.telemetry import troubles
from rostra.errors import RostraError, Unavailable
from rostra.v1 import acl_replication_pb2, common_pb2
from rostra.v1.acl_replication_pb2_grpc import AclReplicationServiceStub
from rostra.version import COMMAND_LEVEL

log = logging.getLogger("rostra.catalog")

TROUBLE: Final = "copies_stale"
RETRY_DELAY_S: Final = 2.0
"""The pause after a refusal. If a server is merely unreachable, the next one is tried sooner."""
SILENCE_TIMEOUT_S: Final = 30.0
"""The timeout for the next message. The primary datacenter sends one at least every 10 seconds."""
AGE_CHECK_INTERVAL_S: Final = 2.0
"""How often a server checks the age of the copies. A follower gets it from its leader."""


class AccessReplica:
    """Replicates while this server is the leader. Every server reports stale copies, so that the report survives a change of leader."""

    def __init__(self, parts: CatalogParts, settings: ReplicaSettings, clock_ns: Callable[[], int] = time.time_ns) -> None:
        self._status = Replication(primary=settings.primary, has_tokens=settings.copies_tokens)
        self._datacenters = parts.datacenters
        self._driver = parts.driver
        self._reads = parts.reads
        self._writes = parts.writes
        self._leadership = parts.leadership
        self._leader = parts.leader
        self._settings = settings
        self._clock_ns = clock_ns
        self._back_off = BackOff(random.Random())

    @cached_property
    def _age(self) -> CopyAge:
        return CopyAge(_now())

    @property
    def status(self) -> Replication:
        """The replication status. A new leader starts with the status that it last received from the previous one."""
        age_s = self._age.age_s(_now())
        return replace(self._status, success_age_ms=0 if age_s is None else milliseconds(age_s))

    async def run(self) -> None:
        """Runs until cancelled."""
        try:
            await run_until_first_ends(catalog_copying=self._copy_while_leading(), catalog_age_of_copies=self._watch_age())
        finally:
            troubles.clear(TROUBLE, source=self)

    async def _watch_age(self) -> None:
        while True:
            if not self._leader.is_here:
                with contextlib.suppress(RostraError):  # without a response, the last proof ages
                    async with self._leader.until_replaced():
                        self._adopt_leader_status(await AccessReplicationClient(await self._leader.get()).status(AGE_CHECK_INTERVAL_S))
            self._update_trouble()
            await asyncio.sleep(AGE_CHECK_INTERVAL_S)

    def _adopt_leader_status(self, reported: Replication) -> None:
        """Adopts the status that the leader has reported."""
        if self._leader.is_here:  # this server has become the leader since the request was sent
            return
        if reported.last_success_ns:
            self._age.record_proof(_now() - reported.success_age_ms / 1000)
            self._status = replace(self._status, index=reported.index, last_success_ns=reported.last_success_ns)
        if reported.error:
            self._age.record_failure(_now())
        self._status = replace(self._status, last_error_ns=reported.last_error_ns, error=reported.error)

    def _update_trouble(self) -> None:
        if self._age.is_stale(_now()):
            troubles.report(TROUBLE, _details(self._status), source=self)
        else:
            troubles.clear(TROUBLE, source=self)

    async def _copy_while_leading(self) -> None:
        changed = asyncio.Event()
        unsubscribe = self._leadership.listen(changed.set)
        try:
            while True:
                changed.clear()
                current = self._leadership.current
                self._status = replace(self._status, is_running=current.is_leader)
                metrics.ACCESS_COPIED.set(self._status.last_success_ns / 1e9 if current.is_leader else 0)
                if not current.is_leader:
                    await changed.wait()
                    continue
                try:
                    await self._copy(current.term)
                except RostraError as error:
                    self._on_failure(error)
                    await asyncio.sleep(self._back_off.next_delay_s() if isinstance(error, Unavailable) else RETRY_DELAY_S)
        finally:
            unsubscribe()

    def _on_failure(self, error: RostraError) -> None:
        """Records a failure. Logs only the first one and each new refusal, because errors of unreachable servers differ in each attempt."""
        if not self._status.error or (str(error) != self._status.error and not isinstance(error, Unavailable)):
            log.warning("ACL replication failed", extra={"datacenter": self._settings.primary, "reason": str(error)})
        self._status = replace(self._status, last_error_ns=self._clock_ns(), error=str(error))
        self._age.record_failure(_now())
        self._update_trouble()

    def _on_confirmed(self, index: int) -> None:
        self._status = replace(self._status, index=index, last_success_ns=self._clock_ns(), error="")
        metrics.ACCESS_COPIED.set(self._status.last_success_ns / 1e9)
        self._age.record_proof(_now())
        self._back_off.reset()
        self._update_trouble()

    async def _copy(self, term: int) -> None:
        """Replicates until this server stops leading in this term, or a backup is restored here. Raises any error that prevents it."""
        await self._reads.wait_until_fresh(Consistency.DEFAULT)
        settings, store = self._settings, self._driver.state.store
        header = common_pb2.RequestHeader(datacenter=settings.primary)
        request = acl_replication_pb2.WatchAclRecordsRequest(header=header, tokens=settings.copies_tokens, level=COMMAND_LEVEL)
        # The keys received before the first complete round. Copies that are not among them are then removed.
        keys: dict[AccessKind, set[str]] | None = {kind: set() for kind in REPLICATED_KINDS}
        removed: list[tuple[AccessKind, str]] = []
        async with aclosing(self._datacenters.forward_stream(_watch, settings.primary, request)) as responses:
            while self._leadership.current.is_leader and self._leadership.current.term == term and self._driver.state.store is store:
                changes = await self._next(responses)
                await self._write(to_write(store.access, changes.records, settings.primary), term)
                removed += changes.removed
                if keys is not None:
                    for record in changes.records:
                        keys[kind_of(record)].add(access_key(record))
                if not changes.is_complete:
                    continue
                if keys is not None:
                    removed, keys = missing(store.access, keys, tokens=settings.copies_tokens), None
                await self._write(to_remove(store.access, removed), term)
                removed = []
                if self._datacenters.is_confirmed(settings.primary):  # the message itself may have been delayed
                    self._on_confirmed(changes.index)
                elif self._age.is_stale(_now()):
                    self._on_failure(
                        Unavailable(f"no leader of datacenter {settings.primary} has confirmed that the replicated ACLs are up to date")
                    )

    async def _next(self, responses: AsyncGenerator[Any]) -> AccessChanges:
        try:
            with acting_for(self._settings.token()):
                async with asyncio.timeout(SILENCE_TIMEOUT_S):
                    return await changes_from_proto(await anext(responses))
        except TimeoutError:
            raise Unavailable(f"the datacenter {self._settings.primary} has not responded for {SILENCE_TIMEOUT_S:g} s") from None
        except StopAsyncIteration:
            raise Unavailable(f"the datacenter {self._settings.primary} has closed the stream") from None

    async def _write(self, commands: Iterable[AccessCommand], term: int) -> None:
        """Proposes the commands together. Raises the first error when all have an outcome."""
        outcomes = await asyncio.gather(*(self._writes.write(command, only_in_term=term) for command in commands), return_exceptions=True)
        for outcome in outcomes:
            if isinstance(outcome, BaseException):
                raise outcome


def _watch(channel: aio.Channel) -> Any:
    return AclReplicationServiceStub(channel).WatchAclRecords


def _now() -> float:
    return asyncio.get_running_loop().time()


def _details(status: Replication) -> str:
    if status.last_success_ns:
        when = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(status.last_success_ns // 10**9))
        text = f"The datacenter {status.primary} last confirmed them at {when}."
    else:
        text = f"The datacenter {status.primary} has not confirmed them since this server started."
    return f"{text} Last error: {status.error}." if status.error else text
