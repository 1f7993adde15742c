"""Starts the writes that arrive on Write streams."""

from __future__ import annotations

from typing import Any

from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import Waiter
from rostra.catalog.serving.audit_log import StreamRecording
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.write_service import ClientWrites
from rostra.catalog.streams.messages import apart, check_datacenter, command_of
from rostra.catalog.streams.results import StreamResults, StreamWrite
from rostra.common.access.caller import Caller
from rostra.common.model.authors import client_author
from rostra.common.model.catalog import RestorePart
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.rated_methods import admit_write
from rostra.common.rpc.request_lists import count_lists, is_long_write
from rostra.common.rpc.stream_tasks import StreamTasks
from rostra.common.rpc.time_slices import TimeSlice, begin_request
from rostra.common.tracing.steps import STEP, begin, kind_of
from rostra.common.tracing.traces import bounded
from rostra.errors import BadRequest, RostraError, UnknownToken
from rostra.v1 import catalog_stream_pb2, common_pb2


class StreamWrites:
    """Judges each write by its token, and passes it to the log. ``results`` gets the outcomes."""

    def __init__(self, parts: CatalogParts) -> None:
        self._identity = parts.identity
        self._access = parts.access
        self._audit = parts.audit
        self._writes = parts.writes
        self._client_writes = ClientWrites(parts)

    async def take(self, requests: Any, results: StreamResults, stream_tasks: StreamTasks) -> None:
        """Starts the writes of one stream, until the stream ends."""
        try:
            async for request in requests:
                time_slice = TimeSlice()  # writes may be committed at once
                for write in request.batch.writes:
                    if is_long_write(write):
                        await begin_request()
                    while results.is_full:
                        await results.room()
                    pending = results.begin(write.sequence)
                    caller = self._access.caller_now(write.token or TOKEN.get())
                    if caller is not None:
                        self._start_write(write, pending, stream_tasks, caller)
                    else:
                        later = self._start_write_later(apart(write), pending, stream_tasks)
                        pending.waits_in(stream_tasks.start(later, "catalog: write with an unknown token"), write)
                    if time_slice.is_over():
                        await time_slice.next()
        finally:
            results.no_more()

    async def _start_write_later(self, write: catalog_stream_pb2.Write, pending: StreamWrite, stream_tasks: StreamTasks) -> None:
        """``_start_write`` for a token that may be new."""
        try:
            caller = await self._access.caller(write.token or TOKEN.get())
        except RostraError as error:
            self._start_write(write, pending, stream_tasks, None, error)
        else:
            self._start_write(write, pending, stream_tasks, caller)

    def _start_write(
        self,
        write: catalog_stream_pb2.Write,
        pending: StreamWrite,
        stream_tasks: StreamTasks,
        caller: Caller | None,
        refusal: RostraError | None = None,
    ) -> None:
        """Starts a write, or only records it if it is refused."""
        header, tell = write.header, pending.end
        trace = bounded(write.trace) if write.trace else STEP.get().trace
        try:
            check_datacenter(header.datacenter, self._identity.datacenter)
            admit_write(write)
            count_lists(write)
            command, request_id = command_of(write)
            if self._audit.is_on:
                tell = StreamRecording(self._audit, command, request_id, caller, write.client, tell)
            if caller is None:
                raise refusal or UnknownToken()
            if isinstance(command, RestorePart):
                raise BadRequest("a restore needs SnapshotService, which checks it first", field="command.restore")
            timeout_s = header.timeout_ms / 1000 or None
            author = client_author(caller.accessor_id, write.command.author.kind == common_pb2.AUTHOR_KIND_AGENT)
            if (admitted := self._client_writes.admit(command, caller, request_id)) is not None:
                pending.waiter = self._writes.start(admitted, tell, request_id=request_id, timeout_s=timeout_s, trace=trace, author=author)
            else:
                answer = self._client_writes.answer(command, caller, author, request_id, timeout_s, tell, trace)
                pending.waits_in(stream_tasks.start(answer, "catalog: write without right"), write)
        except RostraError as error:
            if trace:
                begin("catalog", "write", trace).end(kind_of(error))
            tell(CommandOutcome(0, error))

    def leave(self, waiter: Waiter) -> None:
        """Gives up a write whose stream has ended."""
        self._writes.leave(waiter)
        if isinstance(waiter.tell, StreamRecording):
            waiter.tell.leave()
