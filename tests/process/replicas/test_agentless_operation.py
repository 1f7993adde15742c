"""What an operator sees and does with agentless instances, at a server that is also the check runner."""

import re
import signal
import socket
from contextlib import ExitStack

import pytest

from rostra.version import VERSION
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import TRUSTING, dev_agent
from tests.process.harness.replicas import Replica
from tests.support.waiting import eventually

pytestmark = pytest.mark.ci

RUNNER = '-hcl=external_checks { enabled = true allow = ["127.0.0.0/8"] }'


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    server = dev_agent(tmp_path_factory.mktemp("server"), TRUSTING, RUNNER)
    replica = Replica(tmp_path_factory.mktemp("replica"), [server], '-hcl=agentless { client_address = "Forwarded" }')
    with ExitStack() as stack:
        for each in (server, replica):
            stack.callback(each.stop)
            each.start()
        eventually(lambda: server.api.get("/v1/health/service/rostra-external-checks?passing").json(), SOON_S)
        yield server, replica


def register(replica, client, **service):
    headers = {"Forwarded": f'for=192.0.2.99, proto=http;For="{client}:4711"'}
    replica.api.ask("PUT", "/v1/agent/service/register", service, headers=headers).raise_for_status()


def run(agent, *words):
    return agent.program.run(agent.directory, *words, env={"CONSUL_HTTP_ADDR": agent.http_address})


def test_the_runner_probes_its_loopback_only_for_its_own_host(pair):
    server, replica = pair
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for client in ("127.0.0.7", "192.0.2.7"):
            register(replica, client, Name="web", Check={"TCP": f"localhost:{listener.getsockname()[1]}", "Interval": "1s"})

        def results():
            return [(each["Status"], "network address" in each["Output"]) for each in server.api.get("/v1/health/checks/web").json()]

        eventually(lambda: results() == [("passing", False), ("critical", True)], SOON_S)
    assert "runners reject: 1" in " ".join(eventually(lambda: server.cli("status"), SOON_S).split())


def test_an_operator_removes_an_instance_and_confirms_it_after_a_restore(pair, tmp_path):
    server, replica = pair
    node, backup = "-node=agentless-192-0-2-8", str(tmp_path / "backup.snap")
    register(replica, "192.0.2.8", Name="db")
    assert "private key of every outbound link" in server.cli("snapshot", "save", "-plain", backup)
    for agent, *flags in ((server,), (replica,), (server, "-node=unknown")):
        done = run(agent, "services", "deregister", "-id=db", *flags)
        assert (done.returncode, done.stdout, "Nothing was deregistered" in done.stderr) == (0, "", True)
    assert run(replica, "services", "deregister", "-id=db", node).stdout == "Deregistered service: db\n"

    assert "only in the backup: 1." in run(server, "snapshot", "restore", backup).stderr
    assert len(server.api.get("/v1/catalog/service/db").json()) == 1
    assert server.api.get("/v1/health/service/db?passing").json() == server.dns.addresses("db.service.consul") == []
    server.cli("maint", node, "-service=db", "-disable")
    eventually(lambda: server.dns.addresses("db.service.consul") == ["192.0.2.8"], SOON_S)


def test_one_command_confirms_what_a_second_restore_holds_back(pair, start_dev, tmp_path):
    lost, replica = pair
    wrong, right = str(tmp_path / "wrong.snap"), str(tmp_path / "right.snap")
    lost.cli("snapshot", "save", wrong)
    for number in (20, 21, 22):
        register(replica, f"192.0.2.{number}", Name="mail", ID="mail/1 ?")
    lost.cli("maint", "-node=agentless-192-0-2-22", "-service=mail/1 ?", "-enable")
    lost.cli("snapshot", "save", right)
    new = start_dev()
    new.cli("snapshot", "restore", wrong)
    command = re.search(r"confirm all with: rostra (.*)", run(new, "snapshot", "restore", right).stderr)[1]
    assert new.cli("maint", "-restored").count("mail/1 ?") == 2
    assert "until confirmed: 2" in " ".join(run(new, "status").stdout.split())
    assert run(new, "maint", "-restored", "-enable").returncode == 1
    assert [new.cli(*command.split()) for _ in range(2)] == [f"Restored instances confirmed: {count}\n" for count in (2, 0)]
    eventually(lambda: new.dns.addresses("mail.service.consul") == ["192.0.2.20", "192.0.2.21"], SOON_S)


def test_a_successor_on_the_shared_node_cannot_renew_its_predecessor(pair):
    def send(client, path, body=None):
        return pair[1].api.ask("PUT", f"/v1/agent/{path}", body, headers={"X-Forwarded-For": client}).status_code

    hosts, service = ("192.0.2.1", "192.0.2.2"), {"Name": "pay", "Check": {"TTL": "1h", "Status": "passing"}}
    assert [send(host, "service/register", service | {"Address": host}) for host in hosts] == [200, 409]
    assert [send(host, "check/pass/service:pay") for host in hosts] == [200, 500]


def test_status_shows_the_version_of_a_replica_and_warns_without_one(pair):
    server, replica = pair
    register(replica, "192.0.2.9", Name="cache")
    eventually(lambda: re.search(f"reporting .* {VERSION}", server.cli("status")), SOON_S)
    replica.only.send(signal.SIGSTOP)
    try:
        metrics = "/v1/agent/metrics?format=prometheus"
        eventually(lambda: "rostra_catalog_agentless_gateway_connected 0.0" in server.api.get(metrics).text, SOON_S)
        done = run(server, "status")
        assert (done.returncode, "No gateway replica is connected" in done.stdout) == (2, True)
    finally:
        replica.only.send(signal.SIGCONT)
    eventually(lambda: server.cli("status"), SOON_S)
