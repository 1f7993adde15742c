"""A host whose disk is full can be drained."""

import subprocess
from contextlib import suppress
from functools import partial

import pytest

from tests.interop.stack.isolation import in_namespaces, own_directory
from tests.process.cluster.acl_cluster import ACL, MANAGEMENT
from tests.process.harness.machines import servers_in, site_in
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
isolated = partial(in_namespaces, prepare=lambda: None)

LIMIT_S = 60
NAMES = ("gone", "resting", "web")


def mount_small_disk(machine, size):
    machine.data.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=700", "disk", machine.data], check=True)


def fill(machine):
    with suppress(OSError), (machine.data / "filler").open("ab", buffering=0) as file:
        while True:
            file.write(bytes(65536))


def register(machine, name):
    return machine.api.put("/v1/agent/service/register", {"Name": name, "Check": {"TTL": "1h", "Status": "passing"}})


def wait_for_healthy(server, *names):
    def healthy():
        return tuple(name for name in NAMES if server.api.get(f"/v1/health/service/{name}?passing").json())

    eventually(lambda: healthy() == names, LIMIT_S, f"only {names} are healthy")


def is_not_stored(machine, *command):
    """Also when the command is repeated, and finds nothing left to change."""
    for _ in range(2):
        done = machine.run(*command)
        assert (done.returncode, "in effect but not stored" in done.stderr) == (1, True), done


def drain(machine, server):
    assert register(machine, "new").status_code == 500
    is_not_stored(machine, "services", "deregister", "-id=gone")
    is_not_stored(machine, "maint", "-enable", "-service=resting")
    is_not_stored(server, "maint", "-enable", "-service=resting", f"-node={machine.name}")
    wait_for_healthy(server, "web")
    is_not_stored(machine, "maint", "-enable")
    wait_for_healthy(server)


@pytest.mark.parametrize("mode", [pytest.param("open", marks=pytest.mark.ci), "secure"])
@isolated
def test_a_client_restarts_and_drains_and_stores_that_later(mode):
    with site_in(own_directory()) as site:
        server = site.first("server") if mode == "secure" else site.server("server")
        client = site.machine("client", f"-invite={server.invite()}" if mode == "secure" else f"-retry-join={server.lan}")
        mount_small_disk(client, "8m")
        client.start().serves()
        for name in NAMES:
            register(client, name).raise_for_status()
        fill(client)
        client.kill()
        client.start().serves()
        for name in NAMES:
            client.api.put(f"/v1/agent/check/pass/service:{name}").raise_for_status()
        wait_for_healthy(server, *NAMES)
        drain(client, server)
        eventually(lambda: "cannot store its registrations" in server.run("status").stdout, LIMIT_S)
        (client.data / "filler").unlink()
        client.process.wait_for_line("trouble ends.*unstored", LIMIT_S)
        client.cli("maint", "-enable")
        client.kill()
        checks = client.start().serves().api.get("/v1/agent/checks").json()
        assert sorted(checks) == ["_node_maintenance", "_service_maintenance:resting", "service:resting", "service:web"]


@isolated
def test_a_server_is_drained_through_another_one_and_sends_its_own_changes_later():
    with servers_in(own_directory(), flags=[ACL]) as site:
        site.token = MANAGEMENT
        full, other, _ = site.machines
        mount_small_disk(full, "200m")
        site.start()
        other.serves()
        for name in NAMES:
            register(full.serves(), name).raise_for_status()
        wait_for_healthy(other, *NAMES)
        fill(full)
        eventually(lambda: other.api.put("/v1/kv/large", "x" * 400_000) and "disk full" in full.output, LIMIT_S)
        is_not_stored(full, "maint", "-enable")
        other.cli("services", "deregister", f"-node={full.name}", "-id=gone")
        assert other.api.get("/v1/catalog/service/gone").json() == []
        (full.data / "filler").unlink()
        wait_for_healthy(other)
