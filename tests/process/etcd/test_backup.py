"""An etcd that was restored from an older backup has less of the log than the servers know."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from rostra.consensus.etcd.follow import RESTORED_POLL_INTERVAL_S
from tests.support.sizes import sized
from tests.support.waiting import Stopwatch, eventually

from ..harness import etcd as harness
from ..harness.machines import Machine, started
from .cluster import PREFIX, USER, both, on_etcd
from .keys import store

pytestmark = [pytest.mark.ci, pytest.mark.process, pytest.mark.interop("etcd", "etcdctl", "etcdutl")]

STOPS = "etcd no longer has entry"


def nodes(server: Machine) -> set[str]:
    response = server.api.get("/v1/catalog/nodes?stale")
    return {node["Node"] for node in response.json()}


def register(server: Machine, name: str) -> int:
    return server.api.put("/v1/catalog/register", {"Node": name, "Address": "10.0.0.1"}).status_code


def test_servers_wait_for_a_decision_and_then_begin_anew_from_the_backup(tmp_path: Path) -> None:
    with both(tmp_path) as (etcd, servers):
        first = servers["s1"]
        etcd.switch_auth_on(PREFIX, *USER)  # etcd holds a call with a login token from before the restore for ever
        assert register(first, "before") == 200
        etcd.save(tmp_path / "backup")
        assert register(first, "after") == 200
        eventually(lambda: all("after" in nodes(server) for server in servers.machines), 20, "every server is ahead of the backup")
        etcd.restore(tmp_path / "backup")
        for server in servers.machines:
            eventually(lambda server=server: "restored from an older backup" in server.process.output, 20, "the log says what happened")
        assert register(first, "lost") == 500
        etcd.ctl("del", f"{PREFIX}cluster")
        for server in servers.machines:
            eventually(lambda server=server: register(server, f"by-{server.name}") == 200, 30, "writes go on")
        expected = {"before", *(f"by-{name}" for name in ("s1", "s2", "s3")), "s1", "s2", "s3"}
        for server in servers.machines:
            eventually(lambda server=server: nodes(server) == expected, 10, "every catalog has what the backup had")


def keys(server: Machine, prefix: str) -> set[str] | None:
    """None if the server does not serve."""
    response = server.api.get(f"/v1/kv/{prefix}?keys&consistent", within_s=10)
    return None if response.status_code == 500 else set(response.json() if response.status_code == 200 else ())


@pytest.mark.timeout(1800)
def test_no_two_serving_servers_differ_after_a_restore_and_the_restart_of_one(tmp_path: Path) -> None:
    """The restarted server goes on with the older log. Its writes reach and pass the position where the other one has stopped."""
    flags = ['-hcl=performance { rpc_hold_timeout = "1s" }']
    with (
        harness.started(harness.Etcd(tmp_path, 1)) as etcd,
        started(on_etcd(tmp_path, etcd, flags, count=2)) as servers,
        ThreadPoolExecutor(4) as writers,
    ):
        for number in range(sized(2, full=30)):
            servers.wait_for_voters(2)
            restarted = servers.wait_for_leader()
            (waiting,) = (server for server in servers.machines if server is not restarted)
            stops = waiting.process.output.count(STOPS)
            prefix, backup = f"{number}/", tmp_path / f"backup-{number}"
            store(waiting, f"{prefix}kept")
            etcd.save(backup)
            lost, new = ({f"{prefix}{name}-{each}" for each in range(count)} for name, count in (("lost", 40), ("new", 80)))
            for key in lost:
                store(waiting, key)
            restarted.kill()
            etcd.restore(backup)
            restarted.start()
            eventually(lambda waiting=waiting, stops=stops: waiting.process.output.count(STOPS) > stops, 30, "the other one stops")
            list(writers.map(partial(store, restarted), new))
            expected, watch = new | {f"{prefix}kept"}, Stopwatch()
            while watch.elapsed_s < 2 * RESTORED_POLL_INTERVAL_S:  # it polls etcd again
                assert keys(waiting, prefix) in (None, expected), f"round {number}"
            etcd.ctl("del", f"{PREFIX}cluster")
            for server in servers.machines:
                eventually(lambda server=server, prefix=prefix, expected=expected: keys(server, prefix) == expected, 30, "both are equal")
