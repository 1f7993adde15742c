"""Raft, proposals and role listeners take calls only from servers: by certificate where names are checked, otherwise by ticket."""

import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any, Final

import pytest

from rostra.common.listener.who_may_call import ListenerKind, Only, offered
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..etcd.cluster import on_etcd
from ..harness import etcd
from ..harness.machines import Machine, Site, servers_in, started
from ..harness.program import prepared_rostra
from ..harness.running import Running
from ..tls.pki import Pki
from .grpc_calls import CONSENSUS, GOSSIP, REFUSED, call
from .servers import ACL, ROOT, made, put, tls_flag

pytestmark = pytest.mark.process

NETWORK: Final = "127.61.1"
FOR_AGENTS: Final = {"CheckMembers", "ListMembers", "WatchMembers", "ListCoordinates", "ReportReplica"}
"""A client agent asks whether its own callers are admitted, and a replica reads gossip and reports itself."""
LIST_ROLES: Final = "/rostra.v1.RoleService/ListRoles"
OPEN_WARNING: Final = "ACLs do not stop a process that joins gossip as a server"


def port_of(server: Machine) -> str:
    return f"{server.host}:{server.ports.server}"


def open_to(address: str, listener: ListenerKind = ListenerKind.SERVER_PORT, **caller: Any) -> set[str]:
    """The methods that the listener judges, and that it does not refuse this caller. The requests are empty."""
    judged = [path for path, who in offered(listener).items() if isinstance(who, Only)]
    found = {path: call(address, path, **caller) for path in judged}
    assert "UNAVAILABLE" not in found.values(), found
    return {path.rpartition("/")[2] for path, status in found.items() if status not in (REFUSED, "UNIMPLEMENTED")}


def token_with(server: Machine, rules: str) -> str:
    policy = put(server, "/v1/acl/policy", {"Name": "".join(filter(str.isalpha, rules)), "Rules": rules})
    return str(put(server, "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"])


def assert_closed_and_working(servers: Site, **caller: Any) -> None:
    for server in servers.up:
        put(server, "/v1/kv/a", server.name)
        assert open_to(port_of(server), **caller) == set()


@pytest.fixture(scope="module")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Pki:
    return Pki(tmp_path_factory.mktemp("pki"))


def test_without_tls_tickets_keep_out_strangers_and_tokens(tmp_path: Path) -> None:
    servers = servers_in(tmp_path, 3, [ACL], first_host=1, network=NETWORK)
    with started(servers):
        assert_closed_and_working(servers)
        leader = servers.wait_for_leader()
        follower = next(server for server in servers.machines if server is not leader)
        assert follower.process.output.count(OPEN_WARNING) == 1
        assert open_to(port_of(follower), token=ROOT) == FOR_AGENTS - {"CheckMembers"} | {"ListRoles"}
        as_root = {"X-Consul-Token": ROOT}
        follower.api.ask("POST", "/v1/operator/raft/transfer-leader", headers=as_root).raise_for_status()
        assert servers.wait_for_leader() is not leader
        follower.kill()
        follower.start()
        assert_closed_and_working(servers)
        follower.stop(signal.SIGINT)
        assert "removed from the raft configuration" in follower.process.output


@pytest.mark.interop
def test_with_the_log_on_etcd_servers_have_tickets_too(tmp_path: Path) -> None:
    with etcd.started(etcd.Etcd(tmp_path)) as cluster, started(on_etcd(tmp_path, cluster, [ACL], count=2)) as servers:
        assert_closed_and_working(servers)
        leader = servers.wait_for_leader()
        follower = next(server for server in servers.machines if server is not leader)
        streams = 'rostra_rpc_open_streams{method="Propose",service="rostra.v1.ConsensusService"}'

        def proposers(server: Machine) -> float:
            lines = server.api.ask("GET", "/v1/agent/metrics?format=prometheus", headers={"X-Consul-Token": ROOT}).text.splitlines()
            return next(float(line.split()[1]) for line in lines if line.startswith(streams))

        eventually(lambda: proposers(leader) == proposers(follower) + 1, 10, "the leader has the stream of the follower")


def test_where_names_are_not_checked_a_certificate_proves_nothing_and_tickets_decide(tmp_path: Path, pki: Pki) -> None:
    flags = [ACL, tls_flag(made(pki, "client"), "verify_server_hostname = false")]
    with started(servers_in(tmp_path, 2, flags, first_host=21, network=NETWORK)) as servers:
        assert_closed_and_working(servers, certificate=made(pki, "server"))


def test_where_names_are_checked_only_the_certificate_of_a_server_of_this_datacenter_counts(tmp_path: Path, pki: Pki) -> None:
    domain = "-domain=example.org"
    flags = [ACL, tls_flag(made(pki, "server", domain)), domain, f"-grpc-addr={NETWORK}.31:{Ports.free(f'{NETWORK}.31').grpc}"]
    with started(servers_in(tmp_path, 1, flags, first_host=31, network=NETWORK)) as servers:
        (server,), listener = servers.machines, flags[-1].partition("=")[2]
        client, cli = made(pki, "client", domain), made(pki, "cli", domain)
        for stranger in (cli, made(pki, "server"), made(pki, "server", domain, "-dc=dc2")):
            assert_closed_and_working(servers, certificate=stranger)
        assert open_to(port_of(server), certificate=client) == FOR_AGENTS | {"ListRoles"}
        assert open_to(listener, ListenerKind.ROLE_PORT, certificate=cli) == set()
        reads = {"GetStatus", "ListMembers", "WatchMembers", "ListCoordinates", "WatchUserEvents"}
        assert open_to(listener, ListenerKind.ROLE_PORT, certificate=client) == reads | FOR_AGENTS
        assert open_to(listener, ListenerKind.ROLE_PORT, certificate=cli, token=token_with(server, 'keyring = "read"')) == {"ListKeys"}
        another = made(pki, "server", domain)
        assert call(port_of(server), f"{CONSENSUS}Propose", certificate=another) == "INVALID_ARGUMENT"
        assert call(listener, f"{CONSENSUS}Attach", certificate=another) == "INVALID_ARGUMENT"
        assert OPEN_WARNING not in server.process.output


@pytest.mark.interop
def test_without_access_control_consuls_certificates_protect_the_log_and_its_members(tmp_path: Path) -> None:
    if shutil.which("consul") is None:
        pytest.skip("consul is not on PATH")
    for words in ("ca create", "cert create -server", "cert create -client"):
        subprocess.run(["consul", "tls", *words.split()], cwd=tmp_path, check=True, capture_output=True, timeout=60)
    of_server, of_client = (
        (tmp_path / "consul-agent-ca.pem", tmp_path / f"dc1-{kind}-consul-0.pem", tmp_path / f"dc1-{kind}-consul-0-key.pem")
        for kind in ("server", "client")
    )
    with started(servers_in(tmp_path, 2, [tls_flag(of_server)], first_host=41, network=NETWORK)) as servers:
        assert open_to(port_of(servers.machines[0]), certificate=of_client) == FOR_AGENTS | {"ListRoles"}


def test_the_roles_of_a_client_node_meet_with_its_certificate_and_another_client_needs_a_token(tmp_path: Path, pki: Pki) -> None:
    with started(servers_in(tmp_path, 1, [ACL, tls_flag(made(pki, "server"))], first_host=51, network=NETWORK)) as servers:
        (server,), host, own, other = servers.machines, f"{NETWORK}.52", made(pki, "client"), made(pki, "client")
        listener = f"{host}:{server.ports.grpc}"
        command = ["gossip", "-node=c", "-datacenter=dc1", f"-bind={host}", f"-grpc-addr={listener}", f"-data-dir={tmp_path}/c", ACL]
        joining = [*server.ports.flags("serf_lan"), f"-retry-join={server.host}:{server.ports.serf_lan}", tls_flag(own)]
        gossip = Running(prepared_rostra(), tmp_path / "gossip", [*command, *joining])
        try:
            token = token_with(server, 'agent "c" { policy = "write" }')
            eventually(lambda: call(listener, f"{GOSSIP}SetTags", certificate=other, token=token) == "OK", 30, "a server judges the token")
            assert call(listener, f"{GOSSIP}SetTags", certificate=other) == REFUSED
            assert call(listener, f"{GOSSIP}ListKeys", certificate=other, token=token) == REFUSED
            server.kill()
            assert call(listener, f"{GOSSIP}SetTags", certificate=other, token=token) == "UNAVAILABLE"
            assert call(listener, f"{GOSSIP}SetTags", certificate=own) == "OK"
        finally:
            gossip.kill()


def test_consensus_without_the_acl_block_follows_its_catalog_and_a_plain_role_listener_is_warned_of(tmp_path: Path) -> None:
    host = f"{NETWORK}.61"
    ports = Ports.free(host)
    shared = ["agent", "-server", "-bootstrap", f"-bind={host}", f"-data-dir={tmp_path}/data", "-serf-wan-port=-1"]
    shared += ports.flags("server", "serf_lan")
    address = f"{host}:{ports.server}"
    processes = [Running(prepared_rostra(), tmp_path / "log", [*shared, "-roles=consensus"])]
    try:
        processes.append(
            Running(prepared_rostra(), tmp_path / "rest", [*shared, "-roles=gossip,catalog", ACL, f"-grpc-addr=0.0.0.0:{ports.grpc}"])
        )
        processes[1].wait_for_line("ACLs do not protect consensus and gossip on the -grpc-addr port", 30)
        processes[0].wait_for_line("this process has no acl block", 30)
        eventually(lambda: call(address, LIST_ROLES, token=ROOT) == "OK", 30, "the catalog knows the token")
        assert open_to(address) == set()
        processes[1].kill()
        assert call(address, f"{CONSENSUS}Propose") == REFUSED
        assert call(address, LIST_ROLES) == "UNAVAILABLE"
        processes[0].kill()
        processes.append(Running(prepared_rostra(), tmp_path / "again", [*shared, "-roles=gossip,consensus"]))
        eventually(lambda: call(address, f"{CONSENSUS}GetStatus") == "OK", 30, "consensus runs again")
        assert call(address, f"{CONSENSUS}Propose") == REFUSED
    finally:
        for process in processes:
            process.kill()
