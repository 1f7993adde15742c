"""This server's in-memory copy of the log, and the transaction that appends a batch of entries to the log in etcd.

**The append rule.** A batch (a run of entries) is stored under the index of its first entry, in one transaction with two conditions: the
last batch that this server knows is still there, and the key after it is free. As a result:

- Two servers cannot append at the same index. The slower one finds the key taken, and receives the batch that is stored there.
- A delayed attempt can never succeed later. Either its key is taken or, once that key is trimmed, the batch before it is gone too.
- No clock, lease or leader is needed.

A batch is identified by its nonce, a random ID, never by its index or its revision, because both repeat after etcd is restored from a
backup.

Terms increase along the log. A new leader appends an entry of its term together with the ``leader`` key. Every other batch has the term of
the preceding entry, which the appending server has seen. So a command that is restricted to one term is refused once another leader is
elected.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final, NamedTuple

from rostra.common.model.consensus import encode_date
from rostra.consensus.core.log import ENTRY_OVERHEAD, size_of
from rostra.consensus.core.model import Entry, EntryKind
from rostra.consensus.etcd.keys import Batch, Keys, encode_batch
from rostra.consensus.etcd.methods import get, is_missing, put, transaction, value_starts_with
from rostra.etcd import wire_pb2

PAGE: Final = 32
"""Maximum number of batches in one response. That many batches of the maximum size must fit into the channel's message limit."""
HEAD_BYTES: Final = 32
"""Length of the prefix of an encoded batch that contains its nonce, term and time."""


class Behind(Exception):
    """etcd no longer has the batch at which this server's log ends, because the log was trimmed or etcd was restored from a backup. The
    server must catch up before it can continue."""


class Unproven(Behind):
    """It is not proven that a batch follows this server's log, because it was stored without the nonce of its predecessor.
    Only a read with the ``has_last`` condition can prove it."""


class LastBatch(NamedTuple):
    """The last batch of the log: its first index, its nonce, and the first bytes of its value in etcd."""

    first: int
    nonce: bytes
    head: bytes


class Log:
    """The entries that this server has read, without gaps. All are committed."""

    def __init__(self) -> None:
        self._entries: list[Entry] = []
        self._batch_starts: list[int] = []
        self._bytes_before: list[int] = []
        """For each batch of ``_batch_starts``, the value of ``_bytes`` before it was added."""
        self.last: LastBatch | None = None
        self.base_index = 0
        self.base_term: int | None = 0
        self.last_index = 0
        self.last_term = 0
        self.last_time_ns = 0
        self.last_clock_ms = 0
        self._bytes = 0
        """The total size of all entries that were ever added."""
        self._tracked_nonce = b""
        self.tracked_position: tuple[int, int] | None = None
        """The first index and the term of the batch that was passed to ``track``, or None if that batch has not been added since."""
        self.has_skipped = False
        """Whether the log has skipped entries since ``track``. The tracked batch may have been among them."""

    def term(self, index: int) -> int | None:
        """Returns the term of an entry, or None if the log does not have the entry or does not know its term."""
        if index == self.base_index:
            return self.base_term
        return self._entries[index - self.base_index - 1].term if self.base_index < index <= self.last_index else None

    def has_entry(self, index: int, term: int, time_ns: int) -> bool:
        """Whether the log has this entry. A different log, as after a restore of etcd, may have the same index and term, but not at the
        same nanosecond."""
        if not self.base_index < index <= self.last_index:
            return False
        entry = self._entries[index - self.base_index - 1]
        return (entry.term, entry.time_ns) == (term, time_ns)

    def slice(self, low: int, high: int, *, max_bytes: int = 1 << 62, max_count: int = 1 << 30) -> Sequence[Entry]:
        """Returns the entries with ``low <= index < high``, as many as fit into the limits, but at least one."""
        assert self.base_index < low < high <= self.last_index + 1, (self.base_index, low, high, self.last_index)
        start = low - self.base_index - 1
        entries = self._entries[start : start + min(high - low, max_count)]
        size = 0
        for count, entry in enumerate(entries):
            size += len(entry.data) + ENTRY_OVERHEAD
            if size > max_bytes and count:
                return entries[:count]
        return entries

    def add_batch(self, first: int, batch: Batch, value: bytes) -> bool:
        """Adds the next batch, whose encoding in etcd is ``value``. Returns False if batches are missing before it, or if its predecessor
        is not the last batch of this log."""
        if first != self.last_index + 1 or (self.last is not None and batch.after not in (b"", self.last.nonce)):
            return False
        entries = batch.entries(first)
        self._entries += entries
        self._batch_starts.append(first)
        self._bytes_before.append(self._bytes)
        self.last = LastBatch(first, batch.nonce, value[: min(HEAD_BYTES, len(value) - 1)])
        self.last_index, self.last_term, self.last_time_ns = entries[-1].index, batch.term, batch.time_ns
        self.last_clock_ms = batch.clock_ms
        self._bytes += size_of(entries)
        if batch.nonce == self._tracked_nonce:
            self.tracked_position = first, batch.term
        return True

    def track(self, nonce: bytes) -> None:
        """Starts to track the batch with this nonce. When that batch is added, from any source, its index and term are recorded."""
        self._tracked_nonce, self.tracked_position, self.has_skipped = nonce, None, False

    def reset_to(self, first: int, base_term: int | None) -> None:
        """Drops all entries. The next batch starts at ``first``. ``base_term`` is the term of the entry before it, if known."""
        self._entries, self._batch_starts, self._bytes_before, self.last = [], [], [], None
        self.base_index = self.last_index = first - 1
        self.base_term = base_term
        self.last_term = self.last_time_ns = 0
        self.has_skipped = True

    def forget(self, before: int) -> None:
        """Removes the entries before this index from memory."""
        count = min(before, self.last_index + 1) - self.base_index - 1
        if count > 0:
            self.base_term = self._entries[count - 1].term
            self.base_index += count
            del self._entries[:count]
            batches = bisect_right(self._batch_starts, self.base_index)
            del self._batch_starts[:batches], self._bytes_before[:batches]

    def batch_start(self, index: int) -> int:
        """Returns the first index of the last known batch that starts at or before ``index``, or the start of the log if there is none."""
        position = bisect_right(self._batch_starts, index)
        return self._batch_starts[position - 1] if position else self.base_index + 1

    def bytes_between(self, low: int, high: int) -> int:
        """Returns the size of the batches that start after ``low`` and at or before ``high``."""
        return self._bytes_up_to(high) - self._bytes_up_to(low)

    def start_within(self, size: int, index: int) -> int:
        """Returns the earliest batch start from which the log up to ``index`` has at most ``size`` bytes. The result is never later than
        the start of the batch that contains ``index``."""
        position = bisect_left(self._bytes_before, self._bytes_up_to(index) - size)
        return min([*self._batch_starts[position : position + 1], self.batch_start(index)])

    def _bytes_up_to(self, index: int) -> int:
        position = bisect_right(self._batch_starts, index)
        return self._bytes_before[position] if position < len(self._batch_starts) else self._bytes


class Election(NamedTuple):
    """The value and the lease of the ``leader`` key, which a new leader writes together with the first entry of its term."""

    leader: bytes
    lease: int


def next_batch(log: Log, nonce: bytes, commands: Sequence[bytes], level: int, time_ns: int, wall_ns: int = 0) -> Batch:
    """Returns the next batch with these commands, in the current term. Its time is never earlier than that of the last batch."""
    return _build_next_batch(log, nonce, log.last_term, level, EntryKind.COMMAND, list(commands), time_ns, wall_ns)


def no_op(log: Log, nonce: bytes, term: int, level: int, time_ns: int, wall_ns: int) -> Batch:
    """Returns a no-op batch that records the date (the leader's wall clock). Each term starts with one."""
    return _build_next_batch(log, nonce, term, level, EntryKind.NO_OP, [encode_date(wall_ns)], time_ns, wall_ns)


def _build_next_batch(log: Log, nonce: bytes, term: int, level: int, kind: int, commands: list[bytes], time_ns: int, wall_ns: int) -> Batch:
    after = b"" if log.last is None else log.last.nonce
    return Batch(nonce, term, max(time_ns, log.last_time_ns), level, kind, commands, wall_ns // 10**6, after)


def append_request(keys: Keys, log: Log, batch: Batch, election: Election | None = None) -> wire_pb2.TxnRequest:
    """Returns the transaction that appends the batch. If it fails, its response contains the batches, or the leader, that prevented it."""
    free = keys.log(log.last_index + 1)
    conditions = [*has_last(keys, log), is_missing(free)]
    writes, reads_on_failure = [put(free, encode_batch(batch))], [get(free, keys.log_end, limit=PAGE)]
    if election is not None:
        conditions.append(is_missing(keys.leader))
        writes.append(put(keys.leader, election.leader, lease=election.lease))
        reads_on_failure.append(get(keys.leader))
    return transaction(conditions, writes, reads_on_failure)


def appended_value(request: wire_pb2.TxnRequest) -> bytes:
    """Returns the encoded batch that an ``append_request`` writes."""
    return request.success[0].request_put.value


def read_request(keys: Keys, log: Log) -> wire_pb2.TxnRequest:
    """Returns the transaction that reads the batches after the last known one. It fails if etcd no longer has that batch."""
    return transaction(has_last(keys, log), [get(keys.log(log.last_index + 1), keys.log_end, limit=PAGE)])


def has_last(keys: Keys, log: Log) -> list[wire_pb2.Compare]:
    """Returns the conditions that etcd still has this server's last known batch, and not a different one under the same key."""
    assert log.last is not None, "the log starts with the cluster"
    return value_starts_with(keys.log(log.last.first), log.last.head)
