"""The steps that the reads of all servicers share.

They wait until the state is fresh enough and, for a blocking query, until it has changed. They also resolve the caller, and describe how
fresh the response is. A ``Contact`` says whether a leader is known, and how long ago it confirmed this server's state. The *driver* applies
the log to the state. The *read index* is the log index that it must have applied before a read is served, or 0 if that index is not known
yet.
"""

import asyncio
import math
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final

from rostra.catalog.authorization.access_control import RESTORING
from rostra.catalog.serving.parts import CatalogParts
from rostra.common.access.caller import Caller
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.topics import ACCESS_TOPIC, Topic
from rostra.common.rpc.long_calls import wait_s
from rostra.errors import NotReady, Unavailable
from rostra.v1 import common_pb2

CONFIRMED: Final = Contact(known_leader=True)


class FreshReads:
    """Makes the driver's state as fresh as a read requires. After each method, read the state before the next await.

    With ``for_writes``, the reads only authorize writes, and so may wait for the whole hold time.
    """

    def __init__(self, parts: CatalogParts, *, for_writes: bool = False) -> None:
        self.outages = parts.outages
        self._for_writes = for_writes
        self._access = parts.access
        self._driver = parts.driver
        self._reads = parts.reads
        self._leadership = parts.leadership

    async def wait(self, consistency: Consistency, timeout_s: float | None = None) -> None:
        """Returns when the state is fresh enough, without yielding to the event loop if it already is. Raises ``NoLeader``."""
        read_index = self._reads.local_read_index(consistency)
        if not 0 < read_index <= self._driver.applied.index:
            if not self._for_writes:
                timeout_s = min(self._leadership.read_wait_s(), math.inf if timeout_s is None else timeout_s)
            await self._reads.wait_until_fresh(consistency, timeout_s, read_index)
        if not self._driver.cluster_id:
            raise Unavailable("the catalog has not been loaded yet")
        if self._driver.awaits_restore:
            raise NotReady(RESTORING)

    def is_fresh(self, consistency: Consistency) -> bool:
        """Whether ``wait`` would return immediately. A stale read also needs a state that has replayed the log since the start."""
        driver = self._driver
        if not driver.cluster_id or driver.awaits_restore:
            return False
        if consistency is Consistency.STALE:
            return driver.is_caught_up(self._leadership.commit_index)
        return 0 < self._reads.local_read_index(consistency) <= driver.applied.index

    async def caller(self, header: common_pb2.RequestHeader, consistency: Consistency = Consistency.DEFAULT) -> Caller:
        """Returns the request's caller. By default, a permission that was granted or revoked through any server takes effect
        immediately."""
        if self._access.is_on:
            await self.wait(consistency, timeout_s(header))
        return await self._access.caller()

    async def caller_despite_outage(self, header: common_pb2.RequestHeader) -> Caller:
        """Like ``caller``, for operations that must work without a leader, such as those on gossip. While none is known, the local state
        decides."""
        return await self.caller(header, Consistency.DEFAULT if self._leadership.current.leader else Consistency.STALE)

    async def wait_for_change(
        self,
        options: common_pb2.ReadOptions,
        timeout_s: float | None,
        topics: Callable[[], Sequence[Topic]],
        index: Callable[[], int],
    ) -> common_pb2.ReadMeta:
        """Like ``wait``, but a blocking query also waits until ``index()`` exceeds the caller's index. Returns the response's metadata.

        ``index()`` must change only together with one of ``topics``.
        """
        consistency = consistency_from_proto(options.consistency)
        await self.wait(consistency, timeout_s)
        if options.wait_index:
            try:
                async with asyncio.timeout(wait_s(options)):
                    if consistency is Consistency.STALE and options.wait_index > self._driver.state.applied_index:
                        with suppress(Unavailable):  # this server may merely be lagging
                            await self.wait(Consistency.DEFAULT)
                    # a caller's index above the current one dates from before the cluster was rebuilt
                    seen = min(options.wait_index, index())
                    while True:
                        await self._access.caller()  # a token that is unknown or was deleted is refused now, not after minutes
                        if index() > seen:
                            break
                        await self.changed(consistency, *topics())
            except TimeoutError:
                await self.wait(consistency, timeout_s)
        return self.meta(index(), consistency)

    async def changed(self, consistency: Consistency, *topics: Topic) -> None:
        """Waits until one of the topics, or the caller's permissions, may have changed. Raises in an outage, unless the read is stale.

        Also returns when the caller's token expires, because its record is removed only later.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(self._access.recheck_in_s()):
                await self.outages.enforce(consistency, self._driver.publications.changed((*topics, ACCESS_TOPIC)))

    @asynccontextmanager
    async def notify_on_change(self, event: asyncio.Event, *topics: Topic) -> AsyncGenerator[None]:
        """Sets ``event`` whenever one of the topics, a permission or the leader changes during the block. A watch awaits the event through
        ``outages``, because its silence would imply that nothing has changed."""

        async def wake() -> None:
            while True:
                event.set()
                await self.changed(Consistency.STALE, *topics)

        stop_listening = self._leadership.listen(event.set)
        try:
            async with StreamTasks() as tasks:
                tasks.start(wake(), "catalog: changes for a watch")
                yield
        finally:
            stop_listening()

    def contact_after_wait(self, consistency: Consistency) -> Contact:
        """Returns the freshness of a response that is read right after ``wait``. Unless the read is stale, the leader has just confirmed
        it."""
        return self._contact() if consistency is Consistency.STALE else CONFIRMED

    def meta(self, index: int, consistency: Consistency, contact: Contact | None = None, *, may_hide: bool = False) -> common_pb2.ReadMeta:
        """Returns the metadata of a response that was read just now and last changed at ``index``. ``contact`` defaults to the current one.
        ``may_hide`` says that the token's permissions may have hidden results."""
        contact = contact or self._contact()
        return common_pb2.ReadMeta(
            index=index,
            known_leader=contact.known_leader,
            last_contact_ms=contact.last_contact_ms,
            consistency=common_pb2.Consistency.ValueType(consistency.value),
            may_hide=may_hide,
        )

    def _contact(self) -> Contact:
        return self._leadership.contact(self._driver.state.applied_index)


def timeout_s(header: common_pb2.RequestHeader) -> float | None:
    """Returns the timeout in a request's header, or None if it has none."""
    return header.timeout_ms / 1000 or None
