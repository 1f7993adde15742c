"""One request and its answer, from the parsed head to the last byte.

``ReadCycle`` answers a catalog read in the protocol, without a task if possible. ``ApplicationCycle`` passes a request to the ASGI
application. The other kinds are ``key_gets.KeyCycle`` and ``handling.WriteCycle``.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any

from uvicorn._types import ASGI3Application, ASGISendEvent
from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

from rostra.common.model.consistency import Consistency
from rostra.common.views.callers import EVERYBODY, Rights
from rostra.errors import RostraError
from rostra.gateway.http.answer import (
    CHUNKED,
    CLOSES,
    KEEPS,
    TEXT,
    UNTIL_CLOSED,
    Answer,
    encode,
    encode_head,
    error_answer,
    length_header,
)
from rostra.gateway.http.compression import LARGE_BYTES
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.slices import can_park, has_turn, is_quick
from rostra.gateway.server.request_log import without_secrets

if TYPE_CHECKING:
    from rostra.common.views.barriers import Barrier
    from rostra.common.views.reader import Reading
    from rostra.gateway.reads.parking import Parked
    from rostra.gateway.server.door import Connection


log = logging.getLogger("rostra.gateway.http")


class ApplicationCycle(RequestResponseCycle):
    """A request that the application answers. Its answer is encoded like all others."""

    def __init__(self, protocol: Connection, connection: bytes, **given: Any) -> None:
        super().__init__(keep_alive=connection is not CLOSES, expect_100_continue=False, **given)
        self._protocol = protocol
        self._start: tuple[int, list[tuple[bytes, bytes]]] | None = None
        self._head = b""
        self._framing = UNTIL_CLOSED
        self.connection = connection
        self.awaits_continue = False
        self.is_stream = False
        """Whether the answer is sent in parts, so that its length was not known at the start."""
        self.task: asyncio.Task[None] | None = None

    def end(self) -> asyncio.Future[None] | None:
        """Is done when the answer is sent. None if the application has not begun."""
        return self.task

    async def run_asgi(self, app: ASGI3Application) -> None:
        """Runs the application. An unexpected exception is logged and answered with 500; the connection stays open if no answer has
        begun."""
        try:
            await app(self.scope, self.receive, self.send)
            if self.response_started and not self.response_complete:
                self.transport.close()  # the answer is incomplete and must not look complete
        except Exception:
            log.exception("request failed", extra={"method": self.scope["method"], "path": without_secrets(self.scope["path"])})
            if not self.response_started:
                await self.send({"type": "http.response.start", "status": 500, "headers": [TEXT]})
                await self.send({"type": "http.response.body", "body": b"internal error", "more_body": False})
            else:
                self.transport.close()

    is_parked = False

    def cancel(self) -> None:
        """The client is gone. A read is cancelled; a write that has begun runs to its end."""
        self.disconnected = True
        self.message_event.set()
        if self.task is not None and self.scope["method"] == "GET":
            self.task.cancel()

    async def send(self, message: ASGISendEvent) -> None:
        if self.flow.write_paused and not self.disconnected:
            await self.flow.drain()
        if self.disconnected:
            return
        if message["type"] == "http.response.start":
            self.response_started = True
            self._start = (message["status"], list(message.get("headers", ())))
            return
        assert message["type"] == "http.response.body"
        body, more = message.get("body", b""), message.get("more_body", False)
        parts: list[bytes] = []
        if self._start is not None:
            (status, headers), self._start, self.is_stream = self._start, None, more
            self._framing = self._framing_of(body)
            self._head = encode_head(status, headers, self._protocol.door.date.now(), self._framing, self.connection)
            parts.append(self._head[self._protocol.sent_ahead :])
        if self._framing is CHUNKED:
            parts.append(b"%x\r\n%b\r\n" % (len(body), body) if body else b"")
            parts.append(b"" if more else b"0\r\n\r\n")
        elif self.scope["method"] != "HEAD":  # the answer to HEAD has the length of the body, but not the body
            parts.append(body)
        self.transport.write(b"".join(parts))
        if not more:
            self.response_complete = True
            self.message_event.set()
            self._protocol.on_answered(self._head)

    def _framing_of(self, body: bytes) -> bytes:
        if not self.is_stream:
            return length_header(len(body))
        if self.scope["http_version"] != "1.0":
            return CHUNKED
        self.connection = CLOSES
        return UNTIL_CLOSED


class ReadyCycle:
    """A request whose answer is known before its turn comes. It is also the base of the cycles that find their answer without ASGI."""

    __slots__ = ("_cancel", "_protocol", "_ready_answer", "connection", "disconnected", "response_complete")

    awaits_continue = False

    def __init__(self, protocol: Connection, ready_answer: Answer | None, connection: bytes = KEEPS) -> None:
        self._protocol = protocol
        self._ready_answer = ready_answer
        self._cancel: Callable[[], object] | None = None
        self.connection = connection
        self.response_complete = False
        self.disconnected = False

    def start(self) -> None:
        """Called when no earlier request of the connection is in progress."""
        assert self._ready_answer is not None
        self.send_answer(self._ready_answer)

    def cancel(self) -> None:
        """The client is gone."""
        self.disconnected = True
        if self._cancel is not None:
            self._cancel()

    @property
    def response_started(self) -> bool:
        """The same as ``response_complete``, because the answer is sent in one piece."""
        return self.response_complete

    @property
    def is_parked(self) -> bool:
        """Whether the request waits for its answer to change."""
        return False

    def answer_by(self, work: Coroutine[Any, Any, Answer]) -> None:
        """Sends the answer that a task makes, which may wait at several places."""
        task = self._protocol.door.spawn(work)
        self._cancel = task.cancel
        task.add_done_callback(self._task_done)

    def _task_done(self, task: asyncio.Task[Answer]) -> None:
        if self.disconnected or task.cancelled():
            return
        error = task.exception()
        if error is None:
            self.send_answer(task.result())
        else:
            self.send_answer(error_answer(error) if isinstance(error, RostraError) else _defect(error))

    def send_answer(self, answer: Answer) -> None:
        """Sends an answer that is not encoded yet."""
        door = self._protocol.door
        if door.rules.headers:
            answer = Answer(answer.status, (*answer.headers, *door.rules.headers), answer.body)
        if len(answer.body) < LARGE_BYTES:
            self.write(encode(answer, door.date.now(), self.connection))
        else:
            head = encode_head(answer.status, answer.headers, door.date.now(), length_header(len(answer.body)), self.connection)
            self.write(head, answer.body)

    def fail(self, error: Exception) -> None:
        """Answers 500 after an unexpected exception."""
        if not self.response_complete:
            self.send_answer(_defect(error))

    def write(self, encoded: bytes, large_body: bytes = b"") -> None:
        """Sends a whole response, unless the client is gone. A large body comes separately, because a copy would take long."""
        if self.disconnected:
            return
        self.response_complete = True
        self._protocol.transport.write(encoded[self._protocol.sent_ahead :])
        if large_body:
            self._protocol.transport.write(large_body)
        self._protocol.on_answered(encoded)


class ReadCycle(ReadyCycle):
    """A catalog read that the protocol answers: at once, when a barrier is reached, or when the answer changes."""

    __slots__ = ("_forget", "_may_block", "_parked", "_read", "_rights", "_secret")

    def __init__(self, protocol: Connection, read: Read, connection: bytes, secret: str, rights: Rights) -> None:
        super().__init__(protocol, None, connection)
        self._read = read
        self._secret = secret
        self._rights = rights
        self._forget: Callable[[], None] | None = None
        self._parked: Parked | None = None
        self._may_block = read.options.index > 0

    def start(self) -> None:
        read = self._read
        if read.near:
            self._answer_in_task()
        elif read.consistency is Consistency.STALE:
            self.answer_from_views(None)
        else:
            self._protocol.door.batches[read.consistency].join(self)

    def cancel(self) -> None:
        self._leave()
        super().cancel()

    def _leave(self) -> None:
        """Ends the parking without an answer."""
        parked, self._parked = self._parked, None  # breaks a reference cycle, so that neither waits for the garbage collector
        if parked is not None:
            parked.leave()
        self._forget_rights()

    def _forget_rights(self) -> None:
        if self._forget is not None:
            self._forget()
            self._forget = None

    @property
    def is_parked(self) -> bool:
        return self._parked is not None

    @property
    def shared_read(self) -> Read | None:
        """The read, if all requests for it get the same bytes; else None."""
        return self._read if self.connection is KEEPS and not self._may_block and self._rights.is_current else None

    def await_barrier(self) -> None:
        """Waits for the barrier that all reads share, because there is none at once."""
        if self.disconnected:
            return
        try:
            barrier = self._protocol.door.reads.reader.barrier(self._read.consistency)
        except RostraError as error:
            self.send_answer(self._protocol.door.reads.failed_answer(error))
            return
        barrier.add_done_callback(self._reached)

    def _reached(self, future: asyncio.Future[Barrier]) -> None:
        if self.disconnected or self.response_complete:
            return
        if future.cancelled():
            self._answer_in_task()
            return
        error = future.exception()
        if error is not None:
            self.send_answer(self._protocol.door.reads.failed_answer(error) if isinstance(error, RostraError) else _defect(error))
            return
        self.answer_from_views(future.result())

    def answer_from_views(self, barrier: Barrier | None) -> None:
        """Answers from the views, parks the request until its answer changes, or leaves it to a task."""
        if self.disconnected:
            return
        if not self._rights.is_current:
            self._answer_in_task()
            return
        read, reads = self._read, self._protocol.door.reads
        try:
            reading = reads.reader.peek(read.topics, barrier)
        except RostraError as error:  # too many topics are subscribed
            self.send_answer(reads.failed_answer(error))
            return
        can_go_on = can_park if self._may_block else has_turn  # a blocking query waits for no turn: it would stay a task, and not be parked
        if reading is None or not is_quick(read, reading.views) or not can_go_on(read, reading.views):
            self._answer_in_task()
        elif self._may_block and not read.results.refresh(reading.views).is_due(read.options.index):
            self._park()
        else:
            self._send_read(read, reading)

    def _park(self) -> None:
        try:
            self._parked = self._protocol.door.parking.park(self._read, self._due)
        except RostraError as error:
            self.send_answer(error_answer(error))
            return
        if self._rights is not EVERYBODY:
            self._forget = self._rights.listen(self._rights_changed)

    def _rights_changed(self) -> None:
        """Answers a parked request with what the token may see now, or with an error."""
        self._leave()
        self._may_block = False
        self._answer_in_task()

    def _due(self, reading: Reading | None, answers: dict[Read, bytes]) -> None:
        """Ends the parking: the answer changed, or, without a reading, the time is up. Then the read starts once more."""
        self._parked, self._may_block = None, False
        self._forget_rights()
        if reading is None:
            self.start()
        elif self.connection is KEEPS and (known := answers.get(self._read)):
            self.write(known)
        else:
            self._send_read(self._read, reading, answers)

    def _answer_in_task(self) -> None:
        door, read, may_block = self._protocol.door, self._read, self._may_block
        if self._rights is EVERYBODY:
            self.answer_by(door.reads.answer(read, may_block=may_block))
            return

        def answer(rights: Rights) -> Coroutine[Any, Any, Answer]:
            return door.reads.answer(door.reads.with_rights(read, rights), may_block=may_block)

        self.answer_by(door.guard.while_current(self._secret, answer))

    def _send_read(self, read: Read, reading: Reading, answers: dict[Read, bytes] | None = None) -> None:
        door = self._protocol.door
        if not door.reads.can_render_at_once(read, reading):
            self.answer_by(door.reads.render_in_slices(read, reading))
        elif self.connection is KEEPS:
            encoded = door.reads.encoded_response(read, reading, door.date.now(), door.rules.headers)
            if answers is not None:
                answers[read] = encoded
            self.write(encoded)
        else:
            self.send_answer(door.reads.render(read, reading))


def _defect(error: BaseException) -> Answer:
    log.error("request failed", exc_info=error)
    return error_answer(RostraError("internal error"))
