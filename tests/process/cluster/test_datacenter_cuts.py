"""One of three servers of the primary datacenter is cut off from the others, or hangs. The second datacenter still reaches all three,
and must use the two that are well. With ``-s``, the tests print how long that takes."""

import contextlib
import re
import signal
import subprocess
import time
from types import SimpleNamespace

import pytest

from tests.support.waiting import eventually

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version
from ..harness.defaults import GOSSIP_KEY
from ..harness.etcd import Etcd, Member
from ..harness.fleet import AGENTS, ROLES_APART, Fleet
from ..harness.lan import NOBODY, Lan, reason_against

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

SOON_S = 30.0
EAST = ("east-s1", "east-s2", "east-s3")
WEST = ("west-s1", "c1")
SHARED = (
    f"-encrypt={GOSSIP_KEY}",
    '-hcl=primary_datacenter = "east"',
    "-hcl=performance { raft_multiplier = 5 } autopilot { cleanup_dead_servers = false }",
)
ACL = """-hcl=acl {
  enabled = true  default_policy = "deny"  enable_token_replication = true
  tokens { %s  default = "root" }
}"""
COPYING = {"AccessorID": "10000000-0000-4000-8000-000000000000", "SecretID": "aaaaaaaa-0000-4000-8000-000000000000"}
MANAGES = {"Policies": [{"Name": "global-management"}]}


@contextlib.contextmanager
def joined(directory, *, form=AGENTS, on_etcd=False, older=()):
    """``older`` names the nodes that run the released version."""
    if reason := reason_against():
        pytest.skip(reason)
    try:
        released = prepared_version(commit_of(LAST)) if older else None
    except NoHistory as error:
        pytest.skip(str(error))
    with Lan([*EAST, *WEST]).running() as lan, contextlib.ExitStack() as stack:
        engine = []
        if on_etcd:
            etcd = Etcd(directory, 0)
            etcd.members = [Member(directory / "e1", "e1", lan.own_address, None)]
            stack.callback(etcd.stop)
            etcd.start()
            engine = ["-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}"]

        def hosts(names):
            return SimpleNamespace(hosts={name: lan.hosts[name] for name in names})

        flags = [*SHARED, *engine, ACL % 'initial_management = "root"']
        east = Fleet(directory, form, datacenter="east", lan=hosts(EAST), flags=flags)
        flags = [*SHARED, ACL % f'replication = "{COPYING["SecretID"]}"']
        west = Fleet(directory, AGENTS, servers=1, datacenter="west", lan=hosts(WEST), flags=flags)
        west.add_client("c1")
        agent = west.servers[0].commands["agent"]
        agent += [f"-retry-join-wan={east.servers[0].address}:{east.ports.serf_wan}", "-retry-interval-wan=1s"]
        for name, node in (east.nodes | west.nodes).items():
            if name in older:
                node.program = lan.hosts[name].program(released)
        try:
            stack.callback(east.stop)
            for server in east.servers:  # not by ``start``, which asks each process at an address that only its own host has
                for name in server.commands:
                    server.start_one(name)
            east.wait_until_whole()
            made(east.servers[0], "token", **COPYING, **MANAGES)
            stack.enter_context(west.running())
            query = {"Name": "db", "Service": {"Service": "db", "Failover": {"Datacenters": ["east"]}}}
            assert west.servers[0].api.ask("POST", "/v1/query", query).status_code == 200
            yield lan, east, west
        except BaseException as error:
            error.add_note(east.output + west.output)
            raise


def made(node, kind, **body):
    response = node.api.put(f"/v1/acl/{kind}", body)
    assert response.status_code == 200, response.text
    return response.json()


def is_done(response) -> bool:
    return response.status_code == 200


def move_db(server, address) -> bool:
    return is_done(server.api.put("/v1/catalog/register", {"Node": "db-1", "Address": address, "Service": {"Service": "db"}}))


def signs(west, token, address, status):
    """What shows, at each node of west, that it has the instance at that address, and that status for the token."""
    headers = {"X-Consul-Token": token["SecretID"]}
    kinds = {
        "token": lambda node: node.api.get("/v1/kv/x?stale", headers=headers).status_code == status,
        "DNS": lambda node: node.dns.addresses("db.service.east.consul") == [address],
        "HTTP": lambda node: address in node.api.get("/v1/catalog/service/db?dc=east&stale").text,
        "query": lambda node: all(node.dns.addresses("db.query.consul") == [address] for _ in range(8)),
        "call": lambda node: all(is_done(node.api.get("/v1/session/list?dc=east", within_s=12.0)) for _ in range(8)),
    }
    return {
        f"{kind} at {node.node}": lambda node=node, sign=sign: sign(node) for kind, sign in kinds.items() for node in west.nodes.values()
    }


def follows_the_majority(east, west, fault, name) -> None:
    """Each server has the fault in turn, so one of them is that which west uses."""
    for number, bad in enumerate(east.servers):
        good = east.servers[number - 1]
        token, before, after = made(good, "token", **MANAGES), f"10.9.{number}.1", f"10.9.{number}.2"
        assert move_db(good, before)
        for what, sign in signs(west, token, before, 404).items():
            eventually(sign, SOON_S, f"before the fault: {what}")
        role = "leader" if east.leader() is bad else "follower"
        if re.findall(rf"connected to catalog: upstream=(\S+:{east.ports.server})", west.servers[0].output)[-1:] == [bad.server_address]:
            role += " in use"
        with fault(bad):
            began = time.monotonic()
            eventually(lambda: move_db(good, after), SOON_S, "the majority takes writes")  # noqa: B023
            assert is_done(good.api.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}"))
            written_s = time.monotonic() - began
            seen_s = {}
            for what, sign in signs(west, token, after, 403).items():
                eventually(sign, SOON_S, f"{name}, {bad.node}: {what}")
                seen_s[what.split()[0]] = time.monotonic() - began
            print(f"{name}, {role}: written after {written_s:.1f} s;", ", ".join(f"{kind} {each:.1f}" for kind, each in seen_s.items()))
        east.wait_until_whole()


@contextlib.contextmanager
def cut_from_peers(lan, server):
    lan.partition([server.node], set(EAST) - {server.node})
    yield
    lan.repair_all()


@contextlib.contextmanager
def cut_from_etcd(lan, server):
    """The test cannot reach the server either."""
    entry = ["ip", "-n", lan.hosts[server.node].namespace, "neigh"]
    subprocess.run([*entry, "replace", lan.own_address, "lladdr", NOBODY, "dev", "eth1", "nud", "permanent"], check=True)
    yield
    subprocess.run([*entry, "del", lan.own_address, "dev", "eth1"], check=True)


@contextlib.contextmanager
def paused(server, process):
    server.running[process].send(signal.SIGSTOP)
    try:
        yield
    finally:
        server.running[process].send(signal.SIGCONT)


def is_well(node) -> bool:
    return node.api.get("/v1/console/status").json()["state"] == "passing"


def reports_stale_copies(node) -> bool:
    status = node.api.get("/v1/console/status")
    return status.json()["state"] in ("warning", "critical") and "a deleted token may still work" in status.text


def test_west_leaves_a_server_that_is_cut_off_or_hangs_and_says_when_it_gets_no_copies(tmp_path) -> None:
    with joined(tmp_path) as (lan, east, west):
        follows_the_majority(east, west, lambda server: cut_from_peers(lan, server), "cut")
        follows_the_majority(east, west, lambda server: paused(server, "agent"), "pause")

        for node in west.nodes.values():
            eventually(lambda node=node: is_well(node), SOON_S, f"{node.node} is well")
        assert is_done(east.servers[0].api.ask("DELETE", f"/v1/acl/token/{COPYING['AccessorID']}"))
        for node in west.nodes.values():
            eventually(lambda node=node: reports_stale_copies(node), 2 * SOON_S, f"the status of {node.node}")
        west.servers[0].cli("acl", "set-agent-token", "replication", made(east.servers[0], "token", **MANAGES)["SecretID"])
        for node in west.nodes.values():
            eventually(lambda node=node: is_well(node), SOON_S, f"{node.node} is well again")


def test_west_leaves_a_server_of_the_released_version(tmp_path) -> None:
    with joined(tmp_path, older=(*EAST, "c1")) as (lan, east, west):
        follows_the_majority(east, west, lambda server: cut_from_peers(lan, server), "cut")


@pytest.mark.interop("etcd", "etcdctl")
def test_west_leaves_a_server_of_six_processes_without_etcd_or_without_its_consensus(tmp_path) -> None:
    with joined(tmp_path, form=ROLES_APART, on_etcd=True) as (lan, east, west):
        follows_the_majority(east, west, lambda server: cut_from_etcd(lan, server), "cut from etcd")
        follows_the_majority(east, west, lambda server: paused(server, "consensus"), "pause of consensus")
