"""Records the clients' writes in the audit log, at the point where each write is authorized. ``lines`` formats the entries.

A write that was neither attempted nor denied, for example because there is no leader, gets no line. A client that loses its connection
repeats the write, perhaps through another server. Both attempts then get a line, with the same ID.
"""

import time
from collections.abc import Callable, Generator
from contextlib import contextmanager
from types import TracebackType
from typing import Final

from rostra.catalog.audit.lines import UNKNOWN_TOKEN, Change, Writer, changes, encode_line, without_secret_ids
from rostra.catalog.core.results import CommandOutcome
from rostra.common.access.caller import Caller
from rostra.common.model.access import ANONYMOUS_TOKEN
from rostra.common.model.changes import Command
from rostra.common.rpc.caller import TOKEN, client_addresses
from rostra.errors import Busy, PermissionDenied, RostraError, Unavailable, UnknownOutcome

type OutcomeCallback = Callable[[CommandOutcome], None]

CLIENT_LEFT: Final = CommandOutcome(0, UnknownOutcome("the client disconnected before the outcome was known"))


class AuditLog:
    """Creates the audit lines of writes.

    ``append`` stores a line; without it, nothing is recorded. ``caller_now`` returns the caller for a token's secret, or None. ``clock_ns``
    returns nanoseconds since 1970. ``is_secret`` returns whether a string is the secret of a token.
    """

    def __init__(
        self,
        append: Callable[[bytes], None] | None = None,
        caller_now: Callable[[str], Caller | None] = lambda secret: None,
        clock_ns: Callable[[], int] = time.time_ns,
        is_secret: Callable[[str], bool] = lambda text: False,
    ) -> None:
        self._is_secret = is_secret
        self.is_on = append is not None
        self.caller_now = caller_now
        self.clock_ns = clock_ns
        self._append = append

    def record(self, write: Command | Change, request_id: bytes = b"") -> Recording:
        """Records a write of the current task. An error that leaves the block is recorded as well::

        with audit.record(command, header.request_id) as recording:
            recording.outcome = CommandOutcome(await writes.write(command))
        """
        return TaskRecording(self, write, request_id) if self.is_on else Recording()

    @contextmanager
    def record_denial(self, write: Command | Change, request_id: bytes = b"") -> Generator[None]:
        """Records the write only if the block raises ``PermissionDenied``. Use it for a check that comes before ``record``."""
        try:
            yield
        except PermissionDenied:
            with self.record(write, request_id):
                raise

    def add_line(self, write: Command | Change, request_id: bytes, writer: Writer, started_ns: int, outcome: CommandOutcome) -> None:
        """Adds the line of a write, unless it only reads."""
        error = outcome.error
        was_tried = not isinstance(error, Unavailable | Busy) or isinstance(error, UnknownOutcome)
        touched = [write] if isinstance(write, Change) else list(changes(write))
        if self._append is not None and touched and was_tried:
            line = encode_line(writer, touched, request_id, started_ns, self.clock_ns(), outcome)
            self._append(without_secret_ids(line, touched, self._is_secret))


class Recording:
    """The context manager that ``AuditLog.record`` returns. Set ``outcome`` after the write. This base class records nothing, and is used
    when auditing is off."""

    __slots__ = ("outcome",)

    def __init__(self) -> None:
        self.outcome = CLIENT_LEFT

    def __enter__(self) -> Recording:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        pass


class TaskRecording(Recording):
    """Records a write of the current task."""

    __slots__ = ("_audit", "_caller", "_request_id", "_started_ns", "_write")

    def __init__(self, audit: AuditLog, write: Command | Change, request_id: bytes) -> None:
        super().__init__()
        self._audit = audit
        self._write = write
        self._request_id = request_id
        self._caller = audit.caller_now(TOKEN.get())  # the write may delete the token
        self._started_ns = audit.clock_ns()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        if error is not None:
            self.outcome = CommandOutcome(0, error) if isinstance(error, RostraError) else CLIENT_LEFT
        caller = self._caller or self._audit.caller_now(TOKEN.get())  # a new token may have become known meanwhile
        address, agent = client_addresses()
        self._audit.add_line(self._write, self._request_id, _writer(caller, address, agent), self._started_ns, self.outcome)


class StreamRecording:
    """Records a write that arrived on a stream, and for which no task waits.

    Pass this object to ``CommandWriter.start`` as the callback; it records the outcome and then calls ``on_done``. ``client`` is the client
    address reported by the agent that forwards the write, or empty if the stream's peer is the client itself.
    """

    __slots__ = ("_audit", "_command", "_on_done", "_request_id", "_started_ns", "_writer")

    def __init__(
        self, audit: AuditLog, command: Command, request_id: bytes, caller: Caller | None, client: str, on_done: OutcomeCallback
    ) -> None:
        address, agent = client_addresses()
        self._audit = audit
        self._command = command
        self._request_id = request_id
        self._writer = _writer(caller, client, address) if client else _writer(caller, address, agent)
        self._on_done = on_done
        self._started_ns = audit.clock_ns()

    def __call__(self, outcome: CommandOutcome) -> None:
        self._record(outcome)
        self._on_done(outcome)

    def abandon(self) -> None:
        """Records an unknown outcome, because the stream closed before the write finished."""
        self._record(CLIENT_LEFT)

    def _record(self, outcome: CommandOutcome) -> None:
        self._audit.add_line(self._command, self._request_id, self._writer, self._started_ns, outcome)


def _writer(caller: Caller | None, address: str, agent: str) -> Writer:
    """Returns the writer to show in the line. While access control is off, every caller is anonymous."""
    if caller is None:
        return Writer(UNKNOWN_TOKEN, address, agent)
    return Writer(caller.accessor_id or ANONYMOUS_TOKEN, address, agent, caller.name)
