"""A consensus or local process is replaced with one that has a copy of its directory, and a service manager starts the old one again."""

import json
import shutil
import signal
from contextlib import ExitStack

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..cluster.split_nodes import Site
from ..harness.defaults import SOON_S
from .apart import apart

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

FORMER = "former"
LISTENS = "role API listening"


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


@pytest.fixture
def node(site, tmp_path):
    node = apart(site, tmp_path, "server", "-server", "-bootstrap")
    node.start()
    eventually(lambda: '"has_log":true' in (node.directory / "consensus/consensus.identity").read_text(), SOON_S)
    return node


def stop(node, name):
    process = node.running.pop(name)
    process.send(signal.SIGTERM)
    process.wait(SOON_S)


def replace_with_copy(node, role):
    """The old process is then called ``FORMER``. Both have the same address, as behind a load balancer."""
    stop(node, role)
    shutil.copytree(node.directory / role, node.directory / FORMER, ignore=shutil.ignore_patterns("*.sock", "hints"))
    node.start()
    command = [each.replace(str(node.directory / role), str(node.directory / FORMER)) for each in node.commands[role]]
    node.commands[FORMER], node.metrics_ports[FORMER] = command, free_port()


def start_second(node, name):
    node.start_one(name).wait_for_line("waiting for the previous process", SOON_S)


def write(node, path, body=None):
    eventually(lambda: node.api.put(f"/v1/{path}", body).is_success, SOON_S, path)


def in_catalog(node):
    """Returns the index at which each service was created."""
    names = node.api.get("/v1/catalog/services").json().keys() - {"consul"}
    return {name: each["CreateIndex"] for name in names for each in node.api.get(f"/v1/catalog/service/{name}").json()}


def at_agent(node):
    return set(eventually(lambda: [node.api.get("/v1/agent/services").raise_for_status().json()], SOON_S)[0])


def replace_local(node):
    """The old process has the service ``old``, and its successor only ``new``."""
    write(node, "agent/service/register", {"Name": "old"})
    replace_with_copy(node, "local")
    write(node, "agent/service/deregister/old")
    write(node, "agent/service/register", {"Name": "new"})
    eventually(lambda: in_catalog(node).keys() == {"new"}, SOON_S)


def test_a_deliberate_switch_back_keeps_the_sessions(node):
    replace_local(node)
    session = node.api.put("/v1/session/create").json()["ID"]
    start_second(node, FORMER)
    stop(node, "local")
    write(node, "agent/service/register", {"Name": "again"})
    eventually(lambda: "again" in in_catalog(node) and "new" not in in_catalog(node), SOON_S)
    assert [each["ID"] for each in node.api.get("/v1/session/list").json()] == [session]


def test_a_forgotten_process_restores_no_registration_and_yields_to_its_successor(node):
    replace_local(node)
    before = in_catalog(node)
    start_second(node, FORMER)
    stop(node, "local")
    node.running[FORMER].wait_for_line(LISTENS, SOON_S)
    assert at_agent(node) == set()

    node.start_one("local").wait_for_line(LISTENS, SOON_S)
    node.running.pop(FORMER).wait(SOON_S)
    node.wait_until_ready()
    assert (at_agent(node), in_catalog(node)) == ({"new"}, before)


def test_after_a_switch_back_the_successor_is_the_forgotten_one(node):
    replace_local(node)
    stop(node, "local")
    node.start_one(FORMER)
    write(node, "agent/service/register", {"Name": "again"})
    start_second(node, "local")
    stop(node, FORMER)
    node.running["local"].wait_for_line(LISTENS, SOON_S)
    assert at_agent(node) == set()


def test_an_older_raft_log_serves_only_after_a_recovery(node):
    replace_with_copy(node, "consensus")
    write(node, "kv/acknowledged")
    eventually(lambda: len({file.read_text() for file in node.directory.glob("*/consensus.generation")}) != 1, SOON_S)
    stop(node, "consensus")
    node.start_one(FORMER).wait_for_line(f"{LISTENS}|peers.json", SOON_S)
    assert LISTENS not in node.running[FORMER].output

    node.start_one("consensus")
    eventually(lambda: node.api.get("/v1/kv/acknowledged").is_success, SOON_S)
    assert LISTENS not in node.running[FORMER].output

    stop(node, "consensus")
    peer = {"id": (node.directory / "gossip/node-id").read_text().strip(), "address": f"{node.address}:{node.ports.server}"}
    (node.directory / FORMER / "consensus/peers.json").write_text(json.dumps([peer]))
    node.running[FORMER].wait_for_line(LISTENS, SOON_S)
    eventually(lambda: node.api.get("/v1/kv/acknowledged").status_code == 404, 3 * SOON_S)


def test_an_operator_can_bring_dropped_registrations_back(node):
    replace_local(node)
    stop(node, "local")
    node.start_one(FORMER).wait_for_line(LISTENS, SOON_S)
    assert "move the kept files" in node.running[FORMER].output
    stop(node, FORMER)
    for file in list((node.directory / FORMER / "local/replaced").iterdir()):
        target = file.parent.parent / file.name
        shutil.rmtree(target, ignore_errors=True)
        file.replace(target)
    node.start_one(FORMER)
    assert at_agent(node) == {"old"}, node.running[FORMER].output
    eventually(lambda: "old" in in_catalog(node), SOON_S)
