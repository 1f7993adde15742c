"""This version restores the backups of each release, in every format, and opens its scheduled ones."""

from pathlib import Path

import pytest

from ..deploy.previous import RELEASES
from ..harness.program import prepared_rostra
from . import archives
from .checks import assert_records, in_tiers
from .clusters import OPEN, SECURE, Fixture, accepts_write, cluster_of
from .records import IDS

pytestmark = pytest.mark.process

FIXTURES = [Fixture(release, kind) for release in RELEASES for kind in (OPEN, SECURE)]
IN_CI = {"0.1.0-open", "0.4.0-secure"}


def key_flags(flag: str, directory: Path) -> list[str]:
    return [f"-{flag}={file}" for file in directory.glob("secrets/backup.key")]


@pytest.mark.parametrize("fixture", in_tiers(FIXTURES, IN_CI))
def test_a_new_cluster_has_all_records_of_a_backup(fixture: Fixture, tmp_path: Path) -> None:
    """A secure cluster is bootstrapped from each file that has its secrets. It restores the unencrypted file afterwards."""
    directory = archives.unpack(fixture, tmp_path)
    files = sorted((directory / archives.BACKUPS).iterdir())
    assert files
    for number, file in enumerate(files):
        with cluster_of(fixture, tmp_path / str(number)) as cluster:
            server = cluster.first
            if fixture.has_admission:
                source = files[0] if file.name == "plain.snap" else file
                server.start("-server", f"-init-from={source}", *key_flags("backup-key-file", directory))
            else:
                source = None
                cluster.start(server)
            cluster.log_in()
            accepts_write(server, "before")
            if file != source:
                server.cli("snapshot", "restore", str(file))
                assert server.api.get("/v1/catalog/node/before").json() is None
            accepts_write(server, "after")
            assert_records(fixture, directory, server.api, IDS)


@pytest.mark.ci
@pytest.mark.parametrize("fixture", [each for each in FIXTURES if each.has_admission], ids=str)
def test_every_backup_of_a_secure_cluster_opens_with_its_key(fixture: Fixture, tmp_path: Path) -> None:
    directory = archives.unpack(fixture, tmp_path)
    scheduled, manual = list(directory.glob("s1/backups/*.snap*")), list((directory / archives.BACKUPS).iterdir())
    assert scheduled
    for file in (*scheduled, *manual):
        assert file.read_bytes().startswith(b"age-encryption.org/") is (file.suffix == ".age")
        done = prepared_rostra().run(tmp_path, "snapshot", "inspect", *key_flags("key-file", directory), str(file))
        assert done.returncode == 0, done.stderr
        assert fixture.release in done.stdout
