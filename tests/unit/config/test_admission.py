"""What ``-init``, ``-invite`` and ``auto_encrypt`` set, and what contradicts them."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.admission.invitation import Invite
from rostra.config.effective import as_text

from .admitted_node import CREDENTIALS, Load, admitted

INVITE = Invite(("10.0.0.1:8303",), b"f" * 32, "the secret", True, 1, "east", "example.")


def test_an_invitation_comes_from_a_flag_a_file_or_a_variable(loaded: Load, tmp_path: Path) -> None:
    (tmp_path / "file").write_text(f"{INVITE.text}\n")
    for flags, env in (([f"-invite={INVITE.text}"], {}), ([f"-invite-file={tmp_path}/file"], {}), ([], {"ROSTRA_INVITE": INVITE.text})):
        found = loaded(f"-data-dir={tmp_path}", *flags, env=env)
        settings = found.settings
        assert (settings.server.enabled, settings.identity.datacenter, settings.dns.domain) == (True, "east", "example.")
        assert (settings.server.voters_expected, found.warnings) == (0, ())
        assert INVITE.text not in as_text(found) + repr(settings)


def test_the_data_directory_decides_without_flags(loaded: Load, tmp_path: Path) -> None:
    found = loaded(admitted(tmp_path))
    settings, agents = found.settings, found.settings.tls.internal_rpc
    assert agents.verify_incoming
    assert agents.verify_server_hostname
    assert (settings.acl.enabled, settings.acl.default_policy, settings.acl.tokens.dns) == (True, "deny", CREDENTIALS.token)
    assert CREDENTIALS.token not in as_text(found)


@pytest.mark.parametrize(("certificate", "days"), [("72h", 30), ("2400h", 200)])
def test_the_default_credential_outlasts_the_certificate(loaded: Load, tmp_path: Path, certificate: str, days: int) -> None:
    settings = loaded(admitted(tmp_path), f'-hcl=certificate_lifetime = "{certificate}"').settings
    assert settings.admission.credential_lifetime_s == days * 86400


def test_the_first_server_begins_no_log_once_it_knows_others(loaded: Load, tmp_path: Path) -> None:
    assert loaded(admitted(tmp_path), "-server", "-init").settings.server.voters_expected == 1
    settings = loaded(admitted(tmp_path, servers=("10.0.0.2:8301",)), "-server", "-init").settings
    assert (settings.server.voters_expected, settings.join.retry_join) == (0, ("10.0.0.2:8301",))


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        (["-init"], "add -server"),
        (["-init", "-dev"], "do not use -dev"),
        (["-server", "-init-from=/nowhere"], "/nowhere: No such file"),
        (["-server", "-init", f"-invite={INVITE.text}"], "conflicts with init"),
        (["-server", "-init", "-bootstrap-expect=3"], "remove bootstrap_expect: with -init, this server starts the cluster alone. Only"),
        ([f"-invite={INVITE.text}", "-bootstrap-expect=3"], "remove bootstrap_expect: with an invitation"),
        (["-server", "-init", "-hcl=acl { enabled = false }"], "remove acl.enabled"),
        (["-server", "-init", "-hcl=tls { internal_rpc { verify_incoming = false } }"], "remove tls.internal_rpc.verify_incoming"),
        (["-server", "-init", '-hcl=credential_lifetime = "143h"'], "at least twice certificate_lifetime"),
        (["-invite=secret"], "invalid invitation"),
        ([f"-invite={INVITE.text[:-1]}"], "corrupt or incomplete"),
        ([f"-invite={INVITE.text[:40]}A{INVITE.text[41:]}"], "corrupt or incomplete"),
        (["-invite-file=/nowhere"], "/nowhere: No such file"),
        ([f"-invite={INVITE.text}", "-datacenter=west"], 'it is "east"'),
        (["-server", f"-invite={replace(INVITE, for_servers=False).text}"], "invitation is for a client"),
        (["-hcl=auto_encrypt { tls = true }"], "add ca_file"),
        (["-server", "-hcl=auto_encrypt { tls = true }"], "is only valid on clients"),
        (['-hcl=ca_file = "a" auto_encrypt { tls = true ip_san = ["web"] }'], "not an IP address"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_contradiction_is_refused(problems: Load, tmp_path: Path, flags: list[str], problem: str) -> None:
    found = problems(f"-data-dir={tmp_path}", *flags)
    assert problem in found[0]
    assert INVITE.text[10:30] not in str(found)


def test_an_admitted_node_keeps_its_name_and_its_cluster(problems: Load, tmp_path: Path) -> None:
    assert "node_name" in problems(admitted(tmp_path), "-node=other")[0]
    assert (
        "belong to different clusters" in problems(admitted(tmp_path, fingerprint=b"other", datacenter="west"), f"-invite={INVITE.text}")[0]
    )
    AdmissionDirectory(tmp_path).credentials.write_text("{")
    assert "is corrupt" in problems(f"-data-dir={tmp_path}")[0]


def test_auto_encrypt_gives_its_certificate_to_the_listeners_that_ask(loaded: Load, tmp_path: Path) -> None:
    client = (f"-data-dir={tmp_path}", '-hcl=ca_file = "a" auto_encrypt { tls = true }')
    tls = loaded(*client).settings.tls
    assert (tls.internal_rpc.renews_itself, tls.https.is_on, tls.grpc.is_on) == (True, False, False)
    tls = loaded(*client, "-https-port=8501", "-hcl=tls { grpc { use_auto_cert = true } }").settings.tls
    assert tls.https.cert_file == tls.grpc.cert_file == tls.internal_rpc.cert_file


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_an_invitation_may_be_saved_on_any_system(loaded: Load, tmp_path: Path, encoding: str) -> None:
    (tmp_path / "file").write_bytes(f"{INVITE.text}\r\n".encode(encoding))
    assert loaded(f"-data-dir={tmp_path}", f"-invite-file={tmp_path}/file").settings.identity.datacenter == "east"


def test_an_invitation_file_that_is_no_text_is_named(problems: Load, tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"ro\xff")
    assert f"{tmp_path}/file is not UTF-8 at byte 2" in problems(f"-data-dir={tmp_path}", f"-invite-file={tmp_path}/file")[0]


ON_ETCD = ("-consensus-engine=etcd", "-etcd-endpoint=127.0.0.1")
TLS, USER, CERTIFICATE = 'ca_file = "a"', 'user = "u" password_file = "p"', 'cert_file = "c" key_file = "k"'


def test_on_etcd_a_server_needs_no_other_and_init_is_refused(loaded: Load, problems: Load, tmp_path: Path) -> None:
    assert "run rostra init" in problems(f"-data-dir={tmp_path}", "-server", "-init", *ON_ETCD)[0]
    found = loaded(admitted(tmp_path, is_first=False), *ON_ETCD)
    assert (found.settings.etcd.is_on, found.settings.server.voters_expected, found.warnings) == (True, 1, ())
    server = loaded(f"-data-dir={tmp_path}", *ON_ETCD, "-bootstrap-expect=3").settings.server
    assert (server.bootstrap_expect, server.voters_expected) == (3, 1), "the status expects three, and no election waits for them"


@pytest.mark.ci
@pytest.mark.parametrize("role", [None, "gossip", "consensus"])
@pytest.mark.parametrize(
    ("block", "advice"), [("", "TLS, and etcd.user"), (USER, "add etcd.ca_file for TLS"), (TLS, "add etcd.user or etcd.cert_file")]
)
def test_a_remote_etcd_needs_tls_and_a_login(problems: Load, tmp_path: Path, role: str | None, block: str, advice: str) -> None:
    (problem,) = problems(admitted(tmp_path), *ON_ETCD, "-etcd-endpoint=localhost.example", f"-hcl=etcd {{ {block} }}", role=role)
    assert '"localhost.example:2379" is not a loopback address' in problem
    assert advice in problem


@pytest.mark.parametrize(
    ("endpoint", "block"),
    [("10.0.0.1", f"{TLS} {USER}"), ("10.0.0.1", f"{TLS} {CERTIFICATE}"), ("::1", ""), ("http://localhost:2379", ""), ("127.1.2.3", "")],
)
def test_an_etcd_that_is_protected_or_on_loopback_is_accepted(loaded: Load, tmp_path: Path, endpoint: str, block: str) -> None:
    assert loaded(admitted(tmp_path), *ON_ETCD, f"-etcd-endpoint={endpoint}", f"-hcl=etcd {{ {block} }}").settings.etcd.is_on


def test_an_empty_policy_or_agent_token_keeps_the_secure_default(loaded: Load, tmp_path: Path) -> None:
    acl = loaded(admitted(tmp_path), '-hcl=acl { default_policy = "" tokens { agent = "" dns = "" } }').settings.acl
    assert (acl.default_policy, acl.tokens.agent, acl.tokens.dns) == ("deny", CREDENTIALS.token, "")
    acl = loaded(admitted(tmp_path), '-hcl=acl { default_policy = "allow" tokens { agent = "other" } }').settings.acl
    assert (acl.default_policy, acl.tokens.agent) == ("allow", "other")
