"""Orbitz's client, Vert.x, Micronaut and Stork against Consul and each layout of rostra.

The programs in ``clients`` contain the assertions, and print one line for each step.
"""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.interop.sdks.layouts import ACLS, CHECK_RUNNER, DNS_TOKEN, LAYOUTS, MANAGEMENT_TOKEN, NODE
from tests.interop.sdks.toolchains import java, maven_project
from tests.process.harness.deployment import durable_agent
from tests.process.harness.http import index_of
from tests.support.pressure import stretched
from tests.support.waiting import eventually

WAIT_S = 20
SCENE_LIMIT_S = 120
SHARED_NODE = "agentless"
ANONYMOUS_TOKEN = "00000000-0000-0000-0000-000000000002"

CLIENT_FAULTS = {
    # The client's model of a stored query has an annotation that its own version of Jackson rejects.
    "orbitz": {"read query": "Failed to narrow type", "list queries": "Failed to narrow type"},
    # The client drops the last digit of the port.
    "vertx": {"leader": r"expected \[(.+)\d\], but got \[\1\]"},
    # Micronaut Serialization leaves this field empty. Jackson Databind fills it.
    "micronaut": {"agent configuration": r"getConfiguration\(\). is null"},
    # The client sends no acl-token over plain HTTP.
    "stork": {"registration with a token": "Permission denied.*billing"},
}
"""By client, the steps that also fail against Consul, with a pattern for the error."""
REPLICA_LIMITS = {
    "orbitz": {"registration without an address": r"\[400\]: Address is required", "list events": r"\[501\].* replica"},
    "vertx": {"event watch": "Not Implemented.* replica"},
}
"""By client, the steps that fail at a replica, because it has no node."""


@pytest.fixture(scope="module")
def build():
    return maven_project(Path(__file__).with_name("clients"))


@pytest.fixture(scope="module", params=LAYOUTS)
def layout(request):
    return request.param


@pytest.fixture(scope="module")
def deployment(build, layout, tmp_path_factory):
    flags = [CHECK_RUNNER] if layout == "replica" else []
    with LAYOUTS[layout](tmp_path_factory.mktemp(layout), *flags) as running:
        store_coordinate(running.api)
        allow_anonymous_use(running.api, "inventory")
        yield running


def allow_anonymous_use(api, service):
    """For Stork, which sends no token."""
    rules = f'service "{service}" {{ policy = "write" }} node_prefix "" {{ policy = "read" }}'
    api.put("/v1/acl/policy", {"Name": service, "Rules": rules}).raise_for_status()
    api.put(f"/v1/acl/token/{ANONYMOUS_TOKEN}", {"Policies": [{"Name": service}]}).raise_for_status()


def store_coordinate(api):
    """An agent without peers takes a long time to report its own."""
    coordinate = {"Vec": [0.001] * 8, "Error": 0.5, "Adjustment": 0.0, "Height": 0.0001}
    api.put("/v1/coordinate/update", {"Node": NODE, "Coord": coordinate}).raise_for_status()
    eventually(lambda: api.get("/v1/coordinate/nodes").json(), WAIT_S, "the catalog has the coordinate")


def run_scene(target, deployment, node):
    """Runs the program that Maven built into the directory ``target``."""
    host, port = deployment.http_address.split(":")
    properties = {
        "target.host": host,
        "target.port": port,
        "target.token": MANAGEMENT_TOKEN,
        "target.server": NODE,
        "target.node": node,
        "wait.seconds": round(stretched(WAIT_S)),
    }
    options = [f"-D{name}={value}" for name, value in properties.items()]
    command = java(*options, "-cp", f"{target}/classes:{target}/dependency/*", "scenes.Main")
    # The frameworks read settings from the environment, and Stork fails on any empty variable.
    return subprocess.run(command, env={}, capture_output=True, text=True, timeout=stretched(SCENE_LIMIT_S), check=False)


def failures_in(done):
    return dict(re.findall(r"^FAIL\t(.*)\t(.*)$", done.stdout, re.MULTILINE))


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("client", ["orbitz", "vertx", "micronaut", "stork"])
def test_the_client_registers_discovers_and_parses_every_response(build, layout, deployment, client):
    is_replica = layout == "replica"
    done = run_scene(build / client / "target", deployment, SHARED_NODE if is_replica else NODE)
    print(done.stdout, done.stderr)

    failures = failures_in(done)
    expected = CLIENT_FAULTS.get(client, {}) | (REPLICA_LIMITS.get(client, {}) if is_replica else {})
    assert failures.keys() == expected.keys(), failures
    for step, pattern in expected.items():
        assert re.search(pattern, failures[step])
    assert "PASS\twhole scene" in done.stdout


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("has_locks", [False, True])
def test_micronaut_with_its_32_bit_indexes_survives_the_recovery_of_a_cluster_without_locks(build, tmp_path, has_locks):
    server = durable_agent(tmp_path, ACLS, DNS_TOKEN, node=NODE)
    server.api.act_for(MANAGEMENT_TOKEN)
    try:
        server.start()
        session = server.api.put("/v1/session/create").json()["ID"]
        assert server.api.put(f"/v1/kv/saved?acquire={session}" if has_locks else "/v1/kv/saved").json()
        server.cli("snapshot", "save", f"-token={MANAGEMENT_TOKEN}", backup := str(tmp_path / "last.snap"))
        server.kill()
        shutil.rmtree(server.data)
        server.start()
        server.cli("snapshot", "restore", f"-token={MANAGEMENT_TOKEN}", backup)
        server.wait_until_ready()
        assert index_of(server.api.get("/v1/kv/saved")) > 10**8
        done = run_scene(build / "micronaut" / "target", server, NODE)
    finally:
        server.stop()
    print(done.stdout, done.stderr)
    works = failures_in(done).keys() == CLIENT_FAULTS["micronaut"].keys() and "PASS\twhole scene" in done.stdout
    assert works is not has_locks
