"""A run of key writes never includes another entry, or one that was not inspected."""

from rostra.consensus.core.log import Log
from rostra.consensus.core.model import Entry, EntryKind
from rostra.consensus.raft.key_writes import UNREAD_S, KeyWrites
from rostra.consensus.storage.storage import MemoryStore


def log_of(text):
    """Each letter is an entry: a key write, another command, or a no-op with the data of a key write."""
    store = MemoryStore()
    log = Log(store, store.recover(), cached_bytes=1 << 20)
    kinds = {"k": EntryKind.COMMAND, "o": EntryKind.COMMAND, "n": EntryKind.NO_OP}
    log.append([Entry(index, 1, kinds[each], 0, b"other" if each == "o" else b"key") for index, each in enumerate(text, 1)])
    return log


def starts(run, log, indexes, now=0.0, *, has_readers=True):
    return [run.start_of_run(log, index, now, has_readers=has_readers) for index in indexes]


def test_any_other_entry_ends_the_run():
    run = KeyWrites(b"key".__eq__)
    assert starts(run, log_of("okkokknkkokk"), [1, 2, 3, 0, 3, 4, 6, 7, 8, 11, 12]) == [1, 1, 1, 1, 1, 4, 4, 7, 7, 11, 11]


def test_a_snapshot_a_new_log_and_a_time_without_readers_end_the_run():
    run, log = KeyWrites(b"key".__eq__), log_of("okkkk")
    assert starts(run, log, [1, 3]) == [1, 1]
    assert starts(run, log, [4], UNREAD_S - 1, has_readers=False) == [1]
    assert starts(run, log, [5], UNREAD_S, has_readers=False) == [5]
    log.restore(9, 1, 0)
    assert starts(run, log, [9]) == [9]
    assert starts(run, log_of("ooko"), [2, 3, 4]) == [2, 2, 4]
