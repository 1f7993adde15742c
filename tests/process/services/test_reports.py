"""A service that cannot do its job says so, and operators see each service."""

import json
import re
import shutil
import signal
import socket
import subprocess
from dataclasses import replace

import grpc
import pytest

from rostra.version import VERSION
from tests.support.waiting import eventually

from ..deploy.previous import LAST, commit_of, prepared_version
from ..harness.defaults import SOON_S
from ..harness.deployment import FIVE, dev_services, durable_agent
from ..harness.machines import site_in
from ..harness.reflection import call

pytestmark = [pytest.mark.process, pytest.mark.ci]


@pytest.fixture
def services(tmp_path):
    with dev_services(tmp_path) as prepared:
        yield prepared


def status_of(node):
    """Returns the exit code, and the output on one line."""
    done = node.program.run(node.directory, "status", f"-http-addr={node.http_address}")
    return done.returncode, " ".join(done.stdout.split())


@pytest.mark.parametrize(("role", "port"), [("dns", 8600), ("gateway", 8500)])
def test_a_standalone_service_exits_if_its_port_is_taken(services, role, port):
    with socket.create_server((services.address, port)):
        services.start_one("gossip")
        assert services.start_one(role).wait(SOON_S) == 1
    assert re.search(f"(?m)^rostra: .*:{port}", services.output)


@pytest.mark.parametrize("port", [8600, 8502])
def test_the_status_of_an_agent_names_a_taken_port(services, port):
    services.commands["dns"] = ["agent", "-dev"]
    with socket.create_server((services.address, port)):
        services.bring_back("dns")
    code, text = status_of(services)
    assert code == 2
    assert re.search(f"network critical.*:{port}", text), text


def test_warnings_and_advice_come_while_a_service_waits(services):
    services.program = replace(services.program, environment={**services.program.environment, "ROSTRA_GOSSIP": "gossip"})
    dns = services.start_one("dns")
    dns.wait_for_line(f"waiting for gossip.*TMPDIR.*{services.data}")
    assert "ROSTRA_UPSTREAMS_GOSSIP" in dns.output
    services.start_one("gossip")
    services.commands["catalog"] += [f"-gossip=unix:{next(services.data.iterdir())}/gossip.sock", f"-consensus={services.address}"]
    services.start_one("catalog").wait_for_line(f"waiting for consensus.*no response from {services.address}:8512.*reason=")


def test_requests_are_logged_and_a_stopped_service_is_explained_once(services):
    services.start()
    services.api.get("/v1/catalog/nodes")
    services.running["gateway"].wait_for_line("request finished.*/v1/catalog/nodes")
    services.running["dns"].wait_for_line("request served.*laptop.node.consul")
    services.running["dns"].send(signal.SIGINT)
    eventually(lambda: "dns is stopped." in status_of(services)[1], SOON_S)
    assert status_of(services)[1].count("The query failed") == 1


@pytest.mark.parametrize("cleaner", [pytest.param("systemd", marks=pytest.mark.interop("systemd-tmpfiles")), "regular files"])
def test_a_cleaner_of_temporary_files_breaks_nothing(services, cleaner, tmp_path):
    for role in ("catalog", "dns", "gateway"):
        services.commands[role].append('-hcl=acl { enabled = true default_policy = "allow" }')
    services.start()
    (unused := services.data / "unused").touch()
    if cleaner == "systemd":
        (tmp_path / "clean.conf").write_text(f"e {services.data} - - - 0\n")
        subprocess.run(["systemd-tmpfiles", "--clean", tmp_path / "clean.conf"], check=True)
    else:
        subprocess.run(["find", services.data, "-type", "f", "-delete"], check=True)
    assert not unused.exists()
    services.cli("services", "register", "-name=web")
    with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
        call(f"{services.address}:8511", "ProcessService/Report")
    services.running["dns"].send(signal.SIGINT)
    services.running["dns"].wait(SOON_S)
    services.start()
    assert services.dns.addresses("web.service.consul")


def test_services_that_have_lost_local_fail_their_node_until_either_advice_is_followed(tmp_path, request):
    node = durable_agent(tmp_path)
    request.addfinalizer(node.stop)
    flags = node.commands["agent"][1:]

    def restart(*more):
        node.kill()
        node.commands, node.running = {role: [role, *flags, *more] for role in FIVE}, {}
        node.metrics_ports = dict.fromkeys(FIVE, next(iter(node.metrics_ports.values())))
        for role in FIVE:
            node.start_one(role)

    node.start()
    node.cli("services", "register", "-name=web")
    node.only.send(signal.SIGTERM)  # after a kill, its remaining socket would reveal local
    node.only.wait(SOON_S)
    restart()
    eventually(lambda: node.api.get("/v1/health/state/critical").json(), 60 + SOON_S)
    eventually(lambda: not node.dns.addresses("web.service.consul"), SOON_S)
    code, text = status_of(node)
    assert (code, "-full-gateway" in text, "roles.json" in text) == (2, True, True), text

    restart("-full-gateway")
    eventually(lambda: status_of(node)[0] == 0 and node.dns.addresses("web.service.consul"), SOON_S)

    restart()
    eventually(lambda: node.cli("services", "deregister", f"-node={node.node}", "-id=web"), SOON_S)
    node.kill()
    for name in ("roles.json", "local.sock"):  # the directory stays, as on an agent that never had services
        (node.data / name).unlink()
    restart()
    eventually(lambda: status_of(node)[0] == 0, SOON_S)


@pytest.mark.parametrize("roles", [("agent",), FIVE])
def test_a_bootstrap_server_that_has_lost_its_log_rejoins(tmp_path, roles):
    with site_in(tmp_path) as site:
        first = site.machine("first").start("-server", "-bootstrap", "-full-gateway", roles=roles).serves()
        for name in ("second", "third"):
            site.machine(name).start("-server", f"-retry-join={first.host}:{site.ports.serf_lan}")
        eventually(lambda: len(first.voters()) == 3, SOON_S)
        first.cli("kv", "put", "greeting", "hello")
        first.stop()
        shutil.rmtree(first.data / "consensus")
        first.start("-server", "-bootstrap", "-full-gateway", roles=roles).serves()
        assert first.cli("kv", "get", "greeting") == "hello\n"


def test_a_replica_shows_its_address_and_the_version_of_each_service(tmp_path):
    with site_in(tmp_path) as site:
        server = site.machine("server").start("-server", "-bootstrap", roles=("gossip", "consensus"))
        server.start("-server", roles=("catalog",), program=prepared_version(commit_of(LAST)))
        replica = site.machine("replica").start(f"-servers={server.host}", roles=("gateway",)).responds()

        def status():
            found = json.loads(replica.run("status", "-format=json").stdout)
            return found if found.get("replicas") and found["server_services"] else None

        found = eventually(status, SOON_S)
        assert found["replicas"][0]["address"].startswith("127.")  # not that of consensus, which calls over a socket
        assert [each["version"] for each in found["server_services"]] == [VERSION, VERSION, LAST]
        assert re.search(rf"server +catalog +\w+ +{LAST}", replica.run("status").stdout)
        [row] = replica.api.get("/v1/console/cluster").json()["servers"]
        assert row["roles"]["catalog"]["processes"][0]["version"] == LAST
