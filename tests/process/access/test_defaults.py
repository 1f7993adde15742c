"""What a stranger gets from servers with default settings. The tests with a network address run in a network namespace."""

import json
import socket
import subprocess

import pytest

from rostra.v1.keys_pb2 import PutKeyRequest
from tests.support.waiting import eventually

from ..deploy.previous import LAST, commit_of, prepared_version
from ..etcd.cluster import on_etcd
from ..external.targets import isolated
from ..harness import etcd
from ..harness.defaults import SOON_S
from ..harness.machines import DEFAULT_PORTS, Site
from ..harness.running import Running
from ..tls.pki import Pki
from .grpc_calls import call
from .servers import ACL, ROOT, made, put, tls_flag

pytestmark = pytest.mark.process

ENABLED = f'-hcl=acl {{ enabled = true tokens {{ initial_management = "{ROOT}" }} }}'
ALLOW = '-hcl=acl { default_policy = "allow" }'
NETWORK = "10.9.8"
FIVE = ("gossip", "consensus", "catalog", "dns", "gateway")
PUT_KEY = "/rostra.v1.KeyValueService/PutKey"


def add_addresses(count):
    for number in range(1, count + 1):
        subprocess.run(["ip", "address", "add", f"{NETWORK}.{number}/32", "dev", "lo"], check=True)


def listens(host, port):
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def anonymous_read(server):
    put(server, "/v1/kv/a", 1)
    return server.api.get("/v1/kv/a").status_code


def has_server(server, name):
    return name in server.api.ask("GET", "/v1/operator/raft/configuration", headers={"X-Consul-Token": ROOT}).text


def has_refused_member(server):
    metrics = server.api.ask("GET", "/v1/agent/metrics?format=prometheus", headers={"X-Consul-Token": ROOT}).text
    return any("not_admitted" in line and float(line.split()[-1]) for line in metrics.splitlines() if not line.startswith("#"))


@pytest.mark.ci
def test_enabled_acls_protect_keys_at_every_start(tmp_path):
    with Site(tmp_path) as site:
        server = site.machine("one", "-server", "-bootstrap", ENABLED).start()
        assert anonymous_read(server) == 403
        assert anonymous_read(server.stop().start()) == 403


@pytest.mark.parametrize("roles", [("agent",), FIVE], ids=["one", "five"])
def test_an_upgrade_stops_instead_of_locking_users_out(tmp_path, roles):
    with Site(tmp_path) as site:
        server = site.machine("one", "-server", "-bootstrap", ENABLED).start(roles=roles, program=prepared_version(commit_of(LAST)))
        assert anonymous_read(server) == 200
        server.stop()
        beforehand = site.program.run(tmp_path, "validate", "--", f"-data-dir={server.data}", *server.flags)
        assert (beforehand.returncode, 'default_policy = "allow"' in beforehand.stderr) == (1, True)
        server.start(roles=sorted(roles, key=lambda role: role == "catalog"), program=site.program)
        assert 'default_policy = "deny"' in server.refusal()
        server.kill()
        assert anonymous_read(server.start(*server.flags, ALLOW, roles=roles)) == 200


def test_a_new_server_stops_instead_of_changing_the_policy_of_released_ones(tmp_path):
    with Site(tmp_path) as site:
        old = site.machine("old", "-server", "-bootstrap", ENABLED).start(program=prepared_version(commit_of(LAST)))
        assert anonymous_read(old) == 200
        new = site.machine("new", "-server", f"-retry-join={old.lan}", ENABLED)
        for _ in range(2):
            assert new.start().process.wait(SOON_S) == 1
            assert "server old runs rostra 0.12" in new.process.output
        assert anonymous_read(new.start(*new.flags, ALLOW)) == 200


@pytest.mark.interop
@pytest.mark.parametrize("is_upgrade", [False, True])
def test_on_etcd_the_log_tells_whether_a_choice_is_needed(tmp_path, is_upgrade):
    with etcd.started(etcd.Etcd(tmp_path)) as cluster, on_etcd(tmp_path, cluster, [ENABLED], count=1) as site:
        (server,) = site.machines
        server.start(program=prepared_version(commit_of(LAST)) if is_upgrade else site.program)
        assert anonymous_read(server) == (200 if is_upgrade else 403)
        server.stop().destroy()
        server.start(program=site.program)
        if is_upgrade:
            assert server.process.wait(SOON_S) == 1
            assert 'default_policy = \\"allow\\"' in server.process.output
        else:
            assert anonymous_read(server) == 403


def test_a_clients_certificate_does_not_make_a_server(tmp_path):
    pki = Pki(tmp_path / "pki")
    with Site(tmp_path) as site:
        first = site.machine("first", "-server", "-bootstrap", ACL, tls_flag(made(pki, "server"), "")).start()
        put(first, "/v1/kv/a", 1)
        joining = ("-server", f"-retry-join={first.lan}", ACL)
        stranger = site.machine("stranger", *joining, tls_flag(made(pki, "client"), "verify_server_hostname = false")).start()
        site.machine("second", *joining, tls_flag(made(pki, "server"), "")).start()
        eventually(lambda: has_server(first, "second"), SOON_S, "a server's certificate is accepted")
        eventually(lambda: has_server(first, "stranger") or "not for server.dc1.consul" in first.output, SOON_S, "the leader has decided")
        assert not has_server(first, "stranger")
        stranger.kill()
        assert "is not valid for server.dc1.consul" in stranger.start(*joining, tls_flag(made(pki, "client"), "")).refusal()


def test_five_processes_learn_the_names_to_verify_from_gossip(tmp_path):
    pki = Pki(tmp_path / "pki")
    with Site(tmp_path, ACL, tls_flag(made(pki, "server", "-dc=far"), "")) as site:
        first = site.machine("first", "-server", "-bootstrap", "-datacenter=far").start()
        second = site.machine("second").start("-server", "-datacenter=far", f"-retry-join={first.lan}", roles=FIVE[:1])
        second.start("-server", roles=FIVE[1:])
        put(second, "/v1/kv/a", 1)


@isolated
def test_without_a_key_nobody_joins_as_a_server_but_clients_do(tmp_path):
    add_addresses(4)
    with Site(tmp_path, network=NETWORK, ports=DEFAULT_PORTS) as site:
        lone = site.machine("lone", "-server", "-bootstrap", ACL).start()
        put(lone, "/v1/kv/a", 1)
        client = site.machine("client", ACL, f"-retry-join={lone.lan}").start()
        put(client, "/v1/kv/a", 2)
        stranger = site.machine(
            "stranger", "-server", f"-retry-join={lone.lan}", f"-retry-join={client.lan}", f"-retry-join-wan={lone.wan}"
        ).start()
        eventually(lambda: has_server(lone, "stranger") or has_refused_member(lone), SOON_S, "the server has decided")
        put(client, "/v1/kv/a", 3)
        assert not has_server(lone, "stranger")
        assert not any(ROOT.encode() in file.read_bytes() for file in stranger.data.rglob("*") if file.is_file())
        assert 'encrypt = "KEY"' in site.machine("second", "-server", ACL, f"-retry-join={lone.lan}").start().refusal()
        put(lone.stop().start(), "/v1/kv/a", 4)
        put(client, "/v1/kv/a", 5)


@pytest.mark.parametrize("roles", [("agent",), FIVE], ids=["one", "five"])
@isolated
def test_a_lone_server_is_as_closed_as_its_api(tmp_path, roles):
    add_addresses(1)
    address = f"{NETWORK}.1"
    with Site(tmp_path, ports=DEFAULT_PORTS) as site:
        server = site.machine("lone", host="127.0.0.1")
        for flags, is_open in (((), False), (("-client=0.0.0.0",), True), ((), False)):
            common = ["-server", "-bootstrap-expect=1", "-node=lone", f"-data-dir={server.data}", *flags]
            server.processes = [Running(site.program, tmp_path, [role, *common]) for role in roles]
            put(server, "/v1/kv/a", 1)
            assert [listens(address, port) for port in (8300, 8301, 8302)] == [is_open] * 3
            assert call(f"{address}:8300", PUT_KEY, PutKeyRequest(key=b"b")) == ("OK" if is_open else "UNAVAILABLE")
            assert ("add -bind=ADDRESS" in server.output) != is_open
            server.stop()


@isolated
def test_no_process_offers_the_network_a_loopback_address_that_nobody_chose(tmp_path):
    add_addresses(1)
    with Site(tmp_path, ports=DEFAULT_PORTS) as site:
        server = site.machine("lone", host="127.0.0.1")

        def start(role, *flags):
            command = [role, "-server", "-bootstrap", "-node=lone", f"-data-dir={server.data}", *flags]
            server.processes.append(Running(site.program, tmp_path, command))
            return server.process

        gossip = start("gossip")
        start("consensus")
        start("catalog")
        for role in ("dns", "gateway"):
            start(role, "-client=0.0.0.0")
            assert "give gossip the same -client" in server.refusal()
        gossip.kill()
        start("gossip", "-bind=127.0.0.1")
        start("gateway", "-client=0.0.0.0")
        put(server, "/v1/kv/a", 1)


@isolated
def test_a_server_whose_clients_have_all_left_stays_reachable(tmp_path):
    add_addresses(1)
    address = f"{NETWORK}.1"
    with Site(tmp_path, ports=DEFAULT_PORTS) as site:
        server = site.machine("lone", host="127.0.0.1")
        command = ["agent", "-server", "-bootstrap", "-node=lone", f"-data-dir={server.data}"]
        server.processes = [Running(site.program, tmp_path, [*command, "-bind=0.0.0.0"])]
        client = site.machine("client", f"-retry-join={address}:8301", "-serf-lan-port=9301", host=address).start()
        server.sees(client="alive")
        eventually(lambda: "9301" in (server.data / "gossip/lan.peers").read_text(), SOON_S)
        client.stop()
        server.sees(client="left")
        for _ in range(2):
            server.stop()
            server.processes = [Running(site.program, tmp_path, command)]
            put(server, "/v1/kv/a", 1)
            assert listens(address, 8301)


def test_the_grpc_port_of_a_file_for_envoy_takes_no_write_that_http_refuses(tmp_path):
    with Site(tmp_path) as site:
        server = site.machine("one", "-server", "-bootstrap", "-allow-write-http-from=10.0.0.0/8").start()
        eventually(server.responds().leader, SOON_S)
        assert server.api.put("/v1/kv/a").status_code == 403
        assert call(server.grpc, PUT_KEY, PutKeyRequest(key=b"a")) == "PERMISSION_DENIED"


def test_new_names_with_two_dots_are_refused(tmp_path):
    with Site(tmp_path) as site:
        server = site.server("one").serves()
        assert server.api.put("/v1/txn", [{"KV": {"Verb": "set", "Key": "app/../db"}}]).status_code == 400


def test_signing_keys_are_not_fetched_over_plain_http(tmp_path):
    with Site(tmp_path) as site:
        server = site.machine("one", "-server", "-bootstrap", ACL).start()
        put(server, "/v1/kv/a", 1)
        server.api.act_for(ROOT)
        method = {"Name": "ci", "Type": "jwt", "Config": {"JWKSURL": "http://127.45.257:1/keys"}}  # a name of a loopback address
        assert "acl.require_https_for_jwks" in server.api.put("/v1/acl/auth-method", method).text


def test_validate_and_move_check_name_the_strict_defaults(tmp_path):
    flags = ("--", "-server", "-bootstrap", f"-data-dir={tmp_path / 'data'}", ENABLED)
    program = Site(tmp_path).program
    assert "acl.default_policy is deny" in program.run(tmp_path, "validate", *flags).stdout
    (tmp_path / "data" / "serf").mkdir(parents=True)
    report = json.loads(program.run(tmp_path, "move", "check", "-format=json", *flags).stdout)
    assert "acl.default_policy" in str(report["Refused"])
    assert "disable_kv_key_validation" in str(report["Stricter"])
