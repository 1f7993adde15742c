"""The log on this server, and the rule by which a batch is appended to the log in etcd.

**The append rule.** A batch is stored under the index of its first entry, in one transaction with two conditions: the last batch that this
server knows is still there, and the key after it is free. So

- two servers cannot append at the same place: the other one finds the key taken, and gets the batch that took it
- an attempt that was delayed on its way can never succeed later: its key is taken, or, once that is deleted, the batch before it is gone
- no clock, lease or leader is needed.

A batch is known by its nonce, never by its index or its revision: both repeat after etcd was restored from a backup.

Terms grow along the log. A new leader appends an entry of its term together with the ``leader`` key. Each other batch has the term of the
entry before it, and who appends it has seen that entry. So a command for one term is refused once another leader is elected.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final, NamedTuple

from rostra.common.model.consensus import encode_date
from rostra.consensus.core.log import ENTRY_OVERHEAD, size_of
from rostra.consensus.core.model import Entry, EntryKind
from rostra.consensus.etcd.keys import Batch, Keys, encode_batch
from rostra.consensus.etcd.methods import begins_with, get, is_missing, put, transaction
from rostra.etcd import wire_pb2

PAGE: Final = 32
"""Maximum number of batches in one answer. So many of the largest size must fit into the limit of the channel."""
HEAD_BYTES: Final = 32
"""So much of an encoded batch has its nonce, its term and its time."""


class Behind(Exception):
    """etcd no longer has the place where this server's log ends: entries were trimmed, or etcd was restored from a backup. The server must
    catch up before it can go on."""


class Unproven(Behind):
    """A batch of a version before 0.5 does not name the batch before it. Only a read under ``has_last`` shows that it follows this log."""


class Place(NamedTuple):
    """The last batch of the log: its first index, its nonce, and the beginning of its value in etcd."""

    first: int
    nonce: bytes
    head: bytes


class Log:
    """The entries that this server has read, without gaps. All are committed."""

    def __init__(self) -> None:
        self._entries: list[Entry] = []
        self._firsts: list[int] = []
        self._bytes_before: list[int] = []
        """For each batch of ``_firsts``, the value of ``_bytes`` before it was taken."""
        self.last: Place | None = None
        self.base_index = 0
        self.base_term: int | None = 0
        self.last_index = 0
        self.last_term = 0
        self.last_time_ns = 0
        self.last_clock_ms = 0
        self._bytes = 0
        """The size of all entries that were ever taken."""
        self._sought = b""
        self.found: tuple[int, int] | None = None
        """First index and term of the batch that ``seek`` named. None: it was not among those taken since."""
        self.has_skipped = False
        """Whether the log continued after a gap since ``seek``, so that the batch may have been in there."""

    def term(self, index: int) -> int | None:
        """The term of an entry; None if the log does not have it, or does not know it."""
        if index == self.base_index:
            return self.base_term
        return self._entries[index - self.base_index - 1].term if self.base_index < index <= self.last_index else None

    def has_entry(self, index: int, term: int, time_ns: int) -> bool:
        """Whether the log has this entry. Another history may have the same index and term, but not at the same nanosecond."""
        if not self.base_index < index <= self.last_index:
            return False
        entry = self._entries[index - self.base_index - 1]
        return (entry.term, entry.time_ns) == (term, time_ns)

    def slice(self, low: int, high: int, *, max_bytes: int = 1 << 62, max_count: int = 1 << 30) -> Sequence[Entry]:
        """Entries ``low <= index < high``, at least one, then as many as fit."""
        assert self.base_index < low < high <= self.last_index + 1, (self.base_index, low, high, self.last_index)
        start = low - self.base_index - 1
        entries = self._entries[start : start + min(high - low, max_count)]
        size = 0
        for count, entry in enumerate(entries):
            size += len(entry.data) + ENTRY_OVERHEAD
            if size > max_bytes and count:
                return entries[:count]
        return entries

    def take(self, first: int, batch: Batch, value: bytes) -> bool:
        """Adds the next batch, which etcd has as ``value``. Returns False if others are missing before it, or if it follows another one."""
        if first != self.last_index + 1 or (self.last is not None and batch.after not in (b"", self.last.nonce)):
            return False
        entries = batch.entries(first)
        self._entries += entries
        self._firsts.append(first)
        self._bytes_before.append(self._bytes)
        self.last = Place(first, batch.nonce, value[: min(HEAD_BYTES, len(value) - 1)])
        self.last_index, self.last_term, self.last_time_ns = entries[-1].index, batch.term, batch.time_ns
        self.last_clock_ms = batch.clock_ms
        self._bytes += size_of(entries)
        if batch.nonce == self._sought:
            self.found = first, batch.term
        return True

    def seek(self, nonce: bytes) -> None:
        """Looks for the batch with this nonce among those that ``take`` adds, whichever way they come."""
        self._sought, self.found, self.has_skipped = nonce, None, False

    def begin_at(self, first: int, base_term: int | None) -> None:
        """Forgets everything. The next batch begins at ``first``, after an entry of ``base_term`` if that is known."""
        self._entries, self._firsts, self._bytes_before, self.last = [], [], [], None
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
            batches = bisect_right(self._firsts, self.base_index)
            del self._firsts[:batches], self._bytes_before[:batches]

    def batch_start(self, index: int) -> int:
        """The start of the last batch that begins at ``index`` or before it, as far as the log knows; else the start of the log."""
        position = bisect_right(self._firsts, index)
        return self._firsts[position - 1] if position else self.base_index + 1

    def bytes_between(self, low: int, high: int) -> int:
        """The size of the batches that begin after ``low``, and not after ``high``."""
        return self._bytes_up_to(high) - self._bytes_up_to(low)

    def start_within(self, size: int, index: int) -> int:
        """The start of the first batch from which the log up to ``index`` has at most ``size`` bytes; at the latest, that of its batch."""
        position = bisect_left(self._bytes_before, self._bytes_up_to(index) - size)
        return min([*self._firsts[position : position + 1], self.batch_start(index)])

    def _bytes_up_to(self, index: int) -> int:
        position = bisect_right(self._firsts, index)
        return self._bytes_before[position] if position < len(self._firsts) else self._bytes


class Election(NamedTuple):
    """What a new leader writes together with the first entry of its term."""

    leader: bytes
    lease: int


def next_batch(log: Log, nonce: bytes, commands: Sequence[bytes], level: int, time_ns: int, wall_ns: int = 0) -> Batch:
    """Commands in the present term. Times never fall along the log."""
    return _after(log, nonce, log.last_term, level, EntryKind.COMMAND, list(commands), time_ns, wall_ns)


def no_op(log: Log, nonce: bytes, term: int, level: int, time_ns: int, wall_ns: int) -> Batch:
    """An entry that states the date. Each term begins with one."""
    return _after(log, nonce, term, level, EntryKind.NO_OP, [encode_date(wall_ns)], time_ns, wall_ns)


def _after(log: Log, nonce: bytes, term: int, level: int, kind: int, commands: list[bytes], time_ns: int, wall_ns: int) -> Batch:
    after = b"" if log.last is None else log.last.nonce
    return Batch(nonce, term, max(time_ns, log.last_time_ns), level, kind, commands, wall_ns // 10**6, after)


def append_request(keys: Keys, log: Log, batch: Batch, election: Election | None = None) -> wire_pb2.TxnRequest:
    """The transaction that appends the batch. If it fails, its response has what stands in the way."""
    free = keys.log(log.last_index + 1)
    conditions = [*has_last(keys, log), is_missing(free)]
    writes, looks = [put(free, encode_batch(batch))], [get(free, keys.log_end, limit=PAGE)]
    if election is not None:
        conditions.append(is_missing(keys.leader))
        writes.append(put(keys.leader, election.leader, lease=election.lease))
        looks.append(get(keys.leader))
    return transaction(conditions, writes, looks)


def appended_value(request: wire_pb2.TxnRequest) -> bytes:
    """The encoded batch of an ``append_request``."""
    return request.success[0].request_put.value


def read_request(keys: Keys, log: Log) -> wire_pb2.TxnRequest:
    """Reads the batches after the last one that this server knows. Fails if that is not there."""
    return transaction(has_last(keys, log), [get(keys.log(log.last_index + 1), keys.log_end, limit=PAGE)])


def has_last(keys: Keys, log: Log) -> list[wire_pb2.Compare]:
    """Whether etcd has the last batch that this server knows, and not another one in its place."""
    assert log.last is not None, "the log begins with the cluster"
    return begins_with(keys.log(log.last.first), log.last.head)
