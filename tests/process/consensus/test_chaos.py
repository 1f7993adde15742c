"""Real servers killed with -9, stopped by SIGSTOP and started again at random while clients write and read.

``ROSTRA_CHAOS_S=300`` runs each for so many seconds; ``ROSTRA_CHAOS_SEED`` repeats the choices of a run.
"""

import os
import random
from pathlib import Path

import pytest

from tests.process.harness.defaults import QUICK_ELECTIONS
from tests.process.harness.machines import Machine, Site
from tests.support.waiting import eventually

from .chaos import ON_ETCD, Chaos, on
from .committed import Log, log_of
from .load import Load, check_reads, log_indexes

SECONDS = float(os.environ.get("ROSTRA_CHAOS_S", "10"))
RAFT = [("raft", 3), ("raft", 5)] if "ROSTRA_CHAOS_S" in os.environ else [("raft", 5)]
"""The test with snapshots, and those of keys, have three servers."""
SEED = int(os.environ.get("ROSTRA_CHAOS_SEED", random.randrange(10**6)))

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.timeout(120 + 4 * SECONDS)]

ALL_OF_THE_LOG = "-hcl=raft_snapshot_threshold = 100000000"
SNAPSHOTS = '-hcl=raft_snapshot_threshold = 100 raft_snapshot_interval = "1s" raft_trailing_logs = 50'


@pytest.mark.parametrize(("engine", "count"), [*RAFT, pytest.param("etcd", 3, marks=ON_ETCD)])
def test_every_acknowledged_write_is_on_every_server_in_the_same_order_and_reads_never_go_back(
    tmp_path: Path, engine: str, count: int
) -> None:
    with on(engine, tmp_path, SEED, count, [QUICK_ELECTIONS, ALL_OF_THE_LOG], first_host=31) as (servers, chaos):
        check_the_log(servers, chaos)


def check_the_log(servers: Site, chaos: Chaos) -> None:
    try:
        servers.start()
        with Load(servers.machines, SEED, often=1) as load:
            chaos.run(SECONDS)
            eventually(lambda: load.is_worth_the_name(SECONDS / 3), 60, "so many calls are answered, on a busy machine only now")
        logs = final_logs(servers)
        first = logs["s1"]
        for name, log in logs.items():
            assert log.base == 0
            assert log.entries == first.entries, f"the log of {name} differs from that of s1"
        index_of = log_indexes(first)
        assert [name for name in load.record.acknowledged if name not in index_of] == []
        check_reads(load.record, index_of)
        print(f"seed {SEED}:", describe(load), f"{len(first.entries)} entries, last term {first.entries[-1].term}")
    except BaseException as error:
        error.add_note("\n".join([f"seed {SEED}", *chaos.journal]))
        raise
    finally:
        servers.stop()


@pytest.mark.parametrize("engine", ["raft", pytest.param("etcd", marks=ON_ETCD)])
def test_the_same_with_snapshots_taken_and_sent_all_the_time(tmp_path: Path, engine: str) -> None:
    with on(engine, tmp_path, SEED, 3, [QUICK_ELECTIONS, SNAPSHOTS], first_host=41) as (servers, chaos):
        check_the_catalogs(servers, chaos)


def check_the_catalogs(servers: Site, chaos: Chaos) -> None:
    try:
        servers.start()
        with Load(servers.machines, SEED, often=1) as load:
            chaos.run(SECONDS)
            eventually(lambda: all(has_snapshot(server) for server in servers.machines), 60, "every server has a snapshot")
        logs = final_logs(servers)
        assert all(log.base > 0 for log in logs.values())
        newest = max(log.base for log in logs.values())
        tails = {name: [entry for entry in log.entries if entry.index > newest] for name, log in logs.items()}
        assert all(tail == tails["s1"] for tail in tails.values())
        for server in servers.machines:
            nodes = {node["Node"] for node in server.api.get("/v1/catalog/nodes").json()}
            lost = [name for name in load.record.acknowledged if name.startswith("w-") and name not in nodes]
            assert lost == [], f"acknowledged, and not in the catalog of {server.name}"
        print(f"seed {SEED}:", describe(load))
    except BaseException as error:
        error.add_note("\n".join([f"seed {SEED}", *chaos.journal]))
        raise
    finally:
        servers.stop()


def has_snapshot(server: Machine) -> bool:
    """The empty one with which a log begins has term 1."""
    return int(server.api.get("/v1/agent/self").json()["Stats"]["raft"]["last_snapshot_term"]) > 1


def final_logs(servers: Site) -> dict[str, Log]:
    """Every server's log up to a write that was made when all was over."""
    leader = servers.wait_for_leader()
    eventually(lambda: leader.api.put("/v1/catalog/register", {"Node": "last", "Address": "127.0.0.1"}).status_code == 200, 20)
    end = log_of(leader).end
    logs = {}
    for server in servers.machines:

        def whole(server: Machine = server) -> Log | None:
            return log if (log := log_of(server)).end >= end else None

        logs[server.name] = eventually(whole, 30, f"{server.name} has all up to {end}")
    return {name: Log(log.base, [entry for entry in log.entries if entry.index <= end]) for name, log in logs.items()}


def describe(load: Load) -> str:
    record = load.record
    return f"{len(record.acknowledged)} writes acknowledged, {len(record.failed)} not, {len(record.reads)} reads"
