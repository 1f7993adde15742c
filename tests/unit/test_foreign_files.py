"""Cleanup leaves files that rostra did not create, even if their names are similar to its own."""

from pathlib import Path

from rostra.consensus.core.model import SnapshotMeta
from rostra.consensus.storage.lmdb_store import LmdbStore
from rostra.consensus.storage.snapshots import FileSnapshots
from rostra.local.ttl_states import TtlStates


def test_opening_the_log_keeps_a_copy_made_by_an_operator(tmp_path: Path) -> None:
    LmdbStore(tmp_path).close()
    for name in ("copy-of-log.mdb", "copy-20260101", f"copy-{'a' * 32}", f"copy-{'a' * 32}-lock"):
        (tmp_path / name).touch()
    LmdbStore(tmp_path).close()
    assert {path.name for path in tmp_path.glob("copy-*")} == {"copy-of-log.mdb", "copy-20260101"}


def test_only_numbered_snapshots_are_discarded(tmp_path: Path) -> None:
    snapshots = FileSnapshots(tmp_path)
    old, latest = (SnapshotMeta("id", "cluster", index, 1, 0, b"", 0) for index in (1, 2))
    others = {tmp_path / "00-before-upgrade.snapshot", tmp_path / ".download.partial"}
    for path in (*others, snapshots.path(old), snapshots.path(old).with_suffix(".partial")):
        path.touch()
    snapshots.discard_but(latest, keeps_previous=False)
    assert set(tmp_path.iterdir()) == others


def test_other_json_files_are_not_taken_for_corrupt_check_states(tmp_path: Path) -> None:
    (tmp_path / "notes.json").write_text("{}")
    assert TtlStates(tmp_path).load(0.0) == []
    assert (tmp_path / "notes.json").exists()
