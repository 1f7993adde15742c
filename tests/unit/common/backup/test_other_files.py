"""Files of other programs in a backup directory are skipped. Corrupt backups are not."""

import gzip
import io
import random
import tarfile
from pathlib import Path

import pytest

from rostra.common.backup.seal import seal
from rostra.common.backup.sources import list_backups

from .destination import RECIPIENT, A, PreparedDestination

NOISE = random.Random(1).randbytes(200_000)


def archive_of(name: str) -> bytes:
    member, file = tarfile.TarInfo(name), io.BytesIO()
    member.size = len(NOISE)
    with tarfile.open(fileobj=file, mode="w:gz") as archive:
        archive.addfile(member, io.BytesIO(NOISE))
    return file.getvalue()


OTHER_FILES = {
    "cron.err": b"",
    "cron.log.1": b"\n",
    "nightly.snap.lock": b"",
    "_SUCCESS": b"",
    "cron.log.2.gz": gzip.compress(b""),
    "etc.tgz": archive_of("etc/hosts"),
    "still-written.tgz": archive_of("etc/hosts")[:5000],
    "etc.tgz.age": b"".join(seal([archive_of("etc/hosts")], RECIPIENT)),
    "short.gz": gzip.compress(b"one line\n"),
    "still-written.sql.gz": gzip.compress(b"INSERT INTO t VALUES (1);\n" * 1000)[:-8],
    "image.gz": gzip.compress(NOISE),
}
POSSIBLE_BACKUPS = {
    "backup.2026-01-02": b"",
    "consul.bak": b"",
    "backup.out": archive_of("meta.json")[:100],
    "other.snap": archive_of("etc/hosts"),
    "reordered.tgz": archive_of("state.bin"),
    "repacked.tgz": archive_of("./meta.json"),
    "twice.gz": gzip.compress(archive_of("meta.json")),
    "failed-pipe.gz": gzip.compress(b""),
}


@pytest.fixture
def destination(tmp_path):
    return PreparedDestination(tmp_path)


@pytest.mark.parametrize("name", OTHER_FILES)
def test_a_newer_file_of_another_program_is_skipped_with_a_note(destination, name):
    (destination.path / name).write_bytes(OTHER_FILES[name])
    destination.offered("no backups found")
    backup = destination.save(A, 10, 0)
    assert destination.chosen() == (backup, f"skipped {destination.path / name}: not a backup")
    assert [each.source for each in list_backups(str(destination.path), str(destination.key))] == [backup]


def test_a_log_that_cannot_be_opened_is_skipped(destination):
    backup = destination.save(A, 10, 0)
    (destination.path / "latest.log").symlink_to("deleted.log")
    assert destination.chosen()[0] == backup


@pytest.mark.ci
@pytest.mark.parametrize("name", POSSIBLE_BACKUPS)
def test_a_newer_file_that_may_be_a_backup_stops_the_choice(destination, name):
    backup = destination.save(A, 10, 0)
    (destination.path / name).write_bytes(POSSIBLE_BACKUPS[name])
    assert destination.offered(f"{name} may be the newest") == [backup]


@pytest.mark.ci
def test_a_flipped_bit_does_not_turn_a_backup_into_another_file(destination):
    file = Path(destination.save(A, 10, 0, "tuesday.tgz", to=""))
    intact = file.read_bytes()
    for bit in range(2 * 8, 160 * 8):  # from after the gzip magic number to beyond the first tar header
        corrupt = bytearray(intact)
        corrupt[bit // 8] ^= 1 << bit % 8
        with file.open("r+b") as opened:
            opened.write(corrupt)
        assert list_backups(str(destination.path)), bit
