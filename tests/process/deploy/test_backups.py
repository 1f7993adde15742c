"""Backups between this version and the released one: its files, its commands and its servers."""

from pathlib import Path

import pytest

from rostra.common.backup.archive import ArchiveReader
from tests.support.waiting import eventually

from ...unit.common.backup.consul_files import consuls_file, key
from ..harness.fleet import AGENTS, Fleet
from ..harness.program import prepared_rostra
from .previous import NoHistory, commit_of, prepared_version

pytestmark = pytest.mark.process


def is_in_consuls_format(file: Path) -> bool:
    reader = ArchiveReader()
    list(reader.feed(file.read_bytes()))
    return reader.is_consul_format


def test_a_cluster_of_both_versions_saves_and_restores_or_says_why_not(tmp_path: Path) -> None:
    try:
        released, this = prepared_version(commit_of("0.2.0")), prepared_rostra()
    except NoHistory as reason:
        pytest.skip(str(reason))
    fleet = Fleet(tmp_path, AGENTS, block=176)
    old, new, _ = fleet.servers
    old.program = released
    file = tmp_path / "backup.snap"
    try:
        for server in fleet.servers:
            server.start_one("agent")
        fleet.leader()
        eventually(lambda: new.api.put("/v1/kv/k", "saved").status_code == 200, 60, "keys can be written")

        for command, saver, restorer in ((released, old, new), (released, new, old), (this, old, old), (this, new, new)):
            saved = command.run(tmp_path, "snapshot", "save", f"-http-addr={saver.http_address}", str(file))
            assert saved.returncode == 0, saved.stderr
            assert is_in_consuls_format(file) is (command is this and saver is new)
            assert ("Consul cannot restore this file" in saved.stderr) is (command is this and saver is old)
            assert new.api.put("/v1/kv/k", "later").status_code == 200
            restored = command.run(tmp_path, "snapshot", "restore", f"-http-addr={restorer.http_address}", str(file))
            assert (restored.stdout, restored.stderr) == ("Restored snapshot\n", "")
            assert [server.api.get("/v1/kv/k?raw").json() for server in fleet.servers] == ["saved"] * 3

        file.write_bytes(consuls_file(key("k", Value="1")))
        refusals = [this.run(tmp_path, "snapshot", "restore", f"-http-addr={each.http_address}", str(file)).stderr for each in (old, new)]
        assert "perhaps of Consul" in refusals[0]
        assert f"{old.node} supports only level 2" in refusals[1] or "the leader understands level 2" in refusals[1]
        assert new.api.get("/v1/kv/k?raw").json() == "saved"
    finally:
        for server in fleet.servers:
            server.stop()
