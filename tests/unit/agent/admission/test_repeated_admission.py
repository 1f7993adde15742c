"""Only the holder of a node's private key can repeat its admission. Every server and backup has its token and its public key."""

import asyncio
import re
import uuid
from functools import partial

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import replace

from rostra.agent.admission.exchange import Admit, Renew, send_request
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import make_key, public_part
from rostra.catalog.admission import admissions
from rostra.catalog.admission import secrets as keeper
from rostra.common.admission.invitation import read_invitation
from rostra.common.model.access import AdmitNode, Invitation
from rostra.common.model.members import MemberStatus
from rostra.common.net.client_tls import client_context
from rostra.errors import PermissionDenied, Unavailable
from rostra.version import VERSION, too_old_message

from ...catalog.conftest import stop
from ...catalog.helpers import member
from .site import NAMES, new_file, site_in

NOT_SIGNED = "not signed with the node's private key"
TOO_OLD = re.escape(too_old_message(""))


@pytest.fixture
async def site(tmp_path, monkeypatch):
    monkeypatch.setattr(keeper, "POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr(admissions, "RETRY_DELAY_S", 0.01)
    async with site_in(tmp_path, new_file()) as site:
        yield site


async def invite(site, **terms):
    return read_invitation((await site.world.access.invite(Invitation(max_uses=1, **terms)))[1])


async def send(site, request):
    return await send_request(f"127.0.0.1:{site.port}", client_context(authorities=site.secrets.authority), NAMES.server, request)


def record(site, name):
    return site.world.role.driver.state.store.access.member(name)


async def store_without_key(site, name):
    """Replaces the node's record with one as version 0.3 stored it."""
    old = record(site, name)
    await site.world.role.writes.write(AdmitNode(replace(old, membership=None), "", old.modify_index))


def report_of(node):
    return Renew(node.name, node.keys.public_key().decode(), node.keys.directory.read_credentials().token, epoch=1)


def copied_request(node, invitation):
    return Admit(invitation.secret, 0, node.name, node.keys.public_key().decode(), node.keys.directory.read_credentials().token)


@pytest.mark.parametrize("for_servers", [True, pytest.param(False, marks=pytest.mark.ci)])
async def test_a_used_invitation_gives_no_secrets_without_the_private_key(site, for_servers):
    invitation = await invite(site, for_servers=for_servers)
    node = await site.node("second").start(f"-invite={invitation.text}")
    request, key = copied_request(node, invitation), node.keys.directory.key.read_bytes()
    with pytest.raises(PermissionDenied, match=TOO_OLD):
        await send(site, request)

    def as_a_report(certificate):
        return replace(request, signature=signed(Renew(request.node, request.key, request.token), key, certificate).signature)

    other_server = (await site.node("third").start(await site.invitation(for_servers=True))).own.material.chain
    for_other_server = signed(request, key, x509.load_pem_x509_certificate(other_server).public_bytes(Encoding.DER))
    for wrong in (partial(signed, request, make_key()), as_a_report, for_other_server, replace(request, signature=b"\0")):
        with pytest.raises(PermissionDenied, match=NOT_SIGNED):
            await send(site, wrong)


@pytest.mark.ci
async def test_a_client_invitation_and_a_token_do_not_demote_a_server_whose_stored_record_has_no_key(site):
    server, key = await site.node("second").start(await site.invitation(for_servers=True)), make_key()
    await store_without_key(site, "second")
    before, request = record(site, "second"), replace(copied_request(server, await invite(site)), key=public_part(key).decode())
    with pytest.raises(Unavailable, match="already admitted as a server"):
        await send(site, partial(signed, request, key))
    assert record(site, "second") == before


@pytest.mark.ci
async def test_a_node_whose_response_was_lost_finishes_with_its_used_invitation(site):
    invitation, node, is_lost = await invite(site, for_servers=True), site.node("second"), asyncio.Event()

    async def losing(*arguments):
        if (response := await send_request(*arguments)).cluster_secrets:
            is_lost.set()
            await asyncio.Event().wait()
        return response

    node.ask = losing
    first_start = asyncio.create_task(node.start(f"-invite={invitation.text}"))
    await is_lost.wait()
    await stop(first_start)
    node.ask = send_request
    await node.start(f"-invite={invitation.text}")
    assert node.keys.cluster_secrets().authority_key == site.secrets.authority_key


@pytest.mark.ci
@pytest.mark.parametrize(("for_servers", "is_edge"), [(True, False), (False, False), (False, True)], ids=["server", "client", "replica"])
async def test_an_unsigned_request_admits_no_node_and_leaves_the_invitation_unused(site, caplog, for_servers, is_edge):
    key, secret = make_key(), (await invite(site, for_servers=for_servers)).secret
    request = Admit(secret, 0, "old", public_part(key).decode(), str(uuid.uuid4()), is_edge=is_edge)
    for _ in range(2):
        with pytest.raises(PermissionDenied, match=TOO_OLD):
            await send(site, request)
    assert [each.node for each in caplog.records if "unsupported version" in each.message] == ["old"]
    assert record(site, "old") is None
    assert (await send(site, partial(signed, request, key))).epoch


@pytest.mark.ci
async def test_a_stored_record_without_a_key_takes_only_a_signed_report_and_then_only_that_key(site):
    node, other = await site.client("web"), make_key()
    await store_without_key(site, "web")
    with pytest.raises(PermissionDenied, match=TOO_OLD):
        await send(site, report_of(node))
    assert (await send(site, partial(signed, report_of(node), node.keys.directory.key.read_bytes()))).gossip_keys
    assert record(site, "web").membership.fetches_keys, "version 0.12 accepts unsigned reports otherwise"
    with pytest.raises(PermissionDenied, match="a different private key"):
        await send(site, partial(signed, replace(report_of(node), key=public_part(other).decode()), other))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("build", "status", "stated", "is_refused"),
    [
        ("0.11.0", MemberStatus.ALIVE, "", True),
        ("0.9.0", MemberStatus.ALIVE, "", True),
        ("0.12.0", MemberStatus.ALIVE, "", False),
        ("", MemberStatus.ALIVE, "", False),
        ("0.11.0", MemberStatus.FAILED, "", False),
        ("0.11.0", MemberStatus.ALIVE, VERSION, False),
    ],
)
async def test_a_report_without_a_version_is_refused_while_gossip_shows_an_old_one(site, build, status, stated, is_refused):
    node = await site.client("web")
    site.world.gossip.change(replace(member("web", build=build), status=status))
    await site.world.until(lambda: "web" in site.world.role.members.members)

    def report(certificate, **changes):
        request = signed(report_of(node), node.keys.directory.key.read_bytes(), certificate)
        assert request.version == VERSION
        return replace(request, version=stated, **changes)

    if is_refused:
        with pytest.raises(Unavailable, match=re.escape(too_old_message("web", build))):
            await send(site, report)
        with pytest.raises(PermissionDenied, match="not a member"):  # a stranger does not learn the version
            await send(site, partial(report, token=str(uuid.uuid4())))
    else:
        assert (await send(site, report)).gossip_keys
    assert record(site, "web").membership.epoch == (0 if is_refused else 1)
