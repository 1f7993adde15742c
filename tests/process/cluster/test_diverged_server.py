"""A server that returns with entries that a recovery with ``peers.json`` has lost gives no wrong response, and names the cure."""

import json

import pytest

from tests.process.advice.cluster import MODES, advises, cluster_in, logs, stop
from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

CURE = "move its data elsewhere, and start it with an empty data directory"
SERVICES = ("gossip", "consensus", "catalog", "local", "dns", "gateway")
READS = ("kv/lost", "kv/lost?stale", "kv/lost?consistent", "kv/new?stale", "catalog/service/lost?stale", "health/service/lost?cached")


def register(server, name):
    assert server.api.put("/v1/catalog/register", {"Node": name, "Address": "127.9.9.9", "Service": {"Service": name}}).is_success
    server.cli("kv", "put", name, "value")


def lose_writes(cluster, *, roles=("agent",)):
    """Recovers the first server alone, and returns a stopped one that has the key and the service ``lost``, and a client that has seen
    them. The lost log is the longer one, so that its indexes look fresh."""
    servers = survivor, second, third = [cluster.server, cluster.site.machine("second"), cluster.site.machine("third")]
    flags = (cluster.bootstrap[0], "-bootstrap-expect=3", *(f"-retry-join={each.host}" for each in servers))
    for server in servers:
        server.start(*flags, roles=roles if server is second else ("agent",))
    for server in servers:
        server.serves()
    client = cluster.add("client")
    stop(survivor)
    register(second.serves(), "lost")
    for number in range(100):
        assert second.api.put(f"/v1/kv/more/{number}").is_success
    eventually(lambda: client.dns.addresses("lost.service.consul"), SOON_S)
    third.kill()
    second.kill()

    peer = {"id": (survivor.data / "node-id").read_text().strip(), "address": f"{survivor.host}:{survivor.ports.server}"}
    (survivor.data / "consensus" / "peers.json").write_text(json.dumps([peer]))
    register(survivor.start().serves(), "new")
    return second, client


def refuses(machine):
    eventually(lambda: CURE in machine.api.get("/v1/kv/lost?stale").text, SOON_S, f"{machine.name} names the cure")
    for path in READS:
        response = machine.api.get(f"/v1/{path}", within_s=SOON_S)
        assert (response.status_code, CURE in response.text) == (500, True), (path, response.text)
    for name in ("lost", "new"):
        assert machine.dns.code(f"{name}.service.consul") == "SERVFAIL"


def has_recovered_data(machine):
    eventually(lambda: machine.dns.addresses("new.service.consul") == ["127.9.9.9"], SOON_S, f"{machine.name} has the new service")
    assert not machine.dns.addresses("lost.service.consul")
    assert machine.api.get("/v1/kv/lost?stale").status_code == 404


@pytest.mark.parametrize("mode", MODES)
def test_it_refuses_every_read_also_for_a_client_that_has_no_other_server(tmp_path, mode):
    with cluster_in(tmp_path, mode) as cluster:
        second, client = lose_writes(cluster)
        logs(second.start(), "the leader lacks entries")
        refuses(second)
        assert CURE in second.api.put("/v1/kv/written", within_s=SOON_S).text
        status = second.run("status")
        assert (status.returncode, CURE in " ".join((status.stdout + status.stderr).split())) == (2, True), status
        for server in (second, cluster.server):
            advises(server, "identity", CURE)
        has_recovered_data(client)

        cluster.server.kill()
        refuses(client)
        refuses(second)
        cluster.server.start()
        has_recovered_data(client)


def test_its_separate_services_use_another_server(tmp_path):
    with cluster_in(tmp_path, "open") as cluster:
        second, _ = lose_writes(cluster, roles=SERVICES)
        second.start(roles=SERVICES)
        advises(cluster.server, "identity", CURE)
        has_recovered_data(second)
        cluster.server.kill()
        refuses(second)
