"""The default ACL policy, the names in certificates, and the servers that have neither a gossip key nor TLS."""

import json

import pytest

from rostra.agent.directory import DataDirectory
from rostra.common.model.known_peers import KnownPeers
from rostra.config import review
from rostra.gossip.storage import PoolStorage

ACL = "-hcl=acl { enabled = true }"
DENY = '-hcl=acl { enabled = true default_policy = "deny" }'
KEY = "-encrypt=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
TLS = '-hcl=tls { defaults { ca_file = "ca.pem" cert_file = "cert.pem" key_file = "key.pem" } }'
ETCD = '-hcl=consensus_engine = "etcd" etcd { endpoints = ["127.0.0.1:2379"] }'
LONE = ("-server", "-bootstrap-expect=1")
THREE = ("-server", "-bootstrap-expect=3")


@pytest.fixture
def data(tmp_path):
    return f"-data-dir={tmp_path}"


def remember(directory, pool, **members):
    peers = KnownPeers(members={name.replace("_", "."): address for name, address in members.items()})
    PoolStorage(directory / "gossip", pool).save_peers(peers)


# --- the default policy ---


@pytest.mark.parametrize("setting", [ACL, '-hcl=acl_datacenter = "dc1"', '-hcl=acl { enabled = true default_policy = "" }'])
def test_enabled_acls_deny(loaded, data, setting):
    assert loaded(*LONE, data, setting).settings.acl.default_policy == "deny"


@pytest.mark.parametrize("role", [None, "consensus", "catalog"])
@pytest.mark.parametrize("earlier", ["consensus", "catalog.lock", "serf"])
def test_earlier_data_needs_a_choice(loaded, problems, tmp_path, data, earlier, role):
    (tmp_path / earlier).mkdir()
    (problem,) = problems(*LONE, data, ACL, role=role)
    assert 'default_policy = "allow"' in problem
    assert 'default_policy = "deny"' in problem
    for policy in ("allow", "deny"):
        assert loaded(*LONE, data, ACL, f'-hcl=acl_default_policy = "{policy}"', role=role).settings.acl.default_policy == policy


def test_only_a_server_of_a_plain_cluster_with_acls_needs_a_choice(loaded, tmp_path, data):
    (tmp_path / "consensus").mkdir()
    assert not loaded(*LONE, data).settings.acl.enabled
    assert loaded(*LONE, data, ACL, role="gateway").settings.acl.enabled
    assert loaded(data, ACL).settings.acl.enabled
    assert loaded("-server", "-init", data).settings.acl.default_policy == "deny"


def test_a_cluster_that_may_continue_another_needs_a_choice(problems, data):
    assert "continues an earlier cluster" in problems(*LONE, data, ACL, "-hcl=raft_first_index = 1000")[0]


@pytest.mark.parametrize("order", [("consensus", "catalog"), ("catalog", "consensus")])
def test_a_new_cluster_needs_no_choice_at_any_start(loaded, tmp_path, data, order):
    for role in order * 2:
        assert loaded(*LONE, data, ACL, role="catalog").settings.acl.default_policy == "deny"
        DataDirectory(tmp_path, [role]).release()
        (tmp_path / "consensus").mkdir(exist_ok=True)


def test_an_upgraded_consensus_does_not_choose_for_the_catalog(problems, tmp_path, data):
    (tmp_path / "consensus").mkdir()
    DataDirectory(tmp_path, ["gossip", "consensus"]).release()
    assert "acl.default_policy" in problems(*LONE, data, ACL, role="catalog")[0]


# --- names in certificates ---


@pytest.mark.parametrize(
    ("flags", "verifies"),
    [
        ((), False),
        ((TLS,), True),
        (('-hcl=ca_file = "ca.pem"',), True),
        ((TLS, "-hcl=verify_server_hostname = false"), False),
        ((TLS, "-hcl=tls { internal_rpc { verify_server_hostname = false } }"), False),
    ],
)
def test_a_ca_turns_on_the_verification_of_names(loaded, data, flags, verifies):
    assert loaded(data, *flags).settings.tls.internal_rpc.verify_server_hostname is verifies


def test_a_process_without_a_datacenter_verifies_names_too(loaded, data):
    assert loaded(data, TLS, role="consensus").settings.tls.internal_rpc.verify_server_hostname


# --- where a lone server listens ---


@pytest.mark.parametrize("role", [None, "gossip"])
@pytest.mark.parametrize("flags", [LONE, ("-server", "-bootstrap"), ("-server", ETCD), (*LONE, '-hcl=addresses { http = "unix:///http" }')])
def test_a_lone_server_stays_on_loopback_and_says_how_to_leave_it(loaded, data, flags, role):
    found = loaded(data, *flags, role=role)
    addresses = found.settings.addresses
    assert {addresses.bind, addresses.serf_lan, addresses.serf_wan, addresses.advertise, addresses.advertise_wan} == {"127.0.0.1"}
    assert "add -bind=ADDRESS" in str(found.warnings)


@pytest.mark.parametrize(
    "flags",
    [
        THREE,
        ("-server",),
        (),
        ("-server", "-init"),
        ("-server", ETCD, "-retry-join=10.0.0.2"),
        *((*LONE, flag) for flag in ("-bind=0.0.0.0", "-advertise=10.1.2.3", "-advertise-wan=10.1.2.3", "-client=0.0.0.0", KEY, TLS)),
        *((*LONE, f"-{flag}=10.0.0.2") for flag in ("join", "retry-join", "join-wan", "retry-join-wan")),
        *((*LONE, f'-hcl=addresses {{ {name} = "{{{{ GetPrivateIP }}}}" }}') for name in ("http", "dns", "grpc")),
    ],
)
def test_any_sign_of_other_machines_keeps_a_node_on_the_network(loaded, data, flags):
    assert loaded(data, *flags).settings.addresses.bind == "0.0.0.0"


@pytest.mark.parametrize("pool", ["lan", "wan"])
@pytest.mark.parametrize(("peer", "bind"), [("10.0.0.2:8301", "0.0.0.0"), ("127.0.0.2:8301", "127.0.0.1")])
def test_a_server_that_knows_other_machines_stays_on_the_network(loaded, tmp_path, data, pool, peer, bind):
    remember(tmp_path, pool, other=peer)
    assert loaded(*LONE, data).settings.addresses.bind == bind


# --- who may join a server that has tokens ---


@pytest.mark.parametrize("role", [None, "gossip"])
@pytest.mark.parametrize("flags", [THREE, ("-server", "-retry-join=10.0.0.2"), ("-server", ETCD, "-retry-join=10.0.0.2")])
def test_a_server_among_others_needs_a_key(problems, data, flags, role):
    (problem,) = problems(data, DENY, *flags, role=role)
    assert 'encrypt = "KEY"' in problem
    assert "rostra init" in problem


@pytest.mark.parametrize(
    "flags",
    [
        (*THREE, KEY),
        (*THREE, TLS),
        (*THREE, "-bind=127.0.0.2"),
        (*THREE, '-hcl=acl { default_policy = "allow" }'),
        (*THREE, "-hcl=acl { report_only = true }"),
        ("-retry-join=10.0.0.2",),
    ],
)
def test_servers_that_are_protected_or_protect_nothing_start_and_so_do_clients(loaded, data, flags):
    assert not loaded(data, DENY, *flags).settings.server.stays_alone


@pytest.mark.parametrize("file", ["gossip/lan.keyring", "serf/local.keyring"])
def test_a_stored_key_counts(loaded, problems, tmp_path, data, file):
    (tmp_path / file).parent.mkdir()
    (tmp_path / file).write_text(json.dumps([KEY.partition("=")[2]]))
    assert loaded(*THREE, data, DENY).settings.server.enabled
    assert problems(*THREE, data, DENY, "-disable-keyring-file")


def test_a_lone_server_starts_with_its_clients_but_not_as_the_first_of_several(loaded, problems, tmp_path, data):
    remember(tmp_path, "lan", client="10.0.0.2:8301")
    remember(tmp_path, "wan", far_dc2="10.0.1.2:8302")
    assert loaded(*LONE, data, DENY).settings.server.stays_alone
    remember(tmp_path, "wan", second_dc1="10.0.0.3:8302")
    assert 'encrypt = "KEY"' in problems(*LONE, data, DENY)[0]


def test_a_lone_server_needs_its_bootstrap_flag_only_once(loaded, problems, tmp_path, data):
    assert problems("-server", data, DENY)
    PoolStorage(tmp_path / "gossip", "lan").save_peers(KnownPeers(cluster="3caaa9fa"))
    assert loaded("-server", data, DENY).settings.server.stays_alone
    assert problems("-server", "-retry-join=10.0.0.2", data, DENY)


# --- what validate and move check name ---


@pytest.mark.parametrize(
    ("flags", "name", "choice"),
    [
        ((ACL,), "acl.default_policy", DENY),
        ((DENY,), "acl.require_https_for_jwks", "-hcl=acl { require_https_for_jwks = true }"),
        ((DENY,), "acl.enable_token_persistence", "-hcl=acl { enable_token_persistence = false }"),
        ((), "disable_kv_key_validation", "-hcl=disable_kv_key_validation = true"),
        ((TLS,), "verify_server_hostname", "-hcl=verify_server_hostname = true"),
        ((), "bind_addr", "-bind=10.1.2.3"),
        (("-allow-write-http-from=127.0.0.0/8",), "allow_write_http_from", "-grpc-port=-1"),
    ],
)
def test_each_strict_default_is_named_while_it_applies(machine, data, flags, name, choice):
    assert name in str(review([*LONE, data, *flags], {}, machine=machine).notes)
    assert name not in str(review([*LONE, data, *flags, choice], {}, machine=machine).notes)
