"""The column of a secure cluster in the table of docs/reference/security.md: one test for each row. The tests share one cluster."""

import asyncio
import json
import re
import shutil
import tarfile
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import grpc
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from rostra.agent.admission.exchange import Renew, send_request
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import KeyPair, make_certificate, public_part
from rostra.common.net.client_tls import client_context
from rostra.errors import PermissionDenied
from rostra.v1 import catalog_pb2, consensus_pb2
from tests.process.access.grpc_calls import CONSENSUS, REFUSED, Certificate, call
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually

pytestmark = [pytest.mark.ci, pytest.mark.process, pytest.mark.timeout(240)]

PAGE = Path(__file__).parents[3] / "docs/reference/security.md"
ROWS = {}
VALUE = "the value of a key"
NODES = "/rostra.v1.CatalogService/ListNodes"
QUICK_GOSSIP = '-hcl=gossip_lan { probe_interval = "500ms" suspicion_mult = 3 }'


def row(words: str):
    return lambda test: ROWS.setdefault(words, test)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_in(tmp_path_factory.mktemp("table"), QUICK_GOSSIP) as site:
        yield site


@pytest.fixture(scope="module")
def server(site: Site) -> Machine:
    secrets = site.directory / "secrets"
    assert site.program.run(site.directory, "init", "-servers=127.0.33.1", str(secrets)).returncode == 0
    site.token = re.findall("CONSUL_HTTP_TOKEN=(.*)", (secrets / "admin.env").read_text())[0]
    audit = f'-hcl=audit {{ enabled = true sink "file" {{ path = "{site.directory}/audit.json" }} }}'
    server = site.machine("server").start(f"-init-from={secrets / 'cluster.json'}", "-bootstrap-expect=1", audit).serves()
    server.cli("kv", "put", "secret", VALUE)
    return server


def keyring(machine: Machine) -> list[str]:
    return list(json.loads((machine.data / "gossip" / "lan.keyring").read_text()))


def files_of(machine: Machine, copy: Path) -> Certificate:
    shutil.copytree(machine.data / "admission", copy, ignore=shutil.ignore_patterns("*.new"))  # the agent renames these
    return copy / "authority.pem", copy / "node.pem", copy / "node-key.pem"


def address_of(server: Machine, node: str) -> str | None:
    found = server.api.get(f"/v1/catalog/node/{node}").json()
    return found and found["Node"]["Address"]


def status_of(server: Machine, node: str) -> str:
    return str(server.api.get(f"/v1/health/node/{node}").json()[0]["Status"])


def test_each_row_has_a_test() -> None:
    table = PAGE.read_text().partition("| an attacker has")[2].partition("\n\n")[0]
    rows = [line.split("|")[1].strip() for line in table.splitlines()[2:]]
    assert [[words for words in ROWS if words in each] for each in rows] == [[words] for words in ROWS]


@row("network access only")
def test_the_network_gives_only_what_is_public(site: Site, server: Machine) -> None:
    nobody = {"X-Consul-Token": ""}
    eventually(lambda: server.dns.addresses("consul.service.consul") == [server.host], SOON_S)
    assert server.api.get("/v1/catalog/nodes", headers=nobody).json() == []
    for method, path in (("GET", "/v1/kv/secret"), ("PUT", "/v1/kv/a"), ("PUT", "/v1/acl/bootstrap"), ("GET", "/v1/operator/keyring")):
        assert server.api.ask(method, path, headers=nobody).status_code in (403, 500), path  # Consul refuses the keyring with 500
    assert call(f"{server.host}:{site.ports.server}", NODES) == "UNAVAILABLE"


@row("the gossip key")
def test_the_gossip_key_gives_no_node_no_address_and_no_later_key(site: Site, server: Machine) -> None:
    late = site.machine("late").start(f"-invite={server.invite()}").serves()
    node_id = server.api.get("/v1/catalog/node/late").json()["Node"]["ID"]
    late.kill()
    eventually(lambda: status_of(server, "late") == "critical", SOON_S)
    flags = f"-encrypt={keyring(server)[0]}", f"-retry-join={server.host}"
    namesake, stranger = site.machine("late").start(*flags, f"-node-id={node_id}"), site.machine("stranger").start(*flags)

    def alive() -> set[str]:
        return {each["Addr"] for each in server.api.get("/v1/agent/members").json() if each["Status"] == 1}

    eventually(lambda: alive() >= {namesake.host, stranger.host}, SOON_S)
    planted = server.cli("keygen").strip()
    stranger.run("keyring", f"-install={planted}")
    assert planted not in keyring(server)
    server.cli("rotate", "gossip-key")  # takes several rounds of the leader
    assert (address_of(server, "late"), status_of(server, "late"), address_of(server, "stranger")) == (late.host, "critical", None)
    assert not set(keyring(server)) & {*keyring(stranger), *keyring(namesake)}
    for machine in (namesake, stranger):
        machine.kill()


@row("a client invitation")
def test_an_invitation_gives_a_free_name_until_it_is_revoked(site: Site, server: Machine) -> None:
    made = server.api.put("/v1/acl/invitation").json()
    guest = site.machine("guest").start(f"-invite={made['Invitation']}").serves()
    assert not (guest.data / "admission" / "authority-key.pem").exists()
    guest.cli("leave")
    guest.processes[-1].wait(SOON_S)
    namesake = site.machine("guest").start(f"-invite={made['Invitation']}")
    eventually(lambda: "no server has admitted this node yet" in namesake.output, SOON_S)
    server.cli("invite", "revoke", made["ID"])
    assert "revoked" in namesake.refusal()


@row("a client's data directory")
def test_a_clients_directory_gives_its_node_and_nothing_after_its_removal(site: Site, server: Machine, tmp_path: Path) -> None:
    client = site.machine("client").start(f"-invite={server.invite()}").serves()
    own = json.loads((client.data / "admission" / "node.json").read_text())["token"]
    stolen, port = files_of(client, tmp_path / "stolen"), f"{server.host}:{site.ports.server}"
    assert call(port, NODES, catalog_pb2.ListNodesRequest(), token=own, certificate=stolen) == "OK"
    assert call(port, f"{CONSENSUS}GetConfiguration", token=own, certificate=stolen) == REFUSED
    assert client.api.get("/v1/kv/secret", headers={"X-Consul-Token": own}).status_code == 403
    server.cli("node", "remove", "client")
    assert call(port, NODES, catalog_pb2.ListNodesRequest(), token=site.token, certificate=stolen) != "OK"  # whatever the token
    assert not set(keyring(server)) & set(keyring(client))
    client.kill()


@row("a server's data directory")
def test_a_servers_directory_gives_everything_until_the_authority_is_changed(site: Site, server: Machine, tmp_path: Path) -> None:
    authority, _, _ = files_of(server, tmp_path / "stolen")
    stolen = KeyPair(authority.read_bytes(), (authority.parent / "authority-key.pem").read_bytes())
    forged = make_certificate(stolen, "server", datetime.now(UTC), 1, ["server.dc1.consul"])
    for name, data in (("forged.pem", forged.certificate), ("forged-key.pem", forged.key)):
        (tmp_path / name).write_bytes(data)
    files, port = (authority, tmp_path / "forged.pem", tmp_path / "forged-key.pem"), f"{server.host}:{site.ports.server}"

    def asks() -> str:
        return call(port, f"{CONSENSUS}GetConfiguration", consensus_pb2.GetConfigurationRequest(), certificate=files)

    assert asks() == "OK"
    server.cli("rotate", "authority")
    eventually(lambda: asks() == grpc.StatusCode.UNAVAILABLE.name, SOON_S)

    # The directory also has the token of each honest server, and its public key is no secret.
    token, honest = json.loads((authority.parent / "node.json").read_text())["token"], files_of(server, tmp_path / "honest")[2].read_bytes()

    def fetches(shown: bytes, request: Callable[[Renew, bytes], Renew]) -> bool:
        report = Renew("server", public_part(shown).decode(), token, epoch=0)
        trust = client_context(authorities=stolen.certificate.decode())
        try:
            response = asyncio.run(
                send_request(f"{server.host}:{site.admission_port}", trust, "server.dc1.consul", partial(request, report))
            )
        except PermissionDenied:
            return False
        return response.cluster_secrets is not None

    other_server = x509.load_pem_x509_certificate(forged.certificate).public_bytes(Encoding.DER)
    assert not fetches(forged.key, lambda report, to: signed(report, forged.key, to))
    assert not fetches(honest, lambda report, to: report)
    assert not fetches(honest, lambda report, to: signed(report, forged.key, to))
    assert not fetches(honest, lambda report, to: signed(report, honest, other_server))
    assert fetches(honest, lambda report, to: signed(report, honest, to))


@row("an unencrypted backup")
def test_a_plain_backup_has_all_tokens_and_keys_but_no_authority(site: Site, server: Machine, tmp_path: Path) -> None:
    server.cli("snapshot", "save", "-plain", str(tmp_path / "plain.snap"))
    with tarfile.open(tmp_path / "plain.snap") as files:
        content = b"".join(files.extractfile(each).read() for each in files)
    assert [each.encode() in content for each in (site.token, VALUE, "PRIVATE KEY")] == [True, True, False]


@row("[encrypted backup]")
def test_a_sealed_backup_shows_nothing_without_its_key(site: Site, server: Machine, tmp_path: Path) -> None:
    file = tmp_path / "sealed.snap"
    server.cli("snapshot", "save", str(file))
    assert not tarfile.is_tarfile(file)
    assert server.run("snapshot", "inspect", str(file)).returncode == 1
    server.cli("snapshot", "inspect", f"-key-file={site.directory / 'secrets' / 'backup.key'}", str(file))


@row("an audit log")
def test_the_audit_log_has_no_secret_and_no_value(site: Site, server: Machine) -> None:
    invitation = server.invite()
    server.cli("kv", "put", "last", VALUE)
    log = eventually(lambda: '"last"' in (text := (site.directory / "audit.json").read_text()) and text, SOON_S)
    assert [each for each in (site.token, VALUE, invitation, *keyring(server), "PRIVATE KEY") if each in log] == []
