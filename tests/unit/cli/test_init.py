"""``rostra init``."""

import errno
import os
import stat
from pathlib import Path

import msgspec
import pytest

from rostra.agent.tls.authority import fingerprint
from rostra.common.admission.cluster_file import read_cluster_file
from rostra.common.admission.invitation import Invite, read_invitation

from .conftest import FakeAgent, Rostra


def contents(directory: Path) -> dict[str, bytes]:
    return {each.name: each.read_bytes() for each in directory.iterdir()}


def test_the_files_fit_together_are_private_and_need_no_agent(rostra: Rostra, agent: FakeAgent, tmp_path: Path) -> None:
    directory = tmp_path / "new" / "secrets"
    done = rostra("init", "-servers=a.example, b:9303,::1", "-servers=[::2]:1", "-datacenter=East", "-domain=Example", str(directory))
    assert (done.code, done.err, agent.requests) == (0, "", [])
    files = contents(directory)
    assert set(files) == {"cluster.json", "invite", "admin.env", "authority.pem", "backup.key"}
    assert [stat.S_IMODE(each.stat().st_mode) for each in (directory, *directory.iterdir())] == [0o700, *[0o600] * 5]

    cluster, servers = read_cluster_file(files["cluster.json"]), ("a.example:8303", "b:9303", "[::1]:8303", "[::2]:1")
    tokens, authority = cluster.tokens, fingerprint(files["authority.pem"])
    assert read_invitation(files["invite"].decode()) == Invite(servers, authority, tokens.client_invitation, False, 0, "east", "example.")
    assert cluster.invite(for_servers=True) == Invite(servers, authority, tokens.server_invitation, True, 0, "east", "example.")
    assert files["admin.env"].decode() == f"export CONSUL_HTTP_TOKEN={tokens.management}\n"
    assert f"public key: {cluster.cluster_secrets.seal_to}\n" in files["backup.key"].decode()
    assert b"AGE-SECRET-KEY" not in files["cluster.json"]
    assert "away from the servers" in done.out
    assert "-retry-join" not in done.out
    assert tokens.management not in done.out + repr(cluster)


def test_without_a_seal_there_is_no_key_and_without_servers_the_next_steps_join(rostra: Rostra, tmp_path: Path) -> None:
    done = rostra("init", "-no-seal", str(tmp_path))
    assert "backup.key" not in contents(tmp_path)
    assert read_cluster_file(contents(tmp_path)["cluster.json"]).cluster_secrets.seal_to == ""
    assert done.out.count("-retry-join") == 2
    assert "not sealed" in done.out


def test_a_changed_library_does_not_make_the_cluster_file_incomplete(rostra, tmp_path, monkeypatch):
    rostra("init", str(tmp_path))
    monkeypatch.setattr(msgspec, "convert", lambda: None)
    with pytest.raises(TypeError, match="positional argument"):
        read_cluster_file(contents(tmp_path)["cluster.json"])


@pytest.mark.parametrize("name", ["cluster.json", "backup.key"])
def test_no_file_is_overwritten(rostra: Rostra, tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text("mine")
    done = rostra("init", str(tmp_path))
    assert (done.code, contents(tmp_path)) == (1, {name: b"mine"})
    assert f"{name} already exists" in done.err


def test_a_full_disk_leaves_nothing(rostra: Rostra, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def sync(descriptor: int) -> None:
        if (tmp_path / "secrets" / "authority.pem").exists():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", sync)
    done = rostra("init", str(tmp_path / "secrets"))
    assert (done.code, list(tmp_path.iterdir())) == (1, [])
    assert "no space left" in done.err.lower()


@pytest.mark.parametrize(
    "flag",
    ["-servers=a,,b", "-servers=a:0", "-servers=a b", "-servers=https://a", "-datacenter=a.b", "-domain=a..b", f"-domain={'a' * 54}"],
)
def test_a_bad_value_is_named_and_nothing_is_written(rostra: Rostra, tmp_path: Path, flag: str) -> None:
    done = rostra("init", flag, str(tmp_path / "secrets"))
    assert (done.code, list(tmp_path.iterdir())) == (1, [])
    assert flag.partition("=")[0] in done.err


def test_the_directory_is_required(rostra: Rostra) -> None:
    assert "rostra init DIR" in rostra("init").err
