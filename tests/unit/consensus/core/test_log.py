"""The core's view of the log after a restart, a conflict and a full cache."""

from rostra.consensus.core.log import Log, size_of
from rostra.consensus.core.model import Write
from rostra.consensus.storage.storage import MemoryStore

from ..storage.stored import entries, snapshot


def test_a_restarted_server_can_replace_all_entries_after_its_snapshot() -> None:
    store = MemoryStore()
    store.perform([Write(1, entries=entries(1, 9), snapshot=snapshot(5), compact_to=5)])
    log = Log(store, store.recover(), cached_bytes=1000)
    log.truncate(6)
    assert log.last_time_ns == snapshot(5).time_ns
    replacement = entries(6, 8, term=2)
    log.append(replacement)
    assert log.unstable_bytes == size_of(replacement)


def test_a_full_cache_keeps_the_entries_that_are_not_on_disk() -> None:
    store = MemoryStore()
    log = Log(store, store.recover(), cached_bytes=1)
    log.append(entries(1, 5))
    store.perform([Write(1, entries=log.take_unwritten(1))])
    log.append(entries(5, 9))
    log.completed(1)
    assert log.take_unwritten(2) == entries(5, 9)
    assert log.slice(1, 5) == entries(1, 5)
