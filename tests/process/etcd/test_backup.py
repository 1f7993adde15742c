"""An etcd that was restored from an older backup has less of the log than the servers know."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..consensus.servers import Server
from .cluster import PREFIX, both

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl", "etcdutl")]


def nodes(server: Server) -> set[str]:
    answer = server.api.get("/v1/catalog/nodes?stale")
    return {node["Node"] for node in answer.json()}


def register(server: Server, name: str) -> int:
    return server.api.put("/v1/catalog/register", {"Node": name, "Address": "10.0.0.1"}).status_code


def test_servers_wait_for_a_decision_and_then_begin_anew_from_the_backup(tmp_path: Path) -> None:
    with both(tmp_path) as (etcd, servers):
        first = servers["s1"]
        assert register(first, "before") == 200
        etcd.save(tmp_path / "backup")
        assert register(first, "after") == 200
        etcd.restore(tmp_path / "backup")
        for server in servers.all:
            eventually(lambda server=server: "restored from an older backup" in server.running().output, 20, "the log says what happened")
        assert register(first, "lost") == 500
        etcd.ctl("del", f"{PREFIX}cluster")
        for server in servers.all:
            eventually(lambda server=server: register(server, f"by-{server.name}") == 200, 30, "writes go on")
        expected = {"before", *(f"by-{name}" for name in ("s1", "s2", "s3")), "s1", "s2", "s3"}
        for server in servers.all:
            eventually(lambda server=server: nodes(server) == expected, 10, "every catalog has what the backup had")
