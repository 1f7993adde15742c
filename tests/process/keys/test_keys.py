"""Keys, compare-and-set, locks and watches while servers are killed with -9, stopped by SIGSTOP and started again at random.

A model explains every response (``linearizable``), so no acknowledged write is lost, no read goes back and no lock has two holders. The
same clients ask the real Consul, which shows that they ask for no more than it promises.

``ROSTRA_CHAOS_S=300`` runs each for so many seconds; ``ROSTRA_CHAOS_SEED`` repeats the choices of a run.
"""

import os
import random
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..consensus.chaos import ON_ETCD, Chaos, on
from ..harness.defaults import QUICK_ELECTIONS
from ..harness.machines import Site, servers_in, started
from ..harness.program import Program
from .checks import broken_fences, miscounted, too_early, unexplained
from .clients import COUNTER, DELAYED_LOCK, LOCKS, Clients, Record
from .model import Kind
from .stores import GrpcStore, HttpStore, stores_of
from .watchers import Baton, BlockingQueries, Stream, Watcher

SECONDS = float(os.environ.get("ROSTRA_CHAOS_S", "5"))
RAFT = [("raft", 3), ("raft", 5)] if "ROSTRA_CHAOS_S" in os.environ else [("raft", 3)]
"""``consensus.test_chaos`` has five servers."""
SEED = int(os.environ.get("ROSTRA_CHAOS_SEED", random.randrange(10**6)))
NETWORK = "127.47.1"

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.timeout(180 + 4 * SECONDS)]


@pytest.mark.parametrize(("engine", "count"), [*RAFT, pytest.param("etcd", 3, marks=ON_ETCD)])
def test_keys_keep_their_promises_while_servers_die(tmp_path: Path, engine: str, count: int) -> None:
    streams = [Stream(), Stream()]
    with on(engine, tmp_path, SEED, count, [QUICK_ELECTIONS], network=NETWORK) as (servers, chaos):
        record = run_with_chaos(servers, chaos, [GrpcStore, HttpStore], [False, True], [*streams, BlockingQueries(), BlockingQueries()])
    check(record)
    assert too_early(record.of(DELAYED_LOCK)) == []
    assert {key: found for key in (*LOCKS, DELAYED_LOCK) if (found := broken_fences(record.seen_of(key)))} == {}
    last = {seen.key: seen.value for seen in record.seen}
    for stream in streams:
        assert stream.missed(record.written) == [], "each acknowledged value came as a change"
        assert {key: stream.present.get(key) for key in last} == last


@pytest.mark.interop("consul")
def test_the_real_consul_passes_too(tmp_path: Path) -> None:
    """Only with ``consistent``: a default read may miss a write for a moment after a leader was stopped. Its lock delay has gaps: it is
    checked before a command enters the log, so one that is under way when the session ends gets the lock. Without watchers: a blocking
    query goes back when a stopped leader continues."""
    servers = servers_in(tmp_path, 3, [QUICK_ELECTIONS], network=NETWORK, first_host=51, program=Program(["consul"]))
    check(run_with_chaos(servers, Chaos(servers, SEED), [HttpStore], [True], []))


def run_with_chaos(servers: Site, chaos: Chaos, kinds: Sequence[type], modes: Sequence[bool], watchers: Sequence[Watcher]) -> Record:
    stores = stores_of(servers.machines, kinds)
    with started(servers):
        api = servers.machines[0].api
        eventually(
            lambda: len(api.get("/v1/catalog/nodes").json()) == len(servers.machines), 30, "the nodes that sessions name are registered"
        )
        try:
            with Baton(servers.machines, stores, watchers, SEED) as baton, Clients(stores, SEED, modes) as clients:
                chaos.run(SECONDS)
                servers.wait_for_leader()
            clients.read_all()
        except BaseException as error:
            error.add_note("\n".join([f"seed {SEED}", *chaos.journal]))
            raise
        finally:
            for store in stores:
                store.close()
    print(f"seed {SEED}: {len(clients.record.calls)} calls, {baton.number} changes seen by every watcher")
    return clients.record


def check(record: Record) -> None:
    assert unexplained(record) == {}
    assert miscounted(record) == ""
    assert all(record.seen_of(key)[-1].session == "" for key in LOCKS), "no lock outlives its session"
    assert len(record.of(COUNTER, Kind.CAS)) > SECONDS, "so many calls are answered"
