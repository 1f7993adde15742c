"""Only the holder of a node's private key can repeat its admission. Every server and backup has its token and its public key."""

import asyncio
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
from rostra.common.model.access import Invitation
from rostra.common.net.client_tls import client_context
from rostra.errors import Unavailable

from ...catalog.conftest import stop
from .site import NAMES, new_file, site_in

NOT_SIGNED = "not signed with its private key"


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


def copied_request(node, invitation):
    return Admit(invitation.secret, 0, node.name, node.keys.public_key().decode(), node.keys.directory.read_credentials().token)


@pytest.mark.parametrize("for_servers", [True, pytest.param(False, marks=pytest.mark.ci)])
async def test_a_used_invitation_gives_no_secrets_without_the_private_key(site, for_servers):
    invitation = await invite(site, for_servers=for_servers)
    node = await site.node("second").start(f"-invite={invitation.text}")
    request, key = copied_request(node, invitation), node.keys.directory.key.read_bytes()
    with pytest.raises(Unavailable, match=NOT_SIGNED):
        await send(site, request)

    def as_a_report(certificate):
        return replace(request, signature=signed(Renew(request.node, request.key, request.token), key, certificate).signature)

    other_server = (await site.node("third").start(await site.invitation(for_servers=True))).own.material.chain
    for_other_server = signed(request, key, x509.load_pem_x509_certificate(other_server).public_bytes(Encoding.DER))
    for wrong in (partial(signed, request, make_key()), as_a_report, for_other_server, replace(request, signature=b"\0")):
        with pytest.raises(Unavailable, match=NOT_SIGNED):
            await send(site, wrong)


@pytest.mark.ci
async def test_a_client_invitation_does_not_demote_a_server(site):
    second = await site.node("second").start(await site.invitation(for_servers=True))
    for server in (site.server, second):
        with pytest.raises(Unavailable, match=NOT_SIGNED):
            await send(site, copied_request(server, await invite(site)))
        assert record(site, server.name).membership.is_server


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
@pytest.mark.parametrize("for_servers", [True, False])
async def test_an_older_node_can_repeat_its_unsigned_request_until_its_first_report(site, for_servers):
    key = make_key()
    request = Admit((await invite(site, for_servers=for_servers)).secret, 0, "older", public_part(key).decode(), str(uuid.uuid4()))
    with_another_invitation = replace(request, invitation=(await invite(site, for_servers=for_servers)).secret)
    for each in (request, request, with_another_invitation):
        response = await send(site, each)
        assert response.cluster_secrets if for_servers else response.gossip_keys
    await send(site, partial(signed, Renew("older", request.key, request.token, epoch=response.epoch), key))
    with pytest.raises(Unavailable, match=NOT_SIGNED):
        await send(site, with_another_invitation)


@pytest.mark.ci
async def test_an_older_replica_can_repeat_its_request_which_gives_no_secret(site):
    secret = (await invite(site)).secret
    request = Admit(secret, 0, "dns", public_part(make_key()).decode(), str(uuid.uuid4()), is_edge=True)
    for _ in range(2):
        response = await send(site, request)
        assert (bool(response.certificate), response.gossip_keys, response.cluster_secrets) == (True, (), None)
    with pytest.raises(Unavailable, match=NOT_SIGNED):
        await send(site, replace(request, invitation=(await invite(site)).secret, is_edge=False))
