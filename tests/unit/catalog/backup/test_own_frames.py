"""The fast paths for files in rostra's own format validate every record, and convert each one only once."""

from collections.abc import AsyncIterator, Iterable

import pytest

from rostra.catalog.backup import backup, restore_upload
from rostra.catalog.core.state import CatalogState
from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.consul_keys import KeyRun
from rostra.common.backup.frames import LENGTH, to_frame
from rostra.common.backup.reader import FRAME_BATCH_SIZE, SnapshotReader
from rostra.common.backup.records import Record, ServiceOnNode
from rostra.common.model.catalog import Node, RestorePart, Service
from rostra.common.model.keys import KeyValue

from ..helpers import Book

KEYS = [KeyValue(b"%04d" % number, b"v" * (number % 3), number % 2, "", number % 5, 1, 2) for number in range(3000)]


def encoded(record: Record) -> bytes:
    return to_frame(record).SerializeToString()


def file_with(frames: Iterable[bytes]) -> bytes:
    class Given(backup.Backup):
        def _frames(self, tally):
            return (LENGTH.pack(len(data)) + data for data in frames)

    return b"".join(Given(CatalogState(), "cluster", "dc1").file())


def test_keys_are_read_in_runs() -> None:
    file, reader = file_with(map(encoded, KEYS)), SnapshotReader()
    assert list(reader.read([file])) == KEYS
    assert sum(len(each.keys) for each in SnapshotReader().feed(file) if isinstance(each, KeyRun)) == len(KEYS) - FRAME_BATCH_SIZE


@pytest.mark.parametrize(
    ("frame", "problem"),
    [
        (b"\xff", "cannot be decoded"),
        (b"", "unexpected frame"),
        (encoded(Node("n", "10.0.0.1")), "unexpected frame"),
        (encoded(KeyValue(b"", b"v")), "Must provide key"),
        (encoded(KeyValue(b"k", b"v", session="gone")), "its session is missing"),
    ],
)
def test_an_invalid_frame_within_a_run_is_rejected(frame: bytes, problem: str) -> None:
    frames = [*map(encoded, KEYS[:300]), frame, *map(encoded, KEYS[300:400])]
    with pytest.raises(BadSnapshot, match=problem):
        list(SnapshotReader().read([file_with(frames)]))


def test_unknown_fields_do_not_reach_the_log() -> None:
    service, reader = ServiceOnNode("n", Service("web", "web")), SnapshotReader()
    frame = to_frame(service)
    frame.service.service.MergeFromString(b"\xf8\x7f\x01")  # field 2047
    file = file_with([encoded(Node("n", "10.0.0.1")), frame.SerializeToString()])
    assert [reader.frame_of(record).SerializeToString() for record in reader.read([file])][1] == encoded(service)


@pytest.mark.ci
@pytest.mark.parametrize("spool_step", [1, 1 << 20])
async def test_every_key_passes_through_the_spool(monkeypatch: pytest.MonkeyPatch, spool_step: int) -> None:
    monkeypatch.setattr(restore_upload, "SPOOL_STEP_BYTES", spool_step)
    book = Book()

    async def chunks() -> AsyncIterator[bytes]:
        yield file_with(map(encoded, KEYS))

    async def propose(part: RestorePart) -> int:
        return book.ok(part).outcome.index

    async for _ in restore_upload.restore(chunks(), lambda: book.state, propose, own_cluster="cluster"):
        pass
    restored = [(key, record.value, record.flags) for key, record in book.state.store.keys.capture()]
    assert restored == [(record.key, record.value, record.flags) for record in KEYS]
