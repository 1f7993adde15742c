"""The roles of a split server, as the consoles of other nodes show them."""

import json
import socket
from contextlib import ExitStack

import pytest

from tests.support.waiting import eventually

from ..harness.etcd import Etcd, started
from .split_nodes import SOON_S, Site, join

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]


def wait_for_roles(viewer, name, reason="", **states):
    def roles():
        rows = {each["name"]: each for each in viewer.api.get("/v1/console/cluster").json()["servers"]}
        assert name in rows
        found = rows[name]["roles"]
        assert ({role: found[role]["state"] for role in states}, rows[name]["roles_reason"]) == (states, reason)
        return found

    return eventually(roles, SOON_S, f"{viewer.node} shows the roles of {name}")


@pytest.mark.parametrize("engine", ["raft", pytest.param("etcd", marks=pytest.mark.interop("etcd", "etcdctl"))])
def test_a_killed_role_of_another_server_is_shown_as_down(tmp_path, engine):
    with ExitStack() as stack:
        flags = []
        if engine == "etcd":
            etcd = stack.enter_context(started(Etcd(tmp_path / "etcd", count=1)))
            flags = ["-consensus-engine=etcd", f"-hcl=etcd {{ endpoints = {json.dumps(etcd.endpoints)} }}"]
        site = Site(tmp_path, stack)
        viewer = site.agent("s1", "-server", *(flags or ["-bootstrap"]))
        split = site.agent("s2", "-server", *flags, join(viewer), commands=("gossip", "consensus", "catalog", "dns"))
        viewer.start(SOON_S)
        for role in split.commands:
            split.start_one(role)
        running = dict.fromkeys(("gossip", "consensus", "catalog", "dns"), "running")
        roles = wait_for_roles(viewer, "s2", **running, gateway="absent", local="absent")
        assert [each["hostname"] for each in roles["dns"]["processes"]] == [socket.gethostname()]
        wait_for_roles(viewer, "s1", **running, gateway="running", local="running")

        split.running["dns"].kill()
        wait_for_roles(viewer, "s2", dns="down", consensus="running")
        split.running["consensus"].kill()
        if engine == "etcd":  # this reason appears when the lease has expired
            eventually(lambda: "s2: its consensus role is down or cannot reach etcd" in viewer.api.get("/v1/console/status").text, SOON_S)
        wait_for_roles(viewer, "s2", "unreachable", gossip="running", consensus="down", dns="down", gateway="absent")
