"""``rostra link``, ``/v1/links`` and LinkService, at client agents of both clusters."""

import json
import time
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from rostra.common.admission.invitation import read_link_invitation
from rostra.v1 import link_pb2
from rostra.v1.link_pb2_grpc import LinkServiceStub
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, site_in
from tests.support.waiting import eventually

from .clusters import POLICY, WEB_ADDRESS, Cluster, Pair, pair_in

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

AUDITED = '-hcl=audit { enabled = true sink "file" { path = "audit.json" } }'


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with pair_in(tmp_path_factory.mktemp("commands"), flags=[AUDITED]) as pair:
        yield pair


def audit_log(cluster: Cluster) -> str:
    return "".join(file.read_text() for file in sorted(cluster.site.directory.rglob("audit*.json")))


def audited(cluster: Cluster, name: str) -> list[tuple[str, str]]:
    """Returns the verb and the outcome of each change of the link."""
    events = [json.loads(line)["payload"] for line in audit_log(cluster).splitlines()]
    changes = [(event["request"]["changes"][0], event["response"]["outcome"]) for event in events]
    return [(change["verb"], outcome) for change, outcome in changes if (change["kind"], change.get("name")) == ("link", name)]


def error_of(agent: Machine, *words: str) -> str:
    done = agent.run("link", *words)
    assert (done.returncode, done.stdout) == (1, ""), done.stderr
    return done.stderr


def listed(agent: Machine, name: str) -> list[str]:
    return next((row for row in map(str.split, agent.cli("link", "list").splitlines()) if row[0] == name), [])


def test_commands_at_client_agents_create_list_and_end_a_link_and_are_audited(pair: Pair, tmp_path: Path) -> None:
    reader, provider = pair.reader.client("desk"), pair.provider.client("desk")
    invitation = provider.cli("link", "invite", f"-policy={POLICY}", "east")
    (tmp_path / "west.link").write_text(invitation)
    assert listed(provider, "east") == ["east", "inbound", "invited", "-", POLICY, "-"]

    assert reader.cli("link", "add", f"-servers={','.join(pair.relays())}", str(tmp_path / "west.link")) == "Added the link west\n"
    eventually(lambda: reader.dns.addresses("web.service.west.consul") == [WEB_ADDRESS], SOON_S)
    eventually(lambda: listed(reader, "west")[1:3] == ["outbound", "up"], SOON_S)
    eventually(lambda: listed(provider, "east")[2] == "reporting", SOON_S)
    [link] = (each for each in json.loads(reader.cli("link", "list", "-format=json")) if each["Name"] == "west")
    assert link["Fingerprint"] == provider.api.get("/v1/operator/secrets/holders").json()["Fingerprints"][0]
    with grpc.insecure_channel(f"{reader.host}:{pair.reader.site.ports.grpc}") as channel:
        token = [("x-consul-token", pair.reader.site.token)]
        response = LinkServiceStub(channel).ListLinks(link_pb2.ListLinksRequest(), metadata=token, timeout=SOON_S)
    assert ("west", link["Fingerprint"]) in [(each.name, each.fingerprint) for each in response.links]
    assert reader.api.ask("DELETE", "/v1/links/inbound/east?dc=west").status_code == 403

    assert provider.cli("link", "revoke", "east") == "Revoked the link east\n"
    removal = reader.run("link", "remove", "west")
    assert removal.stdout == "Removed the link west\n"
    assert "rostra link revoke" in removal.stderr
    assert listed(reader, "west") == listed(provider, "east") == []
    eventually(lambda: audited(pair.reader, "west") == [("add", "applied"), ("remove", "applied")], SOON_S)
    eventually(lambda: {("invite", "applied"), ("revoke", "applied")} <= set(audited(pair.provider, "east")), SOON_S)
    logs = audit_log(pair.reader) + audit_log(pair.provider) + reader.output + pair.reader.first.output + pair.provider.first.output
    assert invitation.strip() not in logs
    assert read_link_invitation(invitation).secret not in logs


def test_an_expired_used_or_corrupt_invitation_gets_a_clear_error_and_changes_nothing(pair: Pair, tmp_path: Path) -> None:
    expired, used, valid = pair.invite("expired", TTL="1s"), pair.invite("used"), pair.invite("valid")
    pair.reader.put("/v1/links/outbound", {"Invitation": used, "Name": "first"})
    eventually(lambda: time.time() > read_link_invitation(expired).expires_s + 1, SOON_S)
    before = pair.reader.links("outbound").keys(), pair.provider.first.cli("node", "list").count("link-")
    for text, reason in (
        (expired, "expired"),
        (used, "used"),
        (valid[:-9], "incomplete"),
        ("", "invalid link invitation: it must start with"),
        ((pair.provider.secrets / "invite").read_text(), "rostra link invite"),
    ):
        (tmp_path / "file").write_text(text)
        assert reason in error_of(pair.reader.first, "add", "-name=second", str(tmp_path / "file"))
    assert valid[-40:] not in error_of(pair.reader.first, "add", valid)
    assert (pair.reader.links("outbound").keys(), pair.provider.first.cli("node", "list").count("link-")) == before
    assert pair.provider.links("inbound")["valid"]["State"] == "invited"
    pair.wait_until_readable("first")


def test_a_token_with_acl_read_lists_links_but_changes_none(pair: Pair) -> None:
    api, headers = pair.provider.first.api, {"X-Consul-Token": pair.provider.token("auditor", 'acl = "read"')}
    assert api.get("/v1/links", headers=headers).status_code == 200
    assert api.get("/v1/links", headers={"X-Consul-Token": ""}).status_code == 403
    for method, path, body in (
        ("PUT", "inbound/denied", {"Policies": [POLICY]}),
        ("DELETE", "inbound/denied", None),
        ("PUT", "outbound", {"Name": "denied"}),
        ("DELETE", "outbound/denied", None),
    ):
        assert api.ask(method, f"/v1/links/{path}", body, headers=headers).status_code == 403
    with grpc.insecure_channel(f"{pair.provider.first.host}:{pair.provider.site.ports.grpc}") as channel:  # bypasses the gateway's check
        for name in ("InviteLink", "RevokeLink", "AddLink", "RemoveLink"):
            call, request = getattr(LinkServiceStub(channel), name), getattr(link_pb2, f"{name}Request")(name="denied")
            with pytest.raises(grpc.RpcError, match="Permission denied"):
                call(request, metadata=[("x-consul-token", headers["X-Consul-Token"])], timeout=SOON_S)
    eventually(lambda: audited(pair.provider, "denied") == [(verb, "refused") for verb in ("invite", "revoke", "add", "remove")], SOON_S)


def test_mistakes_on_the_command_line_are_named(pair: Pair) -> None:
    for words, reason in (
        ("invite north", "Specify -policy"),
        (f"invite -policy={POLICY}", "Specify a name"),
        (f"invite -policy={POLICY} -ttl=never north", "TTL: expected a duration"),
        (f"invite -policy={POLICY} {'n' * 64}", "at most 63 characters"),
        ("invite -policy=absent north", "absent"),
        ("add absent.link", "absent.link: no such file"),
        ("remove north", "404"),
        ("revoke north", "404"),
    ):
        error = error_of(pair.provider.first, *words.split())
        assert reason in error
        assert "version" not in error
        assert "upgrade" not in error
    assert "north" not in pair.provider.links("inbound")


def test_an_open_cluster_advises_wan_federation(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        server = site.machine("open").start("-server", "-bootstrap").serves()
        for words in ("list", "invite -policy=any east", "add /dev/null"):
            assert "WAN federation" in error_of(server, *words.split())
