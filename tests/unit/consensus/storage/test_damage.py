"""A server's directory after ``kill -9`` and some damage: the start is refused with the name of the file and the way out."""

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from rostra.consensus.core.model import HardState, Write
from rostra.consensus.storage.check import SNAPSHOTS, StoreCheck
from rostra.consensus.storage.disk_store import JOURNAL_FILE, DiskStore
from rostra.consensus.storage.lmdb_store import LOG_FILE, LmdbStore
from rostra.consensus.storage.snapshots import FileSnapshots
from rostra.consensus.storage.storage import StorageDamaged

from .stored import entry, role_on, snapshot

pytestmark = pytest.mark.ci

WRITES = 60
BLOCK = 4096


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Path]:
    """The entries after the tenth are only in the journal. ``earlier`` beside it is a journal from before the snapshot."""
    store, snapshots = DiskStore(tmp_path / "raft"), FileSnapshots(tmp_path / "raft" / SNAPSHOTS)
    snapshots.create(snapshot(9)).finish()
    shutil.copy(tmp_path / "raft" / JOURNAL_FILE, tmp_path / "earlier")
    for index in range(1, WRITES + 1):
        entries = [entry(index, data=b"<%03d>" % index * 40)]
        store.perform([Write(index, HardState(1), entries=entries, snapshot=snapshot(9) if index == 10 else None)])
    shutil.copytree(tmp_path / "raft", tmp_path / "killed")
    yield tmp_path / "killed"
    store.close()


def replace(old: bytes, new: bytes) -> Callable[[Path], object]:
    return lambda path: path.write_bytes(path.read_bytes().replace(old, new))


def zero(path: Path, start: int, end: int) -> None:
    content = path.read_bytes()
    path.write_bytes(content[:start] + bytes(end - start) + content[end:])


def zero_last_block(path: Path) -> None:
    start = path.read_bytes().rindex(b"<%03d>" % WRITES) // BLOCK * BLOCK
    zero(path, start, start + BLOCK)


DAMAGE: dict[str, tuple[str, Callable[[Path], object]]] = {
    "log removed": (LOG_FILE, Path.unlink),
    "log empty": (LOG_FILE, lambda path: path.write_bytes(b"")),
    "log removed with the snapshots": (LOG_FILE, lambda path: (path.unlink(), shutil.rmtree(path.with_name(SNAPSHOTS)))),
    "log removed with the journal": (LOG_FILE, lambda path: (path.unlink(), path.with_name(JOURNAL_FILE).unlink())),
    "name of the journal": (LOG_FILE, replace(b"journal", b"journam")),
    "name of the vote": (LOG_FILE, replace(b"hard_state", b"hard_statd")),
    "name of the snapshot": (LOG_FILE, replace(b"snapshot", b"snapshou")),
    "name of a table": (LOG_FILE, replace(b"configurations", b"configurationr")),
    "entry in the log": (LOG_FILE, replace(b"<005><005>", b"<005><004>")),
    "journal removed": (JOURNAL_FILE, Path.unlink),
    "journal all zeros": (JOURNAL_FILE, lambda path: zero(path, 0, path.stat().st_size)),
    "all records zeros": (JOURNAL_FILE, lambda path: zero(path, 0, 100 * BLOCK)),
    "last block zeros": (JOURNAL_FILE, zero_last_block),
    "earlier journal": (JOURNAL_FILE, lambda path: shutil.copy(path.parent.with_name("earlier"), path)),
    "snapshots removed": (SNAPSHOTS, shutil.rmtree),
    "snapshot empty": (SNAPSHOTS, lambda path: next(path.iterdir()).write_bytes(b"")),
}


@pytest.mark.parametrize(("name", "damage"), DAMAGE.values(), ids=DAMAGE)
def test_the_start_is_refused_with_the_file_and_the_way_out(directory: Path, name: str, damage: Callable[[Path], object]) -> None:
    damage(directory / name)
    with pytest.raises(StorageDamaged) as refused:
        role_on(directory)
    assert str(refused.value).startswith(str(directory / name))
    assert f"Move the directory {directory} away" in str(refused.value)


def test_a_whole_journal_starts_without_a_word(directory: Path, caplog: pytest.LogCaptureFixture) -> None:
    assert (DiskStore(directory).recover().last_index, caplog.records) == (WRITES, [])


@pytest.mark.parametrize("is_gone", [False, True])
def test_a_bad_last_record_may_be_a_torn_write_and_gives_a_warning(
    directory: Path, caplog: pytest.LogCaptureFixture, *, is_gone: bool
) -> None:
    path = directory / JOURNAL_FILE
    content = path.read_bytes()
    if is_gone:
        zero(path, content.rindex(content[:8], 0, 100 * BLOCK), 100 * BLOCK)
    else:
        replace(b"<060><060>", b"<060><061>")(path)
    assert DiskStore(directory).recover().last_index == WRITES - 1
    assert [(each.levelname, vars(each)["file"]) for each in caplog.records] == [("WARNING", path)]


@pytest.mark.parametrize("journal", [None, b"", bytes(5000)])
def test_a_first_start_that_was_killed_after_it_made_the_log_continues(tmp_path: Path, journal: bytes | None) -> None:
    LmdbStore(tmp_path).close()
    if journal is not None:
        (tmp_path / JOURNAL_FILE).write_bytes(journal)
    StoreCheck(tmp_path).before_start()
    assert DiskStore(tmp_path).recover().last_index == 0
