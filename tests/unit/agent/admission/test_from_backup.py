"""What ``-init-from BACKUP`` leaves in the data directory before the roles start."""

from pathlib import Path

import pytest

from rostra.agent.admission.from_backup import pending_backup, secrets_in_backup
from rostra.agent.admission.keys import new_authority
from rostra.agent.admission.startup import ensure_admitted
from rostra.agent.tls.authority import fingerprint
from rostra.catalog.backup.backup import Backup
from rostra.catalog.core.state import CatalogState
from rostra.common.admission.directory import AdmissionDirectory, NodeCredentials
from rostra.common.backup.seal import new_key, seal
from rostra.common.model.admission import ClusterSecrets
from rostra.config import Loaded, load
from rostra.errors import RostraError

AUTHORITY = new_authority()
CLUSTER_SECRETS = ClusterSecrets(
    AUTHORITY.certificate.decode(), AUTHORITY.key.decode(), (bytes(32),), "consul.", epoch=7, ancestors=("older",)
)
FILE = b"".join(Backup(CatalogState(), "lost", "east", in_consuls_format=True, cluster_secrets=CLUSTER_SECRETS).file())


def starting(directory: Path, file: bytes, *flags: str, **env: str) -> Loaded:
    (directory / "last.snap").write_bytes(file)
    return load(["-server", "-init", "-bind=127.0.0.1", f"-init-from={directory}/last.snap", f"-data-dir={directory}/data", *flags], env)


def test_a_sealed_backup_is_copied_as_a_plain_one_that_only_its_owner_reads(tmp_path: Path) -> None:
    private, public = sorted(new_key())
    (key := tmp_path / "backup.key").write_text(private)
    sealed = b"".join(seal([FILE], public))
    with pytest.raises(RostraError, match="-backup-key-file"):
        secrets_in_backup(starting(tmp_path, sealed))
    for loaded in (starting(tmp_path, sealed, f"-backup-key-file={key}"), starting(tmp_path, sealed, ROSTRA_BACKUP_KEY_FILE=str(key))):
        assert secrets_in_backup(loaded) == (CLUSTER_SECRETS, "east", (0, 0, False))
        (copy,) = (tmp_path / "data" / "admission").iterdir()
        assert (copy.read_bytes(), copy.stat().st_mode & 0o077) == (FILE, 0)


@pytest.mark.parametrize(
    ("file", "flags", "problem"),
    [
        (FILE[:-20], (), "the snapshot"),
        (b"".join(Backup(CatalogState(), "open", "east").file()), (), "contains no CA"),
        (FILE, ("-datacenter=west",), "was saved with datacenter east"),
    ],
    ids=["cut off", "no secrets", "datacenter"],
)
def test_a_refused_backup_leaves_nothing(file: bytes, flags: tuple[str, ...], problem: str, tmp_path: Path) -> None:
    with pytest.raises(RostraError, match=f"-init-from .*last.snap: .*{problem}"):
        secrets_in_backup(starting(tmp_path, file, *flags))
    assert list((tmp_path / "data" / "admission").iterdir()) == []


@pytest.mark.parametrize("begun", ["from the backup", "with -init", "with an invitation"])
def test_only_the_server_that_has_begun_from_a_copy_restores_it(begun: str, tmp_path: Path) -> None:
    loaded, directory = starting(tmp_path, FILE), AdmissionDirectory(tmp_path / "data")
    secrets_in_backup(loaded)
    (copy,) = directory.path.iterdir()
    own = b"another" if begun == "with -init" else fingerprint(AUTHORITY.certificate)
    is_first = begun != "with an invitation"
    directory.write_credentials(
        NodeCredentials(node="n", datacenter="east", domain="consul.", is_server=True, is_first=is_first, fingerprint=own, token="t")
    )
    assert (pending_backup(loaded.settings), copy.exists()) == (((copy, "lost"), True) if begun == "from the backup" else (None, False))


async def test_the_log_points_to_the_recovery_steps(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    await ensure_admitted(starting(tmp_path, FILE), None)
    assert ("continue with the recovery steps" in caplog.text, "rostra invite" in caplog.text) == (True, False)
