"""What a node does with its former Raft log, and with the files for etcd, before its log is on etcd."""

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from rostra.agent.compose.etcd import FORMER_LOG_DIRECTORY, FormerLog, _read_password, _read_pems
from rostra.config.settings import Etcd
from rostra.errors import ConfigError, RostraError
from rostra.etcd.wire_pb2 import KeyValue, RangeRequest, RangeResponse

NO_FILES = dict.fromkeys(("prefix", "ca_file", "cert_file", "key_file", "user", "password_file"), "")
NOTHING = Etcd(engine="etcd", endpoints=("a:1",), **NO_FILES, compact=False, first_index=0)


class Members:
    """An etcd that has a log, or none."""

    def __init__(self, *, has_log: bool) -> None:
        self._keys = {b"/ours/cluster"} if has_log else set()

    async def range(self, request: RangeRequest) -> RangeResponse:
        return RangeResponse(kvs=[KeyValue(key=request.key)] if request.key in self._keys else [])


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """The data directory of a server with a Raft log."""
    (tmp_path / "consensus").mkdir()
    (tmp_path / "consensus" / "log.mdb").write_bytes(b"log")
    return tmp_path


async def test_a_server_with_a_raft_log_begins_no_log_on_etcd_unasked(directory: Path) -> None:
    with pytest.raises(ConfigError, match=r"etcd has no log at /ours/.*etcd.first_index"):
        await FormerLog(directory, Members(has_log=False), "/ours/", may_create_log=False).set_aside()
    assert (directory / "consensus" / "log.mdb").exists()


@pytest.mark.parametrize(("has_log", "may_begin"), [(True, False), (False, True)])
async def test_the_raft_log_is_put_aside_once_the_log_is_on_etcd(directory: Path, has_log: bool, may_begin: bool) -> None:
    former = FormerLog(directory, Members(has_log=has_log), "/ours/", may_create_log=may_begin)
    await former.set_aside()
    assert (directory / FORMER_LOG_DIRECTORY / "log.mdb").read_bytes() == b"log"
    assert not (directory / "consensus").exists()
    await former.set_aside()


async def test_a_former_log_is_not_overwritten(directory: Path) -> None:
    (directory / FORMER_LOG_DIRECTORY).mkdir()
    with pytest.raises(RostraError, match="already exists"):
        await FormerLog(directory, Members(has_log=True), "/ours/", may_create_log=False).set_aside()


@pytest.mark.parametrize("subdirectory", ["raft", "consensus"])
async def test_a_recovery_of_raft_is_refused(directory: Path, subdirectory: str) -> None:
    (directory / subdirectory).mkdir(exist_ok=True)
    (directory / subdirectory / "peers.json").write_text("[]")
    with pytest.raises(ConfigError, match=r"peers.json: applies only to the built-in Raft"):
        await FormerLog(directory, Members(has_log=True), "/ours/", may_create_log=True).set_aside()


def test_files_that_cannot_be_used_are_named(tmp_path: Path) -> None:
    missing, junk = tmp_path / "missing", tmp_path / "junk"
    with pytest.raises(ConfigError, match=r"etcd.password_file: .*missing: No such file"):
        _read_password(str(missing))
    junk.write_bytes(b"\xff")
    with pytest.raises(ConfigError, match=r"etcd.password_file: .*junk: is not UTF-8"):
        _read_password(str(junk))
    junk.write_text("word\n")
    assert _read_password(str(junk)) == "word"
    with pytest.raises(ConfigError, match=r"etcd.ca_file: .*missing: No such file"):
        _read_pems(msgspec.structs.replace(NOTHING, ca_file=str(missing)))
    with pytest.raises(ConfigError, match=r"etcd: .*junk"):
        _read_pems(msgspec.structs.replace(NOTHING, ca_file=str(junk)))
    assert not _read_pems(NOTHING)


@pytest.mark.ci
def test_an_agent_on_raft_imports_nothing_of_etcd() -> None:
    built = ("gossip", "consensus", "catalog", "local", "dns", "gateway")
    modules = ", ".join(["rostra.agent.main", "rostra.consensus.raft.role", *(f"rostra.agent.compose.{each}" for each in built)])
    script = f"import sys, {modules}; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert not [name for name in done.stdout.split() if name.startswith(("rostra.consensus.etcd", "rostra.etcd"))]
