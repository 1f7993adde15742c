"""Serves a read from the views without a task: immediately, after a barrier, or when its response changes.

A *barrier* is the leader's confirmation that the views contain every acknowledged write; stale reads need none. A blocking query is
*parked*: it waits in ``Parking`` until its response changes or it times out. A ``Read`` is the prepared request, and a ``Reading`` the
current views of its topics. A query is *due* when the response differs from the one that its index identifies.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from msgspec import Struct

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.errors import PermissionDenied, RostraError
from rostra.gateway.http.response import KEEP_ALIVE
from rostra.gateway.reads.parking import ParkedQuery
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.slices import can_park, has_turn, is_quick
from rostra.gateway.server.reply import ResponseWriter
from rostra.views import read_rules
from rostra.views.access.callers import EVERYBODY, TokenPermissions
from rostra.views.barriers import Barrier
from rostra.views.reader import Reading


class ViewRead(Struct, eq=False):
    """One request that is served from views. ``_read`` was prepared for ``_permissions``. If these change, or the read is slow,
    ``_fall_back`` serves the request in a task. ``_may_block`` is whether it is a blocking query that has not yet woken or timed out."""

    _reply: ResponseWriter
    _read: Read
    _permissions: TokenPermissions
    _fall_back: Callable[..., None]
    _may_block: bool
    _stop_listening: Callable[[], None] | None = None
    _parked: ParkedQuery | None = None
    _loading: asyncio.Task[None] | None = None

    def start(self) -> None:
        read, listener = self._read, self._reply.listener
        if read.is_cached:
            listener.reads.reader.subscribe(read.topics)
        if read.options.max_stale_s:
            read = self._read = read.with_staleness_limit(listener.reads.reader.contact)
        # Sorting by distance needs a task. So does the first read of a large list, which the catalog serves without a view.
        if read.near or (not read.results.index and listener.reads.read_history.may_skip_view(read)):
            self._fall_back(may_block=self._may_block)
        elif read.consistency is not Consistency.STALE:
            # The reads of one loop iteration share a barrier. The batch then calls ``write`` or ``on_barrier``.
            listener.batches[read.consistency].join(self)
        elif self.shared_read is not None and (encoded := listener.cached_response(read)):
            self._reply.write(encoded)
        else:
            self.serve_from_views(None)

    def cancel(self) -> None:
        """Stops waiting, without sending a response."""
        parked, self._parked = self._parked, None  # breaks a reference cycle, so that neither waits for the garbage collector
        if parked is not None:
            parked.cancel()
        loading, self._loading = self._loading, None
        if loading is not None:
            loading.cancel()
        self._unwatch_permissions()

    def _unwatch_permissions(self) -> None:
        if self._stop_listening is not None:
            self._stop_listening()
            self._stop_listening = None

    @property
    def prepared(self) -> tuple[Read, TokenPermissions]:
        """The read, and the permissions for which it was prepared."""
        return self._read, self._permissions

    @property
    def topics(self) -> Sequence[Topic]:
        return self._read.topics

    @property
    def is_parked(self) -> bool:
        """Whether the request waits for its response to change."""
        return self._parked is not None

    @property
    def shared_read(self) -> Read | None:
        """The read, if all requests for it get the same bytes; else None."""
        return self._read if self._reply.connection is KEEP_ALIVE and not self._may_block and self._permissions.is_current else None

    def write(self, encoded: bytes) -> None:
        self._reply.write(encoded)

    def fail(self, error: Exception) -> None:
        read, reads = self._read, self._reply.listener.reads
        if not isinstance(error, RostraError):
            self._reply.fail(error)
        elif read.lookup.listing and read_rules.may_be_size_error(error, read.consistency, reads.reader.contact):
            self._fall_back(may_block=self._may_block)
        else:
            self._reply.send(reads.failed_response(error))

    def on_barrier(self, future: asyncio.Future[Barrier]) -> None:
        """Continues after a barrier that has failed, or if the request shares its response with no other."""
        if self._may_block:  # thousands may be waiting for one barrier
            self._reply.listener.burst_limit.run(partial(self._continue_after_barrier, future))
        else:
            self._continue_after_barrier(future)

    def _continue_after_barrier(self, future: asyncio.Future[Barrier]) -> None:
        if self._reply.is_gone:
            return
        if future.cancelled():
            self._fall_back(may_block=self._may_block)
        elif isinstance(error := future.exception(), Exception):
            self.fail(error)
        else:
            self.serve_from_views(future.result())

    def serve_from_views(self, barrier: Barrier | None) -> None:
        """Serves the request from the views, parks it until its response changes, or leaves it to a task."""
        if self._reply.is_gone:
            return
        read = self._read
        try:
            reading = self._reply.listener.reads.reader.peek(read.topics, barrier) if self._permissions.is_current else None
        except RostraError as error:  # too many topics are subscribed
            self.fail(error)
            return
        if reading is not None or not self._permissions.is_current or read.options.max_stale_s:
            self._serve(reading)
        elif self._may_block:
            self._loading = self._reply.listener.spawn(self._load())
        else:
            self._serve(None)

    async def _load(self) -> None:
        """Loads the views, so that the query can be parked. A query that waits in a task takes much more memory."""
        try:
            reading = await self._reply.listener.reads.reader.read(self._read.topics, self._read.consistency)
            self._loading = None
            self._serve(reading if self._permissions.is_current else None)
        except Exception as error:
            self._loading = None
            if self._permissions.is_current and not isinstance(error, PermissionDenied):
                self.fail(error)
            else:
                self._serve(None)

    def _serve(self, reading: Reading | None) -> None:
        read = self._read
        # Continue here only if rendering is cheap. A blocking query must not wait for a time slice, because it would then stay in a task.
        can_continue = can_park if self._may_block else has_turn
        if reading is None or not is_quick(read, reading.views) or not can_continue(read, reading.views):
            self._fall_back(may_block=self._may_block)
        elif self._may_block and not read.results.refresh(reading.views).is_due(read.options.index):
            self._park()
        else:
            self._send(reading, {})

    def _park(self) -> None:
        try:
            self._parked = self._reply.listener.parking.park(self._read, self._on_wake)
        except RostraError as error:
            self._reply.fail(error)
            return
        if self._permissions is not EVERYBODY:
            self._stop_listening = self._permissions.listen(self._permissions_changed)

    def _permissions_changed(self) -> None:
        """Responds to a parked request with what the token may see now, or with an error."""
        self.cancel()
        self._fall_back(may_block=False)

    def _on_wake(self, reading: Reading | None, responses: dict[Read, bytes]) -> None:
        """Called when a parked request wakes. With a ``reading``, its response has changed. Without one, it has timed out, and the read
        starts again without blocking."""
        self._parked, self._may_block = None, False
        self._unwatch_permissions()
        if reading is None:
            self.start()
        elif self._reply.connection is KEEP_ALIVE and (known := responses.get(self._read)):
            self.write(known)
        else:
            self._send(reading, responses)

    def _send(self, reading: Reading, responses: dict[Read, bytes]) -> None:
        read, reply, listener = self._read, self._reply, self._reply.listener
        if not listener.reads.can_render_now(read, reading):
            reply.send_later(partial(listener.reads.render_in_slices, read, reading))
        elif reply.connection is KEEP_ALIVE:
            encoded = responses[read] = listener.reads.encoded_response(read, reading, listener.date.now(), listener.rules.headers)
            reply.write(encoded)
        else:
            reply.send(listener.reads.render(read, reading))


class KeyViewRead(ViewRead, eq=False):
    """A repeated read of one key. Unless its view is up to date and has the key, ``_fall_back`` queries the catalog as usual."""

    def write(self, encoded: bytes) -> None:
        if encoded.startswith(b"HTTP/1.1 200"):
            self._reply.write(encoded)
        else:
            self._fall_back()

    def serve_from_views(self, barrier: Barrier | None) -> None:
        """Serves a request that shares its bytes with no other, such as one that closes its connection."""
        read, reads, reading = self._read, self._reply.listener.reads, None
        if self._permissions.is_current and self.shared_read is None:
            with suppress(RostraError):  # too many topics are subscribed
                reading = reads.reader.peek(read.topics, barrier)
        if reading is not None and len(reading.views[0]) and reads.can_render_now(read, reading):
            self._reply.send(reads.render(read, reading))
        else:
            self._fall_back()

    def fail(self, error: Exception) -> None:
        self._reply.fail(error)
