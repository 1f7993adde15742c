"""Every search for a cluster follows referrals. They come from unverified hosts, so following them is bounded."""

import asyncio

import pytest
from msgspec.structs import replace

from rostra.agent.admission.exchange import MAX_REFERRALS, AdmissionResponse, ShowAuthority, raise_for_error
from rostra.agent.admission.joining_node import JoiningNode, find_any_server
from rostra.agent.admission.servers import NoAnswer, first_response
from rostra.agent.tls.authority import make_key
from rostra.common.admission.invitation import read_invitation
from rostra.errors import RostraError

from .site import new_file, site_in

FILE = new_file()
CATALOG = "127.0.0.2:8303"


@pytest.fixture
async def site(tmp_path):
    async with site_in(tmp_path, FILE) as site:
        yield site


def referred_node(site):
    """A node whose ``-retry-join`` names only the gossip host of a split server."""
    node = site.node("second")
    ask = node.ask

    async def ask_split_server(address, context, name, request):
        if address == CATALOG:
            return await ask(f"127.0.0.1:{site.port}", context, name, request)
        return raise_for_error(address, request, AdmissionResponse(error="elsewhere", issuers=(CATALOG,)))

    node.ask = ask_split_server
    return node


def test_only_a_few_valid_addresses_of_the_first_referral_are_tried():
    asked = []

    async def ask(address):
        asked.append(address)
        ports = ("no address\n", *(f"127.0.{len(asked)}.{number}:8303" for number in range(1, 50)))
        return raise_for_error(address, ShowAuthority(), AdmissionResponse(error="elsewhere", issuers=ports))

    with pytest.raises(NoAnswer, match="the catalog of this server runs on another host"):
        asyncio.run(first_response(["127.0.0.1:8303"], ask))
    assert sorted(asked[1:]) == [f"127.0.1.{number}:8303" for number in range(1, MAX_REFERRALS)]


@pytest.mark.ci
async def test_a_server_with_cluster_json_joins_the_cluster_behind_a_referral(site):
    invite = read_invitation((await site.invitation(for_servers=True)).removeprefix("-invite="))
    node = await referred_node(site).begin(replace(FILE, tokens=replace(FILE.tokens, server_invitation=invite.secret)))
    assert site.world.role.driver.state.store.access.member(node.name) is not None


@pytest.mark.ci
async def test_a_server_begins_no_cluster_beside_one_behind_a_referral(site):
    with pytest.raises(RostraError, match="a cluster already exists"):
        await referred_node(site).start("-server", "-init")
    with pytest.raises(RostraError, match="a server of another cluster"):
        await referred_node(site).begin(new_file())


@pytest.mark.ci
async def test_a_process_of_a_split_server_is_recognised_behind_a_referral_and_sees_no_second_cluster(site, tmp_path):
    (key := tmp_path / "key").write_bytes(make_key())
    flags = (f"-node-key-file={key}", "-roles=consensus", "-gossip=127.0.0.1:1")
    node = await referred_node(site).start(await site.invitation(for_servers=True), *flags)
    assert await JoiningNode(node.settings, FILE.invite(for_servers=True), node.environment).fetch_by_node_key(0)
    assert not await find_any_server(node.settings, node.environment)
