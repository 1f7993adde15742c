"""A node's side of admission, in one process with the port and the catalog of a server."""

import asyncio
import errno
import os
import re
from datetime import timedelta
from functools import partial

import pytest
from msgspec.structs import replace

from rostra.agent.admission import renewal, reporter
from rostra.agent.admission.exchange import Admit, Renew, send_request
from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.joining_node import LateAdmission
from rostra.agent.admission.keys import with_new_authority
from rostra.agent.admission.signatures import signed
from rostra.agent.admission.startup import new_cluster_secrets
from rostra.agent.tls import material
from rostra.agent.tls.authority import make_key, public_part
from rostra.catalog.admission import admissions
from rostra.catalog.admission import secrets as keeper
from rostra.common.admission.invitation import read_invitation
from rostra.common.model.admission import MAX_FORMER
from rostra.common.model.catalog import Node, Registration
from rostra.common.net.client_tls import client_context
from rostra.common.role_clients.secrets import SecretKind
from rostra.errors import PermissionDenied, RostraError, Unavailable
from rostra.version import VERSION, too_old_message
from tests.support.waiting import until

from ...catalog.conftest import stop
from ...catalog.helpers import member
from .site import NAMES, Site, new_file, site_in

FILE = new_file()


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    for module, name in (
        (keeper, "POLL_INTERVAL_S"),
        (admissions, "RETRY_DELAY_S"),
        (reporter, "FILE_POLL_INTERVAL_S"),
        (renewal, "FILE_POLL_INTERVAL_S"),
    ):
        monkeypatch.setattr(module, name, 0.01)


@pytest.fixture
async def site(tmp_path):
    async with site_in(tmp_path, FILE) as site:
        yield site


def after_changes(count: int):
    """The file of ``FILE``'s cluster after so many changes of the CA."""
    secrets = FILE.cluster_secrets
    for _ in range(count):
        secrets = with_new_authority(secrets)
    return replace(FILE, cluster_secrets=replace(secrets, epoch=2 * count + 1, trusts_former=False, ancestors=("lost",)))


@pytest.mark.ci
async def test_gossip_gets_the_new_key_on_a_server_and_on_a_client(site):
    client = await site.client("web")
    await site.rotate(SecretKind.GOSSIP_KEY)
    await client.reporter.report()
    assert client.gossip_keys == site.server.gossip_keys == site.secrets.gossip_keys != FILE.cluster_secrets.gossip_keys
    assert client.keys.directory.read_credentials().epoch == site.secrets.epoch


@pytest.mark.ci
async def test_a_report_needs_the_private_key_of_the_node_besides_its_token(site):
    client, other = await site.client("web"), make_key()
    await client.reporter.report()
    report = Renew("web", client.keys.public_key().decode(), client.keys.directory.read_credentials().token, epoch=1)
    send = partial(send_request, f"127.0.0.1:{site.port}", client_context(authorities=site.secrets.authority), NAMES.server)
    for request, reason in (
        (report, re.escape(too_old_message("web"))),
        (replace(report, version=VERSION), "not signed with the node's private key"),  # as with auto_encrypt
        (partial(signed, report, other), "not signed with the node's private key"),
        (partial(signed, replace(report, key=public_part(other).decode()), other), "a different private key"),
    ):
        with pytest.raises(PermissionDenied, match=reason):
            await send(request)
    assert (await send(partial(signed, report, client.keys.directory.key.read_bytes()))).gossip_keys


@pytest.mark.ci
async def test_a_certificate_keeps_its_address_while_the_gossip_of_the_server_is_down(site):
    client, world = await site.client("web"), site.world
    await world.role.writes.write(Registration(Node(site.server.name, "127.0.0.1", site.server.identity.id)))
    identity = replace(client.identity, address="127.0.0.7")
    reports = reporter.Reporter(client.settings, identity, client.own, client, GossipView("dc1"), client.certificates.follow)
    await reports.report()
    with_address = client.own.material.chain
    world.gossip.hangs = True
    world.gossip.restart(settled=False)
    await until(lambda: not world.role.members.is_current)
    await reports.report()
    assert client.own.material.chain == with_address
    assert world.role.reports.certificate_address("web", "127.0.0.1", "127.0.0.1") == ""


@pytest.mark.ci
async def test_the_token_of_a_living_node_admits_no_other_key(site):
    own, other = await site.invitation(for_servers=True), await site.invitation()
    node = await site.node("second").start(own)
    await site.world.role.writes.write(Registration(Node("second", "127.0.0.1")))

    async def admit(flag, key):
        secret = read_invitation(flag.removeprefix("-invite=")).secret
        request = partial(signed, Admit(secret, 0, "second", public_part(key).decode(), node.keys.directory.read_credentials().token), key)
        return await send_request(f"127.0.0.1:{site.port}", client_context(authorities=site.secrets.authority), NAMES.server, request)

    node_in_gossip = member("second", server=True, address="127.0.0.1")
    site.world.gossip.change(node_in_gossip)
    await until(lambda: "second" in site.world.role.members.members)
    for flag in (other, own):
        with pytest.raises(Unavailable, match="in use by a live node"):
            await admit(flag, make_key())
    assert (await admit(own, node.keys.directory.key.read_bytes())).cluster_secrets


@pytest.mark.parametrize("hangs", [False, True], ids=["no server answers", "a report hangs"])
async def test_a_server_renews_its_certificate_without_another(tmp_path, hangs):
    server, asked = await Site(tmp_path).server.begin(FILE), asyncio.Event()

    async def no_response(*_):
        asked.set()
        if hangs:
            await asyncio.Event().wait()
        raise Unavailable("down")

    server.ask = no_response
    part = renewal.Renewal(server.settings, server.identity, server.certificates, server, str, None, server.environment)
    await part.start()
    running = asyncio.create_task(part.run())
    await asked.wait()
    for _ in range(2):
        ends = server.own.material.lifetimes[0].expires_at
        server.ahead += server.keys.lifetime / 2 + timedelta(minutes=1)
        await until(lambda ends=ends: server.own.material.lifetimes[0].expires_at > ends)
    await stop(running)


async def test_init_begins_no_second_cluster(site):
    second = site.node("second")
    with pytest.raises(RostraError, match="a cluster already exists"):
        await second.start("-server", "-init")
    assert not (second.data / "admission").exists()


@pytest.mark.ci
@pytest.mark.parametrize("is_server", [False, True], ids=["client", "server"])
@pytest.mark.parametrize("is_of_0_3", [False, True], ids=["has reported", "directory of 0.3"])
async def test_a_node_that_was_off_starts_with_a_newer_invitation(site, caplog, is_server, is_of_0_3):
    node = await site.node("off").start(await site.invitation(for_servers=is_server))
    await node.reporter.report()
    if is_of_0_3:
        node.keys.directory.write_credentials(replace(node.keys.directory.read_credentials(), epoch=0, authorities=()))
        node.keys.directory.secrets.unlink(missing_ok=True)
    await site.rotate(SecretKind.AUTHORITY)
    await node.start(await site.invitation(for_servers=is_server))
    await node.reporter.report()
    assert node.keys.directory.authority.read_text() == site.secrets.authority != FILE.cluster_secrets.authority
    assert reporter.UNKNOWN_CA_WARNING not in caplog.text


async def test_the_invitation_of_another_cluster_changes_nothing_and_gets_one_warning(site, caplog):
    client = await site.client("web")
    await client.start(f"-invite={new_file().invite(for_servers=False).text}")
    for _ in range(2):
        await client.reporter.report()
    assert caplog.text.count(reporter.UNKNOWN_CA_WARNING) == 1
    assert client.keys.directory.read_credentials().authorities == site.secrets.fingerprints


async def test_the_warning_comes_also_if_the_cluster_of_the_directory_is_gone(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr("rostra.agent.admission.outcomes.FAILURE_GRACE_S", 0.0)
    server = await Site(tmp_path).server.begin(FILE)
    await server.start(f"-invite={new_file().invite(for_servers=True).text}")
    await server.reporter.report()
    assert reporter.UNKNOWN_CA_WARNING in caplog.text


@pytest.mark.ci
async def test_a_cluster_begins_from_an_exported_file_and_goes_on(tmp_path):
    file = after_changes(2)
    async with site_in(tmp_path, file) as site:
        assert site.secrets == replace(file.cluster_secrets, epoch=file.cluster_secrets.epoch + 1, ancestors=())
        for name, flag in (("web", await site.invitation()), ("second", await site.invitation(for_servers=True))):
            node = await site.node(name).start(flag)
            await node.reporter.report()
            assert node.keys.directory.read_credentials().authorities == file.cluster_secrets.fingerprints
        await site.rotate(SecretKind.AUTHORITY)
        assert site.server.keys.cluster_secrets() == site.secrets


@pytest.mark.ci
@pytest.mark.parametrize("cluster_secrets", [FILE.cluster_secrets, new_cluster_secrets("consul.")], ids=["outdated", "of another cluster"])
async def test_a_server_that_meets_an_unknown_ca_begins_no_cluster(tmp_path, cluster_secrets):
    async with site_in(tmp_path, after_changes(MAX_FORMER + 1)) as site:
        late = site.node("late")
        with pytest.raises(RostraError, match=r"cluster\.json is outdated.*run rostra secrets export to write a current one"):
            await late.begin(new_file(cluster_secrets))
        assert not (late.data / "admission").exists()


async def test_a_server_that_meets_an_unknown_ca_later_says_so(site, caplog):
    async def unreachable(*_):
        raise Unavailable("down")

    late = site.node("late")
    late.ask = unreachable
    await late.begin(new_file())
    running = asyncio.create_task(LateAdmission(late.settings, lambda: False).run())
    await until(lambda: any("rostra secrets export" in str(getattr(each, "reason", "")) for each in caplog.records))
    await stop(running)


async def test_cluster_json_in_a_pipe_gets_its_cause(tmp_path):
    read, write = os.pipe()
    os.write(write, FILE.text.encode())
    os.close(write)
    with pytest.raises(RostraError, match="only a backup can be read from a pipe"):
        await Site(tmp_path).server.start(f"-init-from=/dev/fd/{read}")
    os.close(read)


async def test_a_renewed_certificate_is_loaded_after_a_failed_read(tmp_path, monkeypatch, caplog):
    server = await Site(tmp_path).server.begin(FILE)
    server.keys.certify_server(NAMES)
    part = renewal.Renewal(server.settings, server.identity, server.certificates, None, str)

    def no_descriptor(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(material, "open", no_descriptor, raising=False)
        for _ in range(2):
            await part._load_changed_files()
    await part._load_changed_files()
    assert server.own.material.chain == server.keys.directory.certificate.read_bytes()
    assert caplog.text.count("failed to load new certificate") == 1
