"""Running peers of 0.11, which this version refuses, and clusters of 0.11 that stop before their upgrade."""

import re
import signal

import pytest

from rostra.version import OLDEST_PEER, VERSION
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import FIVE
from ..harness.machines import site_in
from ..harness.program import prepared_rostra
from .load import Load
from .rolling import ETCD, RAFT, rolling_in

pytestmark = pytest.mark.process

NEEDS_ETCD = pytest.mark.interop("etcd", "etcdctl")
ON_ETCD = pytest.param(ETCD, marks=NEEDS_ETCD)
SHORT_HOLD = '-hcl=performance { rpc_hold_timeout = "1s" }'
REFUSAL = {RAFT: r"refusing Raft messages.*server s\d", ETCD: r"waiting for an old server to stop.*server s\d"}
"""What a new server logs beside old ones."""
BOTH_VERSIONS = rf"runs (rostra 0\.11\.0|a rostra before {OLDEST_PEER}), and rostra {VERSION} works only with {OLDEST_PEER} or later"


def logs_refusal(source, start):
    """Waits for a line of a machine or a process that names both versions after the pattern ``start``."""
    eventually(lambda: re.search(f"{start}.* {BOTH_VERSIONS}", source.output), SOON_S, f"the log has {start}")


def status_names(machine, *peers):
    def names_them():
        done = machine.run("status")
        row = re.search(f"versions critical rostra {VERSION} .* refuses (.*?) To do", " ".join(done.stdout.split()))
        assert row, done.stdout
        return done.returncode == 2 and all(f"{peer} (0.11.0)" in row[1] for peer in peers)

    eventually(names_them, SOON_S, f"rostra status names {peers}")


def store(machine, value):
    eventually(lambda: machine.api.put("/v1/kv/key", value).json() is True, SOON_S, f"{machine.name} stores the key")


def assert_fails_or_has(machine, value, query=""):
    """A refused peer must not report the key as missing, or with an earlier value."""
    response = machine.api.get(f"/v1/kv/key?raw{query}", within_s=SOON_S)
    assert response.is_server_error or (response.is_success and response.json() == value), (response, response.text)


@pytest.mark.parametrize("engine", [pytest.param(RAFT, marks=pytest.mark.ci), ON_ETCD])
def test_an_old_server_never_joins_new_ones(tmp_path, too_old, engine):
    with rolling_in(tmp_path, SHORT_HOLD, engine=engine) as cluster:
        cluster.start(prepared_rostra())
        leader = cluster.leader()
        store(leader, 1)
        old = cluster.site.machine("old", "-server").start(program=too_old)
        logs_refusal(leader, "server old")
        status_names(leader, "old")
        store(leader, 2)
        if engine == RAFT:
            logs_refusal(leader, f"the server at {old.host}")
            assert_fails_or_has(old, 2)
        else:
            assert old.process.wait(SOON_S) == 1
            assert "run the version that the other servers run" in old.output
        assert {each["Node"] for each in leader.api.get("/v1/operator/raft/configuration").json()["Servers"]} == {"s1", "s2", "s3"}


@pytest.mark.parametrize("engine", [RAFT, ON_ETCD])
def test_a_new_server_takes_no_part_beside_old_ones_and_harms_nothing(tmp_path, too_old, engine):
    with rolling_in(tmp_path, engine=engine) as cluster:
        cluster.start(too_old)
        leader = cluster.leader()
        store(leader, 1)
        with Load(cluster.servers) as load:
            new = cluster.site.machine("new", "-server", SHORT_HOLD).start()
            logs_refusal(new, REFUSAL[engine])
            if engine == RAFT:
                logs_refusal(leader, "peer refuses messages")
            status_names(new, "s1", "s2", "s3")
            store(leader, 2)
            assert_fails_or_has(new, 2)
            assert new.api.put("/v1/kv/key", 3, within_s=SOON_S).is_server_error
            load.wait_for_more()
        assert leader.api.get("/v1/kv/key?raw").json() == 2
        assert leader.voters() == {"s1", "s2", "s3"}
        assert load.failed + load.losses(cluster.servers) == []


@pytest.mark.parametrize("order", ["leader last", "leader first"])
@pytest.mark.parametrize("engine", [RAFT, ON_ETCD])
def test_a_rolling_upgrade_despite_the_refusals_loses_no_write_and_no_lock(tmp_path, too_old, engine, order):
    """Requests may fail. The first new server misses the writes of the other two."""
    with rolling_in(tmp_path, SHORT_HOLD, engine=engine) as cluster:
        cluster.start(too_old)
        first, second, third = cluster.leader_last()[:: 1 if order == "leader last" else -1]
        with Load(cluster.servers) as load:
            load.wait_for_more()
            first.stop().start(program=prepared_rostra())
            logs_refusal(first, REFUSAL[engine])
            load.wait_for_more()
            second.stop().start(program=prepared_rostra())
            status_names(second, third.name)
            load.wait_for_more()  # by the two new servers on Raft, and by the old one on etcd
            store(second if engine == RAFT else third, 1)
            for server in cluster.servers:
                assert_fails_or_has(server, 1)
            third.stop()
            cluster.start(prepared_rostra(), [third])
            for server in cluster.servers:
                cluster.wait_until_serving(server)
            load.wait_for_more()
        assert load.losses(cluster.servers) == []


@pytest.mark.parametrize(
    ("engine", "is_killed", "returning"),
    [
        (RAFT, False, 3),
        (RAFT, True, 3),
        (RAFT, False, 2),
        pytest.param(ETCD, False, 3, marks=NEEDS_ETCD),
        pytest.param(ETCD, True, 3, marks=NEEDS_ETCD),
    ],
    ids=["raft", "raft after a kill", "raft with two of three", "etcd", "etcd after a kill"],
)
def test_an_old_cluster_that_stops_completely_starts_with_this_version(tmp_path, too_old, engine, is_killed, returning):
    with rolling_in(tmp_path, engine=engine) as cluster:
        cluster.start(too_old)
        returned = cluster.leader_last()[:returning]
        with Load(cluster.servers) as load:
            load.wait_for_more()
        for server in cluster.servers:
            server.process.send(signal.SIGKILL if is_killed else signal.SIGTERM)
        for server in cluster.servers:
            server.process.wait(SOON_S)
        cluster.start(prepared_rostra(), returned)
        store(returned[0], 1)
        assert load.losses(returned) == []
        assert "versions" not in returned[0].run("status").stdout


def test_old_processes_exit_beside_a_new_gossip_process_and_return_with_this_version(tmp_path, too_old):
    with site_in(tmp_path, SHORT_HOLD) as site:
        server = site.machine("server", "-server", "-bootstrap").start(roles=FIVE, program=too_old)
        store(server, 1)
        gossip, *others = server.processes
        gossip.send(signal.SIGTERM)
        gossip.wait(SOON_S)
        gossip = server.start(roles=["gossip"], program=prepared_rostra()).process
        for role, process in zip(FIVE[1:], others, strict=True):
            assert process.wait(SOON_S) == 1
            logs_refusal(process, f"the {role} process")
            logs_refusal(gossip, f"the {role} process")

        server.start(roles=["gateway"]).responds()
        assert_fails_or_has(server, 1)
        eventually(lambda: "catalog is down" in " ".join(server.run("status").stdout.split()), SOON_S, "rostra status names the catalog")
        server.start(roles=["consensus", "catalog", "dns"])
        eventually(lambda: server.api.get("/v1/kv/key?raw").json() == 1, SOON_S, "the node has its data")


def test_new_processes_exit_beside_an_old_gossip_process(tmp_path, too_old):
    with site_in(tmp_path) as site:
        server = site.machine("server", "-server", "-bootstrap").start(roles=FIVE, program=too_old)
        store(server, 1)
        for role, process in list(zip(FIVE, server.processes, strict=True))[1:]:
            process.send(signal.SIGTERM)
            process.wait(SOON_S)
            server.start(roles=[role], program=prepared_rostra())
            assert re.search(f"the gossip process {BOTH_VERSIONS}", server.refusal())
            server.start(roles=[role], program=too_old)
            eventually(lambda: server.api.get("/v1/kv/key?raw").json() == 1, SOON_S, f"the old {role} process works again")


def test_no_request_goes_to_an_old_datacenter_until_it_is_upgraded(tmp_path, too_old):
    with site_in(tmp_path, SHORT_HOLD, "-retry-interval=1s") as site:
        new = site.server("new")
        old = site.machine("old", "-server", "-bootstrap", "-datacenter=dc2", f"-retry-join-wan={new.wan}").start(program=too_old)
        store(new, 1)
        store(old, 2)
        status_names(new, "old.dc2")
        for method in ("GET", "PUT"):
            refused = new.api.ask(method, "/v1/kv/key?dc=dc2", within_s=SOON_S)
            assert refused.is_server_error
            assert re.search(f"server old.dc2 {BOTH_VERSIONS}", refused.text)
        logs_refusal(new, "server old.dc2")
        assert_fails_or_has(old, 1, "&dc=dc1")

        old.stop().start(program=prepared_rostra())
        eventually(lambda: new.api.get("/v1/kv/key?raw&dc=dc2").json() == 2, SOON_S, "the upgraded datacenter responds")
        assert "versions" not in new.run("status").stdout
