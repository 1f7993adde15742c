"""Files that people save manually mean the same in the encodings of all systems."""

from pathlib import Path

import pytest

from rostra.agent.compose.etcd import _read_password
from rostra.agent.directory import DataDirectory
from rostra.agent.tls.material import read_material, utc_now
from rostra.client.settings import Settings
from rostra.config import load

from ..local.checks.conftest import make_certificate

pytestmark = pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
UUID = "11111111-2222-3333-4444-555555555555"


def save(path: Path, text: str, encoding: str) -> str:
    path.write_bytes(text.replace("\n", "\r\n").encode(encoding))
    return str(path)


def test_certificates_and_keys(tmp_path: Path, encoding: str) -> None:
    paths = make_certificate(tmp_path, "localhost", valid_until_days=1)
    files = f'ca_file = "{paths[0]}" cert_file = "{paths[0]}" key_file = "{paths[1]}"'
    settings = load(["-dev", f"-hcl=tls {{ https {{ {files} }} }}"], {}).settings.tls.https
    plain = read_material("tls.https", settings, utc_now())
    for path in paths:
        save(path, path.read_text(), encoding)
    assert read_material("tls.https", settings, utc_now()) == plain


def test_the_password_for_etcd(tmp_path: Path, encoding: str) -> None:
    assert _read_password(save(tmp_path / "password", "sécret \n", encoding)) == "sécret "


def test_the_token_of_a_program(tmp_path: Path, encoding: str) -> None:
    assert Settings(token_file=save(tmp_path / "token", f"{UUID}\n", encoding)).read_token() == UUID


def test_the_node_id(tmp_path: Path, encoding: str) -> None:
    save(tmp_path / "node-id", f"{UUID}\n", encoding)
    assert DataDirectory(tmp_path, ()).node_id() == UUID
