"""Runs the hub's Write stream, which carries this process's writes to the catalog in batches.

The stream is opened at the first write. It goes to the server from which the hub receives its data (the server of the Watch stream), and
stays open until the hub leaves that server. The module ``writes`` decides which writes are sent again, and what the result of a write is.
"""

import asyncio
import contextlib
import logging
import random
from collections.abc import Callable
from functools import partial
from typing import Final

from rostra.common.loop.back_off import BackOff
from rostra.common.loop.batching import ReturningClients
from rostra.common.loop.deadlines import Deadlines
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.commands import EncodedCommand
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, NumberedWrite, WriteStream
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.common.tracing.steps import STEP
from rostra.errors import NoLeader, NotReady, RostraError, Unavailable
from rostra.views import metrics
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.streams.writes import FinalResult, PendingWrite, Writes

log = logging.getLogger("rostra.views")

MAX_WAIT_S: Final = 0.02
"""The longest time that a small batch waits for the results of earlier batches."""

type WriteFuture = asyncio.Future[int]
"""Gets the index at which a write was applied."""


class WriteDriver:
    """The Write stream. ``connect`` creates the client for an upstream."""

    def __init__(self, connect: Callable[[Upstream], CatalogStreamClient], watch_driver: WatchDriver, rng: random.Random) -> None:
        self._connect = connect
        self._watch_driver = watch_driver
        self._writes: Writes[EncodedCommand, WriteFuture] = watch_driver.writes
        self._deadlines: Deadlines[PendingWrite[EncodedCommand, WriteFuture]] = Deadlines(self._expire)
        self._back_off = BackOff(rng)
        self._to_send = asyncio.Event()
        self._returning = ReturningClients(lambda: self._writes.queued)
        """Briefly delays the next batch for clients that were just served, because they often send their next write immediately."""
        self._stopped = False
        self.on_hello: Callable[[WriteStream], None] = lambda stream: None
        """Called with each new stream after the server has introduced itself (Hello). Raises if the stream must not be used."""

    async def write(self, prepared: EncodedCommand, timeout_s: float) -> int:
        """Sends a write, and returns its index when it was applied."""
        pending = self._enqueue(prepared, timeout_s)
        try:
            return await pending.future
        finally:
            self._remove(pending)

    def _enqueue(self, prepared: EncodedCommand, timeout_s: float) -> PendingWrite[EncodedCommand, WriteFuture]:
        if self._stopped:
            raise NotReady("the catalog client has stopped")
        if self._watch_driver.has_outage_exceeded(timeout_s):
            raise self._watch_driver.no_leader_error()
        self._watch_driver.mark_needed()
        loop = asyncio.get_running_loop()
        now = loop.time()
        deadline = now + timeout_s
        pending = self._writes.add(
            prepared, len(prepared.data), loop.create_future(), now, deadline, TOKEN.get(), CLIENT.get(), STEP.get().trace
        )
        self._deadlines.add(pending, deadline)
        self._to_send.set()
        return pending

    def _remove(self, pending: PendingWrite[EncodedCommand, WriteFuture]) -> None:
        self._deadlines.discard(pending)
        self._writes.forget(pending)

    def _expire(self, pending: PendingWrite[EncodedCommand, WriteFuture]) -> None:
        if not pending.future.done():
            error = pending.timeout_error()
            pending.future.set_exception(self._watch_driver.no_leader_error() if isinstance(error, NoLeader) else error)

    def _next_batch(self) -> list[NumberedWrite]:
        batch = self._writes.take(asyncio.get_running_loop().time())
        return [NumberedWrite(each.sequence, each.payload, each.timeout_s, each.token, each.client, each.trace) for each in batch]

    async def run(self) -> None:
        """Keeps a stream open until cancelled. Then all pending writes fail; the error says whether the write may have been applied."""
        try:
            while True:
                while not self._writes.queued:
                    self._to_send.clear()
                    await self._to_send.wait()
                connection = await self._watch_driver.failover_driver.connected()
                await self._run_stream(connection)
                if connection is self._watch_driver.failover_driver.connection:
                    await asyncio.sleep(self._back_off.next_delay_s())
        finally:
            self._stop()

    def _stop(self) -> None:
        self._stopped = True
        for pending in self._writes.remove_all():
            if not pending.future.done():
                error = pending.timeout_error()
                pending.future.set_exception(NotReady("the catalog client has stopped") if isinstance(error, NoLeader) else error)
                pending.future.exception()

    async def _run_stream(self, connection: Connection) -> None:
        """Uses one Write stream until it fails or the hub leaves the server. Then requeues the writes in flight."""
        try:
            await connection.await_call(self._serve(connection), Reason.ENDED)
        except RostraError as error:
            log.debug("write stream lost", extra={"upstream": connection.upstream.address, "error": str(error)})
            metrics.RECONNECTS.labels("write").inc()
        finally:
            self._writes.on_stream_lost()

    async def _serve(self, connection: Connection) -> None:
        # Write results can say how far the Watch stream has got, which saves a message on that stream.
        take_progress = partial(self._watch_driver.on_progress, connection.watch_id)
        async with self._connect(connection.upstream).write(connection.watch_id, take_progress) as stream:
            self._watch_driver.check_cluster(connection.upstream, stream.cluster_id)
            self.on_hello(stream)
            await run_until_first_ends(views_write_receiver=self._receive(stream), views_write_sender=self._send(stream))

    async def _send(self, stream: WriteStream) -> None:
        while True:
            while batch := self._next_batch():
                await stream.send(batch)
                await self._wait_for_larger_batch()
            self._to_send.clear()
            await self._to_send.wait()
            await self._wait_for_larger_batch()

    async def _wait_for_larger_batch(self) -> None:
        """Lets the next batch grow, because a batch costs as much as ten writes."""
        if self._writes.should_wait:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(MAX_WAIT_S):
                    while self._writes.should_wait:
                        self._to_send.clear()
                        await self._to_send.wait()
        await self._returning.wait()

    async def _receive(self, stream: WriteStream) -> None:
        while True:
            refused: RostraError | None = None
            results = await stream.receive()
            self._returning.note_completed(len(results))
            if results:
                self._writes.time_round_trip(results[-1], asyncio.get_running_loop().time())
            if self._writes.should_wait:
                self._to_send.set()  # the sender checks again after these results
            for result in results:
                decided = self._writes.on_result(result)
                if isinstance(decided, FinalResult):
                    self._back_off.reset()
                    _resolve(decided)
                elif decided is not None:
                    refused = result.error
            if refused is not None:
                # All pending writes are sent again a little later, in their order.
                raise Unavailable(f"a write must be retried: {refused}")


def _resolve(decided: FinalResult[WriteFuture]) -> None:
    if decided.future.done():
        return
    if decided.error is not None:
        decided.future.set_exception(decided.error)
    else:
        decided.future.set_result(decided.index)
