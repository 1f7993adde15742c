"""The provider's invitations and records for links."""

import asyncio
import ssl
import time
import uuid
from datetime import timedelta
from types import SimpleNamespace

import pytest
from cryptography import x509
from msgspec.structs import replace

from rostra.agent.admission.exchange import STOPPED, AdmissionResponse, AdmitLink, Renew
from rostra.agent.admission.handler import AdmissionHandler
from rostra.agent.admission.keys import new_authority
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import make_key, public_part
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.material import utc_now
from rostra.catalog.admission import leases
from rostra.catalog.admission.edges import SILENT_AFTER_NS
from rostra.catalog.admission.holders import access_holders
from rostra.catalog.admission.member_sweep import NEW_LEADER_GRACE_S
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.access.levels import Level, Resource
from rostra.common.admission.invitation import read_invitation, read_link_invitation
from rostra.common.model.access import AdmitNode, Invitation, Link, Membership, NodeIdentity, NoteMember, Policy, SetAccess, Token
from rostra.common.model.admission import LINK_DATACENTER, ClusterSecrets, node_accessor
from rostra.common.model.authors import UNKNOWN
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.commands import encode_command
from rostra.errors import BadRequest, Conflict, NotFound, PermissionDenied, Unsupported
from tests.support.virtual_time import in_virtual_time

from ..acl import admitting as nodes
from ..acl.acl_catalog import HOUR_NS, check_rules, start
from ..acl.admitting import HOST, later, token_of
from ..acl.members import cluster
from ..backup.secure_state import FORMATS, THEIRS, Cluster
from ..conftest import ADMISSION, stop

NODES = 'node_prefix "" { policy = "read" } '
WEB = 'service "web" { policy = "read" } '
AUTHORITY = new_authority()
SECRETS = ClusterSecrets(AUTHORITY.certificate.decode(), AUTHORITY.key.decode(), (bytes(32),), "consul.")


@pytest.fixture
async def world(request):
    access = AccessSettings(check_rules=check_rules, **getattr(request, "param", {"denies_by_default": True}))
    world = await start(access, replace(ADMISSION, max_links=2, cluster_secrets=lambda: SECRETS))
    await world.show_issuer()
    await world.until(lambda: tables(world).cluster_secrets is not None)
    world.shared = await policy(world, "shared", NODES + WEB)
    yield world
    await stop(world.task)


def tables(world):
    return world.role.driver.state.store.access


async def policy(world, name, rules, **more):
    return (await world.access.set(Policy("", name, rules=rules, **more), create=True))[0]


async def invite(world, name="east", policies=("shared",), ttl_ns=0):
    return read_link_invitation((await world.role.link_provider.invite(name, policies, ttl_ns, UNKNOWN)).invitation)


async def admit(world, invitation=None, key=b"key"):
    invitation = invitation or await invite(world)
    return token_of(world, await world.role.link_provider.admit(invitation.secret, invitation.expires_s, key, HOST))


async def report(world, key=b"key", **more):
    await world.role.reports.accept("link-east", "", Membership(key=key), **more)


async def states(world):
    return [(each.name, each.state) for each in await world.role.link_provider.list()]


def link_record(name):
    identity = NodeIdentity(f"link-{name}", LINK_DATACENTER)
    known = Membership(key=b"key", is_edge=True, is_link=True)
    return Token(node_accessor(identity.node), str(uuid.uuid4()), f"link {name}", node_identities=(identity,), membership=known)


def test_link_commands_need_level_7():
    record = link_record("east")
    commands = (SetAccess(Token("a", invitation=Invitation(link="east"))), AdmitNode(record, ""), NoteMember("a", 1, record.membership))
    assert [encode_command(each, b"").level for each in commands] == [7, 7, 7]


async def test_a_link_has_only_its_policies(world):
    caller = await world.role.access.caller((await admit(world)).secret_id)
    assert caller.allows(Resource.SERVICE, Level.READ, "web")
    assert not caller.allows(Resource.SERVICE, Level.READ, "billing")
    assert not caller.allows(Resource.QUERY, Level.READ, "any")
    assert not caller.allows(Resource.NODE, Level.WRITE, "link-east")


async def test_the_port_returns_a_client_certificate_and_no_secret(world):
    keys = SimpleNamespace(public_key=lambda: public_part(AUTHORITY.key), lifetime=timedelta(hours=1), date=utc_now)
    office, key = AdmissionHandler(world.role, keys, CertificateNames.of("dc1", "consul")), make_key()
    request = AdmitLink((await invite(world)).secret, 0, public_part(key).decode())
    assert (await office.handle(replace(request, key="corrupt"), HOST)).is_final
    assert await office.handle(replace(request, is_dry_run=True), HOST) == AdmissionResponse()
    assert await states(world) == [("east", "invited")]

    admitted = await office.handle(request, HOST)
    renewal = Renew("link-east", request.key, "", names=("localhost",), advertised=HOST, replica_state=STOPPED)
    renewed = await office.handle(signed(renewal, key, ssl.PEM_cert_to_DER_cert(SECRETS.authority)), HOST)

    for response in (admitted, renewed):
        assert replace(response, certificate="", issuers=(), server_ports=(), cluster="") == AdmissionResponse(
            authority=SECRETS.authority, member="link-east"
        )
        assert [address.rpartition(":")[2] for address in (*response.issuers, *response.server_ports)] == ["8303", "8300"]
        extension = x509.load_pem_x509_certificate(response.certificate.encode()).extensions.get_extension_for_class
        assert [each.value for each in extension(x509.SubjectAlternativeName).value] == ["link.invalid", "rostra:node:link-east"]
        assert list(extension(x509.ExtendedKeyUsage).value) == [x509.ExtendedKeyUsageOID.CLIENT_AUTH]
    unsigned = replace(renewal, token=token_of(world, "link-east").secret_id)
    assert (await office.handle(unsigned, HOST)).is_final


async def test_a_bad_invite_request_changes_nothing(world):
    cases = [("Name", {"name": name}) for name in ("", "East", "a.b", "-a", "a\n", "a" * 64)]
    cases += [("Policies", {"policies": names}) for names in ([], [""], ["unknown"], ["global-management"], ["shared"] * 17)]
    cases += [("TTL", {"ttl_ns": ttl_ns}) for ttl_ns in (-1, 1, 2**62)]
    for field, arguments in cases:
        with pytest.raises(BadRequest, match=f"^{field}: "):
            await invite(world, **arguments)
    assert await states(world) == []
    assert (await admit(world, await invite(world, "a" * 63))).is_link


@pytest.mark.ci
@pytest.mark.parametrize("world", [{"denies_by_default": False}, {"denies_by_default": True, "report_only": True}], indirect=True)
async def test_a_cluster_that_does_not_enforce_policies_invites_no_link(world):
    with pytest.raises(Conflict, match="default_policy"):
        await invite(world)


@pytest.mark.ci
async def test_policies_that_show_no_instance_cause_a_warning(world):
    await policy(world, "web", WEB)
    await policy(world, "denied", NODES.replace("read", "deny"))
    await policy(world, "elsewhere", NODES, datacenters=("other",))
    for names in (["web"], ["shared", "denied"], ["web", "elsewhere"]):
        (warning,) = (await world.role.link_provider.invite("east", names, 0, UNKNOWN)).warnings
        assert "do not allow reading any node" in warning
    assert (await world.role.link_provider.invite("east", ["shared"], 0, UNKNOWN)).warnings == ()


async def test_an_invitation_admits_one_key_which_may_repeat_its_request(world):
    invitation = await invite(world)
    keys = (b"one", b"one", b"two", b"two")
    results = await asyncio.gather(*(admit(world, invitation, key) for key in keys), return_exceptions=True)
    first, repeated, *others = sorted(results, key=lambda each: isinstance(each, Exception))  # either key can win
    assert first == repeated == await admit(world, invitation, first.membership.key)
    assert all("already used" in str(each) for each in others)
    with pytest.raises(PermissionDenied, match="already used"):
        await world.role.link_provider.check(invitation.secret, 0)


async def test_an_expired_invitation_is_refused_and_not_listed(world):
    invitation = await invite(world)
    later(world.role.admissions, 2 * HOUR_NS)
    later(world.role.link_provider, 2 * HOUR_NS)
    with pytest.raises(PermissionDenied, match="expired on"):
        await admit(world, invitation)
    assert await states(world) == []


async def test_a_new_invitation_replaces_earlier_ones_and_when_used_the_link(world):
    await admit(world)
    earlier, newer = await invite(world), await invite(world)
    with pytest.raises(PermissionDenied, match="revoked"):
        await admit(world, earlier, b"new")
    await report(world)
    assert await states(world) == [("east", "invited"), ("east", "reporting")]
    await admit(world, newer, b"new")
    await report(world, b"new")
    with pytest.raises(PermissionDenied, match="was replaced"):
        await report(world)


async def test_one_of_several_concurrent_invitations_remains(world):
    await asyncio.gather(invite(world), invite(world), invite(world))
    assert await states(world) == [("east", "invited")]


async def test_links_and_nodes_share_neither_invitations_nor_names(world):
    for_link, for_node = await invite(world), await nodes.invite(world, for_servers=True)
    for read, text in ((read_invitation, for_link.text), (read_link_invitation, for_node.text)):
        with pytest.raises(BadRequest, match="this invitation is for a"):
            read(text)
    with pytest.raises(PermissionDenied, match="for a link"):
        await nodes.admit(world.role.admissions, for_link, "web")
    with pytest.raises(PermissionDenied, match="for a node"):
        await admit(world, for_node)
    record = await admit(world, for_link)
    with pytest.raises(PermissionDenied, match="is in use by a link"):
        await nodes.admit(world.role.admissions, for_node, "LINK-east", record.secret_id)

    late = await invite(world, "north")
    await nodes.admit(world.role.admissions, for_node, "link-north")
    with pytest.raises(Conflict, match="node named link-north"):
        await admit(world, late)
    await world.role.link_provider.revoke("north", UNKNOWN)
    assert token_of(world, "link-north").membership.is_server


@pytest.mark.ci
@pytest.mark.parametrize(
    "rule", ['key "a" { policy = "read" }', 'service "a" { policy = "write" }', 'service "a" { policy = "read" intentions = "write" }']
)
async def test_a_link_cannot_be_widened(world, rule):
    wide = await policy(world, "wide", rule)
    for step in (invite, admit):
        await step(world)
        with pytest.raises(BadRequest, match="the link east uses this policy"):
            await world.access.set(replace(world.shared, rules=rule), create=False)
    record = token_of(world, "link-east")
    for accessor_id in (record.accessor_id.upper(), record.membership.invitation_id):
        with pytest.raises(BadRequest, match="cannot be edited"):
            await world.access.set(Token(accessor_id, is_local=True, policies=(Link(wide.id),)), create=False)
    with pytest.raises(BadRequest, match="a link may be granted only"):
        await world.access.set_node_policies("link-east", [Link(wide.id)])
    assert token_of(world, "link-east") == record


async def test_read_rules_can_be_changed_and_granted(world):
    await admit(world)
    assert not (await world.access.set(replace(world.shared, rules=NODES), create=False))[1]
    await world.access.set_node_policies("link-east", [Link((await policy(world, "other", NODES)).id)])
    assert [each.policies for each in await world.role.link_provider.list()] == [("other",)]
    await world.access.set(replace(world.shared, rules='acl = "write"'), create=False)


async def test_rotate_all_deletes_a_link_whose_token_can_read_secrets(world):
    record = await admit(world)
    await world.role.writes.write(SetAccess(replace(world.shared, rules='acl = "write"')))
    assert [each.kind for each in await access_holders(tables(world), "") if each.name == record.accessor_id] == ["token"]


async def test_the_limit_counts_names_and_revocation_frees_one(world):
    await admit(world)
    await invite(world, "north")
    pending = await invite(world)
    with pytest.raises(Conflict, match=r"max_incoming_links \(2\)"):
        await invite(world, "south")
    await world.role.link_provider.revoke("east", UNKNOWN)
    with pytest.raises(PermissionDenied, match="revoked"):
        await admit(world, pending)
    with pytest.raises(PermissionDenied, match="removed"):
        await report(world)
    for name in ("east", ""):
        with pytest.raises(NotFound):
            await world.role.link_provider.revoke(name, UNKNOWN)
    await invite(world, "south")


async def test_node_remove_can_revoke_a_newer_invitation(world):
    await admit(world)
    await invite(world)
    removal = await world.access.remove_node("link-east", revoke_invitation=True)
    assert (removal.is_link, removal.is_revoked, await states(world)) == (True, True, [])


async def test_frequent_reports_cost_one_write_and_no_backup(world):
    await world.until(lambda: token_of(world, "n1").membership is not None)  # this background write also changes the digest
    invitation, tokens = await invite(world), tables(world).tokens
    without_link = tokens.credentials_digest
    record = await admit(world, invitation)
    with_link = tokens.credentials_digest
    old = replace(record.membership, renewed_ns=time.time_ns() - SILENT_AFTER_NS)
    await world.role.writes.write(NoteMember(record.accessor_id, record.create_index, old))
    await report(world, is_quiet=True)
    assert await states(world) == [("east", "silent")]
    await report(world)
    reported = token_of(world, "link-east")
    await report(world)
    assert (token_of(world, "link-east"), await states(world)) == (reported, [("east", "reporting")])
    assert without_link != with_link == tokens.credentials_digest


@pytest.mark.ci
@in_virtual_time
async def test_a_silent_link_never_expires_and_is_neither_replica_nor_node(monkeypatch):
    monkeypatch.setattr(leases, "RECORD_RETENTION_S", 0.0)
    async with cluster() as world:
        await world.role.writes.write(AdmitNode(link_record("east"), ""))
        await world.role.writes.write(Registration(Node("link-east", HOST)))
        await asyncio.sleep(NEW_LEADER_GRACE_S + 125)
        assert [(each.name, each.state) for each in await world.access.admitted_nodes() if each.is_link] == [("link-east", "silent")]
        assert not await world.access.admitted_nodes(only_edges=True)
        assert [each.name for each in await world.role.secrets.followers()] == ["n1"]
        await world.access.remove_node("link-east")
        await asyncio.sleep(5)
        assert "link-east" in world.role.driver.state.store.nodes


@pytest.mark.ci
@FORMATS
async def test_only_a_recovery_restores_links_and_it_names_them(in_consuls_format):
    same, recovered, other = Cluster("a", level=7), Cluster("b", level=6), Cluster("c", THEIRS, level=7)
    same.ok(AdmitNode(link_record("east"), ""))
    same.token("invitation", invitation=Invitation(link="south"))
    file = same.backup(in_consuls_format=in_consuls_format)
    same.delete(node_accessor("link-east"), "invitation")
    same.ok(AdmitNode(link_record("north"), ""))
    for each in (same, other):
        await each.restore(file, revives_tokens=True)
        assert "invitation" not in each.tokens()
    assert (same.members(), other.members()) == ({"link-north"}, set())

    with pytest.raises(Unsupported):
        await recovered.restore(file)
    recovered.level = 7
    assert any("read this one: east." in each for each in (await recovered.restore(file)).warnings)
    assert recovered.access.member("link-east").is_link
    assert recovered.access.tokens.get("invitation").invited_link == "south"
