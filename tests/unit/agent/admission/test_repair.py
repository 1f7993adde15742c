"""A start with one corrupt file of admission. tests/process/admission/test_data_directory.py has the real agents."""

import asyncio
import logging
import shutil

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat
from msgspec.structs import replace

from rostra.agent.admission import repair, reporter
from rostra.agent.admission.exchange import Renew, send_request
from rostra.agent.admission.startup import ensure_admitted, new_cluster_secrets
from rostra.agent.tls.authority import make_key, public_part
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.catalog.admission import admissions
from rostra.catalog.admission import secrets as keeper
from rostra.common import private_keys
from rostra.common.admission.node_key import read_node_key
from rostra.common.role_clients.secrets import SecretKind
from rostra.config import load
from rostra.errors import RostraError, Unavailable
from tests.process.tls.pki import Pki
from tests.support.damage import DAMAGES
from tests.support.waiting import until

from ...catalog.conftest import stop
from .site import Site, new_file, site_in

FILE = new_file()
OF_CLIENTS = ["admission/node.pem", "admission/authority.pem", "gossip/lan.keyring"]
OF_SERVERS = [*OF_CLIENTS, "admission/authority-key.pem", "admission/secrets.json", "gossip/wan.keyring"]


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    for module, name in (
        (keeper, "POLL_INTERVAL_S"),
        (admissions, "RETRY_DELAY_S"),
        (reporter, "FILE_POLL_INTERVAL_S"),
        (repair, "RETRY_DELAY_S"),
    ):
        monkeypatch.setattr(module, name, 0.01)


@pytest.fixture
async def site(tmp_path):
    async with site_in(tmp_path, FILE) as site:
        yield site


def each_damage(directory, names):
    for name in names:
        for how in DAMAGES.values():
            (directory / name).write_bytes(how((directory / name).read_bytes()))
            yield directory / name


def files_of(caplog, message):
    found = [vars(each)["file"] for each in caplog.records if message in each.getMessage()]
    caplog.clear()
    return found


async def nobody(address, *arguments):
    raise Unavailable(f"{address}: no answer")


@pytest.mark.ci
async def test_a_lone_server_makes_each_file_from_the_others(tmp_path, caplog):
    server = await Site(tmp_path).server.begin(FILE)
    server.ask, secrets = nobody, server.keys.cluster_secrets()
    for file in each_damage(server.data, OF_SERVERS):
        await server.start()
        assert files_of(caplog, repair.REPAIRED) == [file]
        assert (server.keys.cluster_secrets(), server.keys.gossip_keys("wan")) == (secrets, secrets.gossip_keys)
    await server.start()
    assert files_of(caplog, repair.REPAIRED) == []


async def test_a_changed_library_does_not_make_a_key_corrupt(tmp_path, monkeypatch):
    server = await Site(tmp_path).server.begin(FILE)
    before = server.keys.directory.key.read_bytes()
    monkeypatch.setattr(private_keys, "load_pem_private_key", lambda: None)
    with pytest.raises(TypeError, match="positional argument"):
        await server.start()
    assert server.keys.directory.key.read_bytes() == before


@pytest.mark.parametrize("form", [PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL])
def test_an_encrypted_key_counts_as_corrupt(tmp_path, form):
    file = tmp_path / "key.pem"
    file.write_bytes(private_keys.load_private_key(make_key()).private_bytes(Encoding.PEM, form, BestAvailableEncryption(b"secret")))
    assert not repair.is_intact(file, public_part)


async def test_what_only_the_corrupt_secrets_had_returns_with_the_first_report(site):
    await site.rotate(SecretKind.AUTHORITY)
    site.server.keys.directory.secrets.write_bytes(b"")
    await site.server.start()
    await site.server.reporter.report()
    assert site.server.keys.cluster_secrets() == site.secrets


@pytest.mark.ci
async def test_a_client_fetches_each_file_also_after_the_ca_has_changed(site, caplog):
    client = await site.client("web")
    await site.rotate(SecretKind.AUTHORITY)
    for file in each_damage(client.data, [OF_CLIENTS[1], *OF_CLIENTS]):
        await client.start()
        assert files_of(caplog, repair.REPAIRED) == [file]
        assert client.keys.directory.authority.read_text() == site.secrets.authority
        assert client.keys.gossip_keys() == site.secrets.gossip_keys


async def test_a_client_waits_for_a_server_and_names_the_file(site, caplog):
    client = await site.client("web")
    client.keys.directory.certificate.write_bytes(b"")
    client.ask = nobody
    starting = asyncio.create_task(client.start())
    try:
        await until(lambda: "no server has sent a replacement" in caplog.text)
        assert files_of(caplog, "no server has sent") == [str(client.keys.directory.certificate)]
        client.ask = send_request
        await starting
    finally:
        await stop(starting)


@pytest.mark.ci
async def test_without_its_ca_a_client_shows_its_token_only_to_a_server_of_the_newest_one_that_it_knows(site, caplog):
    client, sent = await site.client("web"), []
    directory = client.keys.directory
    credentials = directory.read_credentials()
    directory.write_credentials(replace(credentials, authorities=(*new_cluster_secrets("consul.").fingerprints, credentials.fingerprint)))
    directory.authority.write_bytes(b"")
    client.ask = lambda *arguments: sent.append(arguments[-1]) or send_request(*arguments)
    starting = asyncio.create_task(client.start())
    await until(lambda: "no server has sent a replacement" in caplog.text)
    await stop(starting)
    assert not any(callable(each) or isinstance(each, Renew) for each in sent)


@pytest.mark.ci
async def test_a_client_that_is_no_member_gets_advice_on_how_to_rejoin(site):
    client = await site.client("web")
    directory = client.keys.directory
    directory.write_credentials(replace(directory.read_credentials(), token=FILE.tokens.client_invitation))
    directory.certificate.write_bytes(b"")
    with pytest.raises(RostraError, match=r"node\.pem: corrupt.*not a member.*move the directory .*admission elsewhere.*new invitation"):
        await client.start()


@pytest.mark.ci
@pytest.mark.parametrize("name", ["node-key.pem", "token"])
async def test_damage_before_the_admission_does_not_count(site, name):
    client = site.node("web")
    (directory := client.data / "admission").mkdir(parents=True)
    (directory / name).write_bytes(b"web 0123")
    await client.start(await site.invitation())
    await client.reporter.report()
    assert client.gossip_keys == site.secrets.gossip_keys


async def test_the_key_file_of_a_server_replaces_its_key_and_no_other_key_does(tmp_path):
    server, key, other = Site(tmp_path).server, tmp_path / "key", tmp_path / "other"
    key.write_bytes(make_key())
    other.write_bytes(make_key())
    (tmp_path / "cluster.json").write_text(FILE.text)
    await server.start(f"-init-from={tmp_path}/cluster.json", "-bootstrap-expect=1", f"-node-key-file={key}")
    for file in each_damage(server.data, ["admission/node-key.pem"]):
        with pytest.raises(RostraError, match=r"node-key\.pem is missing or corrupt: pass this server's key"):
            await server.start()
        with pytest.raises(RostraError, match=r"the key in .* does not match"):
            await server.start(f"-node-key-file={other}")
        await server.start(f"-node-key-file={key}")
        assert file.read_bytes() == read_node_key(key)


async def test_with_auto_encrypt_only_the_ca_of_a_server_needs_the_operator(tmp_path, caplog):
    caplog.set_level(logging.WARNING)
    pki = Pki(tmp_path / "pki")

    async def start(name, *flags):
        line = [f"-data-dir={tmp_path / name}", "-bind=127.0.0.1", f'-hcl=ca_file = "{pki.ca_file}"', *flags]
        await ensure_admitted(load(line, {}))
        ProcessCertificates(load(line, {}).settings.tls)

    client = ("client", "-hcl=auto_encrypt { tls = true }")
    server = ("server", "-server", pki.block(), "-hcl=auto_encrypt { allow_tls = true }")
    for node, names in ((client, ["node.pem", "node-key.pem"]), (server, ["client-authorities.pem"])):
        await start(*node)
        for file in each_damage(tmp_path / node[0] / "admission", names):
            await start(*node)
            assert files_of(caplog, repair.REPAIRED) == [file]
    for file in each_damage(tmp_path / "server" / "admission", ["authority.pem", "authority-key.pem"]):
        with pytest.raises(RostraError, match=f"{file} is corrupt: move the directory {file.parent} away"):
            await start(*server)
        shutil.rmtree(file.parent)
        await start(*server)
