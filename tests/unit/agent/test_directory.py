"""The data directory belongs to its owner, and each role's part to one process."""

import errno
import fcntl
import os
import socket
import stat
import uuid
from pathlib import Path
from types import SimpleNamespace

import pytest

from rostra.agent.directory import DataDirectory
from rostra.errors import RostraError
from tests.support.ports import free_port


def test_it_is_made_for_its_owner_only(tmp_path: Path) -> None:
    DataDirectory(tmp_path / "data", ["gossip"]).release()
    assert stat.S_IMODE((tmp_path / "data").stat().st_mode) == 0o700


def test_what_is_no_directory_is_said_to_be_none(tmp_path: Path) -> None:
    (tmp_path / "data").touch()
    with pytest.raises(RostraError, match="data is a file, not a directory"):
        DataDirectory(tmp_path / "data", [])


def test_one_that_was_there_keeps_its_mode(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """It may belong to another user, who alone may change it."""
    tmp_path.chmod(0o2775)
    DataDirectory(tmp_path, ["gossip"]).release()
    assert stat.S_IMODE(tmp_path.stat().st_mode) == 0o2775
    assert stat.S_IMODE((tmp_path / "gossip.lock").stat().st_mode) == 0o600
    assert not caplog.records


def test_one_that_everybody_can_write_to_causes_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    tmp_path.chmod(0o777)
    DataDirectory(tmp_path, [])
    (record,) = caplog.records
    assert vars(record)["advice"] == f"chmod o-w {tmp_path}"


def test_one_that_cannot_be_written_to_names_the_user_that_must_be_able_to(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "access", lambda *_, **__: False)
    with pytest.raises(RostraError, match=r"Permission denied: the user that rostra runs as \(\w+\) needs write permission"):
        DataDirectory(tmp_path, [])


def test_a_file_system_without_locks_is_not_another_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))

    monkeypatch.setattr(fcntl, "flock", refuse)
    DataDirectory(tmp_path, ["gossip"]).release()
    (record,) = caplog.records
    assert "has no locks" in record.message


def test_a_second_process_with_the_same_role_is_refused_by_name(tmp_path: Path) -> None:
    first = DataDirectory(tmp_path, ["gossip", "dns"])
    with pytest.raises(RostraError, match=r"the dns role is already running in another process \(\d+\)"):
        DataDirectory(tmp_path, ["catalog", "dns"])
    first.release()
    DataDirectory(tmp_path, ["dns"]).release()


def test_processes_with_other_roles_share_it(tmp_path: Path) -> None:
    first, second = DataDirectory(tmp_path, ["gossip"]), DataDirectory(tmp_path, ["dns"])
    first.release()
    second.release()


def test_the_node_id_is_made_once(tmp_path: Path) -> None:
    directory = DataDirectory(tmp_path, [])
    node_id = directory.node_id()
    assert str(uuid.UUID(node_id)) == node_id
    assert DataDirectory(tmp_path, []).node_id() == node_id


def test_a_broken_node_id_is_named(tmp_path: Path) -> None:
    (tmp_path / "node-id").write_text("me")
    with pytest.raises(RostraError, match="node-id: 'me' is not a UUID"):
        DataDirectory(tmp_path, []).node_id()


def test_gateways_share_the_sockets_of_their_ports_and_what_waits_there(tmp_path: Path) -> None:
    first, second = DataDirectory(tmp_path, ["gateway"]), DataDirectory(tmp_path, ["gateway"])
    assert [Path(each.socket("gateway")).name for each in (first, second)] == ["gateway.sock", "gateway-2.sock"]
    address = ("127.0.0.1", free_port("127.0.0.1"))
    old, new = (each.ports("gateway").port("HTTP port", *address, socket.SOCK_STREAM) for each in (first, second))
    with old, new, socket.create_connection(address) as client:
        old.close()
        first.release()
        new.setblocking(True)
        accepted, peer = new.accept()
        accepted.close()
        assert peer == client.getsockname()
        assert not second.ports("gateway").is_shared()
    with pytest.raises(RostraError, match="the gateway role is already running"):
        DataDirectory(tmp_path, ["local", "gateway"])
    second.release()


def test_a_read_only_volume_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "access", lambda *_, **__: False)
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_flag=os.ST_RDONLY))
    with pytest.raises(RostraError, match="Read-only file system"):
        DataDirectory(tmp_path, ["dns"])


def test_an_unchanged_node_id_needs_no_free_space(tmp_path: Path) -> None:
    directory, node_id = DataDirectory(tmp_path, []), str(uuid.uuid4())
    directory.node_id()
    directory.store_node_id(node_id)
    (tmp_path / "node-id.new").mkdir()  # makes writes fail
    directory.store_node_id(node_id)
    assert directory.node_id() == node_id
