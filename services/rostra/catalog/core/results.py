"""Remembers the outcomes of recent writes by request ID, so that a repeated request gets the first outcome and is not applied again
(docs/architecture.md, "A write").

Each outcome is stored with its *subject*, a digest of what the command does to which records. A different request that reuses the ID
therefore does not get that outcome.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from rostra.catalog.core.request_ids import subject_of
from rostra.common.model.changes import Command
from rostra.common.model.keys import TransactionResult
from rostra.common.model.proto_keys import transaction_result_to_proto
from rostra.errors import FORGOTTEN, BadRequest, RostraError, UnknownOutcome

MAX_RESULTS: Final = 32_768
"""Number of outcomes that are remembered. The catalog cannot apply that many writes during the time for which a request is retried."""
MAX_TRANSACTION_BYTES: Final = 1024
"""Maximum encoded size of a remembered transaction result. If the result was larger, a repeated request gets only the index."""
ENCODE_BATCH_SIZE: Final = 8
"""Number of a result's records that are encoded between two checks of that limit."""


class CommandOutcome(Struct, frozen=True):
    """The outcome of a command: the log index at which it was first applied, and the error if it failed.

    ``transaction`` is the result of a transaction, whether or not it was rolled back.
    """

    index: int
    error: RostraError | None = None
    transaction: TransactionResult | None = None


def reused_id() -> BadRequest:
    """Returns the error for a request that reuses the ID of a different request."""
    return BadRequest(
        "request_id was already used for a different request: use 16 random bytes for each request", field="header.request_id"
    )


class Results:
    """The last ``limit`` outcomes, in log order. They are the same on every server.

    Each has its command's subject (see ``request_ids``), unless it was loaded from the snapshot of an older version.
    """

    def __init__(self, *, limit: int = MAX_RESULTS) -> None:
        self._limit = limit
        self._results: dict[bytes, CommandOutcome] = {}
        self._subjects: dict[bytes, bytes] = {}
        self._order: deque[bytes] = deque()
        """The request IDs, oldest first. Finding a dict's first key is slow after many deletions."""

    def __len__(self) -> int:
        return len(self._results)

    def __contains__(self, request_id: bytes) -> bool:
        return request_id in self._results

    def get(self, request_id: bytes) -> CommandOutcome | None:
        """Returns the first outcome of the request, or None if it is unknown or no longer remembered."""
        return self._results.get(request_id)

    def is_repeat(self, request_id: bytes, command: Command) -> bool:
        """Whether this request has been applied before. If its subject is not remembered, a matching ID is enough."""
        return request_id in self._results and self._subjects.get(request_id) in (None, subject_of(command))

    def outcome_for_subject(self, request_id: bytes, subject: bytes, outcome: CommandOutcome) -> CommandOutcome:
        """Returns ``outcome``, which is stored under ``request_id``, if it has this subject. Otherwise returns an outcome with an error."""
        first = self._subjects.get(request_id)
        if first is None:
            return CommandOutcome(0, UnknownOutcome(f"a write with this request ID was already applied, but its outcome {FORGOTTEN}"))
        return outcome if first == subject else CommandOutcome(0, reused_id())

    def remember(self, request_id: bytes, outcome: CommandOutcome, subject: bytes = b"") -> None:
        """Stores the outcome of a request. A request without an ID is ignored."""
        if not request_id:
            return
        if outcome.transaction is not None and not _is_small(outcome.transaction):
            outcome = CommandOutcome(outcome.index, outcome.error)
        if outcome.error is not None:
            outcome = CommandOutcome(outcome.index, _without_traceback(outcome.error), outcome.transaction)
        if request_id not in self._results:
            self._order.append(request_id)
        self._results[request_id] = outcome
        if subject:
            self._subjects[request_id] = subject
        if len(self._order) > self._limit:
            oldest = self._order.popleft()
            del self._results[oldest]
            self._subjects.pop(oldest, None)

    def capture(self) -> dict[bytes, CommandOutcome]:
        """Returns a copy of all outcomes, oldest first."""
        return self._results.copy()

    def capture_subjects(self) -> dict[bytes, bytes]:
        """Returns a copy of the known subjects, by request ID."""
        return self._subjects.copy()

    def load(self, results: Iterable[tuple[bytes, CommandOutcome]], subjects: Iterable[tuple[bytes, bytes]] = ()) -> None:
        """Replaces all outcomes by those of a snapshot, oldest first."""
        self._subjects = dict(subjects)
        self._results = dict(results)
        self._order = deque(self._results)


def _is_small(result: TransactionResult) -> bool:
    """Whether the encoded result is within ``MAX_TRANSACTION_BYTES``. It has only repeated fields, so the sizes of its parts add up."""
    size = 0
    for start in range(0, max(len(result.results), len(result.errors)), ENCODE_BATCH_SIZE):
        part = slice(start, start + ENCODE_BATCH_SIZE)
        size += transaction_result_to_proto(TransactionResult(result.results[part], result.errors[part])).ByteSize()
        if size > MAX_TRANSACTION_BYTES:
            return False
    return True


def _without_traceback(error: RostraError) -> RostraError:
    """Returns a copy of the error without its traceback, whose stack frames would keep the command and the request in memory."""
    bare = type(error).__new__(type(error), *error.args)
    vars(bare).update(vars(error))
    return bare
