"""Saving manually in a cluster that seals."""

from pathlib import Path

import httpx
import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.process.harness.program import prepared_rostra

pytestmark = pytest.mark.process


def test_only_a_sealed_file_has_the_secrets(tmp_path: Path) -> None:
    key, sealed, plain = tmp_path / "backup.key", tmp_path / "sealed.snap", tmp_path / "plain.snap"
    recipient = prepared_rostra().run(tmp_path, "snapshot", "keygen", str(key)).stdout.strip()
    with site_in(tmp_path, f'-hcl=backup {{ to = "" seal_to = "{recipient}" }}') as site:
        server = site.first("first")
        assert "file exists" in server.run("snapshot", "keygen", str(key)).stderr
        assert (key.stat().st_mode & 0o777, recipient in key.read_text()) == (0o600, True)

        assert server.cli("snapshot", "save", f"-key-file={key}", str(sealed)).startswith("Saved and verified")
        assert server.cli("snapshot", "save", str(sealed)).startswith("Saved sealed (encrypted) snapshot")
        assert "is encrypted" in server.run("snapshot", "inspect", str(sealed)).stderr
        assert "the authority's key" in server.cli("snapshot", "inspect", f"-key-file={key}", str(sealed))
        refused = httpx.put(f"http://{server.api.address}/v1/snapshot?token={site.token}", content=sealed.read_bytes(), timeout=SOON_S)
        assert (refused.status_code, "is encrypted" in refused.text) == (400, True)

        assert "does not have the CA key" in server.cli("snapshot", "save", "-plain", str(plain))
        plain.write_bytes(server.api.get("/v1/snapshot").content)
        assert "authority" not in server.cli("snapshot", "inspect", str(plain))
        assert "Records" in server.run("move", "diff", "-format=json", f"-key-file={key}", str(sealed), str(plain)).stdout
