"""The hub's Write stream. It is opened for the first write and stays open. If it breaks, it is opened to another catalog.

``writes`` decides which writes are sent again, and what the result of a write is.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
from collections.abc import Callable
from typing import Final

from msgspec import Struct

from rostra.common.model.commands import EncodedCommand
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, NumberedWrite, WriteStream
from rostra.common.role_clients.messages import WriteResult
from rostra.common.rpc.back_off import BackOff
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.common.rpc.deadlines import Deadlines
from rostra.common.rpc.until_first_ends import run_until_first_ends
from rostra.common.tracing.steps import STEP
from rostra.errors import NoLeader, NotReady, RostraError, Unavailable
from rostra.views import metrics
from rostra.views.attention import IS_BACKGROUND
from rostra.views.limits import HubLimits
from rostra.views.silence import ASKED_LOOK_S, LOOK_S
from rostra.views.upstreams import Rotation, Upstream, Upstreams
from rostra.views.watch_driver import WatchDriver
from rostra.views.writes import Decided, PendingWrite, Writes

log = logging.getLogger("rostra.views")


class AppliedWrite(Struct, frozen=True):
    """The index at which a write was applied. ``watch_told``: the server will send a progress message when the views have reached it."""

    index: int
    watch_told: bool = False


Ticket = asyncio.Future[AppliedWrite]

_DEPTH: Final = metrics.QUEUE_DEPTH.labels("writes")


class WriteDriver:
    """The Write stream. It prefers the catalog of the Watch stream, because the views then show a write soonest."""

    def __init__(
        self,
        upstreams: Upstreams,
        connect: Callable[[Upstream], CatalogStreamClient],
        watch_driver: WatchDriver,
        *,
        limits: HubLimits,
        rng: random.Random,
    ) -> None:
        self._upstreams = upstreams
        self._connect = connect
        self._watch_driver = watch_driver
        self._patience_s = limits.patience_s
        self._writes: Writes[EncodedCommand, Ticket] = Writes(limits.max_pending_writes)
        self._deadlines: Deadlines[PendingWrite[EncodedCommand, Ticket]] = Deadlines(self._expire)
        self._rotation = Rotation(rng)
        self._back_off = BackOff(rng)
        self._to_send = asyncio.Event()
        self._watch_id = 0
        self._stopped = False
        self.on_hello: Callable[[WriteStream], None] = lambda stream: None
        """Called before a stream is used. Raises if it must not be."""

    async def write(self, prepared: EncodedCommand, timeout_s: float) -> AppliedWrite:
        """Sends a write, and returns when it was applied."""
        pending = self._begin(prepared, timeout_s)
        try:
            return await pending.ticket
        finally:
            self._end(pending)

    def write_soon(self, prepared: EncodedCommand, timeout_s: float, tell: Callable[[Ticket], None]) -> None:
        """``write`` with a callback, which gets the future when it is done. Raises the error if the write is refused at once."""
        pending = self._begin(prepared, timeout_s)

        def end(ticket: Ticket) -> None:
            self._end(pending)
            tell(ticket)

        pending.ticket.add_done_callback(end)

    def _begin(self, prepared: EncodedCommand, timeout_s: float) -> PendingWrite[EncodedCommand, Ticket]:
        if self._stopped:
            raise NotReady("the views have stopped")
        if self._watch_driver.barriers.leaderless:
            raise self._watch_driver.no_leader_error()
        self._watch_driver.attention.use()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_s
        pending = self._writes.add(
            prepared, len(prepared.data), loop.create_future(), deadline, TOKEN.get(), CLIENT.get(), STEP.get().trace
        )
        self._deadlines.add(pending, deadline)
        self._to_send.set()
        return pending

    def _end(self, pending: PendingWrite[EncodedCommand, Ticket]) -> None:
        self._deadlines.discard(pending)
        self._writes.forget(pending)

    def _expire(self, pending: PendingWrite[EncodedCommand, Ticket]) -> None:
        if not pending.ticket.done():
            error = pending.timeout_error()
            pending.ticket.set_exception(self._watch_driver.no_leader_error() if isinstance(error, NoLeader) else error)

    def _take(self) -> list[NumberedWrite]:
        patience_s = self._patience_s if len(self._upstreams.candidates()) > 1 else math.inf
        batch = self._writes.take(asyncio.get_running_loop().time(), patience_s)
        return [NumberedWrite(each.sequence, each.payload, each.timeout_s, each.token, each.client, each.trace) for each in batch]

    async def run(self) -> None:
        """Keeps a stream open until cancelled. Then all pending writes fail; the error says whether the write may have been applied."""
        try:
            while True:
                while not self._writes.queued:
                    self._to_send.clear()
                    await self._to_send.wait()
                follows = self._watch_driver.is_calm  # it opens no connection of its own
                prefer = self._watch_driver.upstream if self._back_off.fresh or follows else ""
                upstream = self._rotation.choose(self._upstreams.candidates(), prefer)
                if upstream is not None and (prefer or not follows):
                    await self._try(upstream)
                await asyncio.sleep(self._back_off.next_delay_s())
        finally:
            self._stop()

    def _stop(self) -> None:
        self._stopped = True
        for pending in self._writes.give_up():
            if not pending.ticket.done():
                error = pending.timeout_error()
                pending.ticket.set_exception(NotReady("the views have stopped") if isinstance(error, NoLeader) else error)
                pending.ticket.exception()

    async def _try(self, upstream: Upstream) -> None:
        try:
            self._watch_id = self._watch_driver.watch_id if self._watch_driver.upstream == upstream.address else 0
            async with self._connect(upstream).write(self._watch_id).patient(self._watch_driver.patience_factor) as stream:
                self._watch_driver.check_cluster(upstream, stream.cluster_id)
                self.on_hello(stream)
                await run_until_first_ends(
                    views_write_receiver=self._receive(stream),
                    views_write_sender=self._send(stream),
                    views_write_watchdog=self._watch_over(upstream, stream.cluster_id),
                )
        except RostraError as error:
            log.debug("write stream lost", extra={"upstream": upstream.address, "error": str(error)})
            metrics.RECONNECTS.labels("write").inc()
        finally:
            self._writes.lost()

    async def _send(self, stream: WriteStream) -> None:
        while True:
            while batch := self._take():
                if refusal := stream.refusal_of(batch[0].write):  # a large write is alone in its batch
                    decided = self._writes.result(WriteResult(batch[0].sequence, 0, refusal))
                    assert isinstance(decided, Decided), "the refusal is final"
                    _resolve(decided)
                else:
                    await stream.send(batch)
            self._to_send.clear()
            await self._to_send.wait()

    async def _receive(self, stream: WriteStream) -> None:
        while True:
            refused: RostraError | None = None
            for result in await stream.receive():
                decided = self._writes.result(result)
                if isinstance(decided, Decided):
                    self._back_off.reset()
                    _resolve(decided)
                elif decided is not None:
                    refused = result.error
            if refused is not None:
                # All pending writes are sent again to the next catalog, or to this one a little later.
                raise Unavailable(f"a write has to be sent again: {refused}")

    async def _watch_over(self, upstream: Upstream, cluster_id: str) -> None:
        IS_BACKGROUND.set(True)  # each write has said itself whether a request waits for it
        loop = asyncio.get_running_loop()
        while True:
            if len(self._writes):
                self._watch_driver.attention.use()
            await self._watch_driver.attention.doze()
            await asyncio.sleep(ASKED_LOOK_S if len(self._writes) else LOOK_S)
            _DEPTH.set(len(self._writes))
            self._watch_driver.check_cluster(upstream, cluster_id)
            if self._watch_driver.watch_id not in (0, self._watch_id) and not len(self._writes):
                raise Unavailable("the views moved to another catalog or stream")
            if self._watch_driver.silent == upstream.address:
                raise Unavailable("the Watch stream gave up the server as silent")
            if self._writes.is_slow(loop.time()):
                self._watch_driver.probe()
            if self._writes.overdue(loop.time()):
                raise Unavailable("the server did not answer a write")


def _resolve(decided: Decided[Ticket]) -> None:
    if decided.ticket.done():
        return
    if decided.error is not None:
        decided.ticket.set_exception(decided.error)
    else:
        decided.ticket.set_result(AppliedWrite(decided.index, decided.watch_told))
