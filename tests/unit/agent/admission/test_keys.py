"""Certificates of admitted nodes, and their bridges."""

import asyncio
import os
import shutil
import ssl
from datetime import timedelta
from pathlib import Path

import grpc
import msgspec
import pytest
from cryptography import x509
from msgspec.structs import replace

from rostra.agent.admission.exchange import MAX_LINE_BYTES, AdmissionResponse
from rostra.agent.admission.keys import MAX_FORMER, NodeKeys, certify_member, new_authority, with_new_authority
from rostra.agent.tls.authority import fingerprint, is_equivalent_chain, make_key, public_part
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.expiry_watch import ExpiryWatch
from rostra.agent.tls.lifetimes import Lifetime
from rostra.agent.tls.material import utc_now
from rostra.catalog.admission.steps import MAX_KEYS
from rostra.common.model.admission import ClusterSecrets, fingerprint_of
from rostra.common.model.members import Member, MemberStatus
from rostra.config import load
from rostra.errors import RostraError
from rostra.gateway.status.certificates import certificates
from rostra.gateway.status.verdicts import certificates_verdict

NAMES = CertificateNames.of("dc1", "consul")
KEY = make_key()


def after_changes(count: int) -> ClusterSecrets:
    first = new_authority()
    secrets = ClusterSecrets(first.certificate.decode(), first.key.decode(), (os.urandom(32),), "consul")
    for _ in range(count):
        secrets = replace(with_new_authority(secrets), trusts_former=False)
    return secrets


def chain_of(secrets: ClusterSecrets, kind: str = "server", node: str = "one", address: str = "10.0.0.1") -> bytes:
    return certify_member(secrets, kind, NAMES, node, public_part(KEY), address, timedelta(hours=1), utc_now())


@pytest.mark.ci
@pytest.mark.parametrize("known", [0, 1, MAX_FORMER], ids=["present", "former", "oldest"])
async def test_a_chain_is_verified_with_any_one_authority_of_the_cluster(known: int, tmp_path: Path) -> None:
    secrets = after_changes(MAX_FORMER)
    chain, root = chain_of(secrets), (secrets.authority, *secrets.former_authorities)[known]
    server = grpc.aio.server()
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(KEY, chain)], root.encode(), require_client_auth=True))
    await server.start()
    try:
        async with grpc.aio.secure_channel(f"127.0.0.1:{port}", grpc.ssl_channel_credentials(root.encode(), KEY, chain)) as channel:
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await channel.unary_unary("/no/Method")(b"", timeout=30)
        assert raised.value.code() is grpc.StatusCode.UNIMPLEMENTED
    finally:
        await server.stop(None)

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readline()
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    (tmp_path / "own.pem").write_bytes(chain + KEY)
    (tmp_path / "root.pem").write_text(root)
    own, strict = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.create_default_context(cadata=root)
    own.load_cert_chain(tmp_path / "own.pem")
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    async with await asyncio.start_server(answer, "127.0.0.1", 0, ssl=own) as https:
        port = https.sockets[0].getsockname()[1]
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=strict, server_hostname=NAMES.server)
        writer.write(b"GET / HTTP/1.1\r\n\r\n")
        assert b"204" in await reader.read()
        writer.close()
        if curl := shutil.which("curl"):
            words = ("-sS", "--noproxy", "*", "--cacert", tmp_path / "root.pem", f"https://127.0.0.1:{port}/")
            assert await (await asyncio.create_subprocess_exec(curl, *words)).wait() == 0


def test_the_secrets_fit_into_one_line_after_any_number_of_changes() -> None:
    secrets = replace(
        after_changes(MAX_FORMER + 3), gossip_keys=(os.urandom(32),) * (MAX_KEYS + 2), seal_to="a" * 100, ancestors=("a" * 36,) * 20
    )
    known = tuple(map(fingerprint_of, (secrets.authority, *secrets.former_authorities)))
    response = AdmissionResponse(cluster_secrets=secrets, servers=(f"[{'f' * 39}]:65535",) * 5, epoch=2**62, authorities=known)
    assert len(msgspec.json.encode(response)) < MAX_LINE_BYTES
    assert known[0] == fingerprint(secrets.authority.encode())


def test_a_client_gets_no_name_that_a_server_of_any_datacenter_has() -> None:
    names = x509.load_pem_x509_certificate(chain_of(after_changes(0), "client", "Server")).extensions
    found = names.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
    assert found == ["client.dc1.consul", "localhost"]


def test_a_certificate_is_replaced_for_another_address_or_authority() -> None:
    secrets = after_changes(1)
    others = (chain_of(secrets), chain_of(secrets, address="10.0.0.2"), chain_of(with_new_authority(secrets)), b"")
    assert [is_equivalent_chain(chain_of(secrets), each) for each in others] == [True, False, False, False]


async def test_status_does_not_ask_to_replace_a_certificate_that_renews_itself() -> None:
    async def advice(renewed_after: timedelta | None) -> str:
        found: dict[str, str] = {}

        class Gossip:
            async def set_tags(self, tags, remove=(), pool=None, timeout_s=0.0):
                found.update(tags)
                return found

        ended = Lifetime("tls.internal_rpc.cert_file", "node.pem", "CN=client", utc_now() - timedelta(hours=1), renewed_after)
        await ExpiryWatch(lambda: [ended], Gossip(), "gossip").check()
        member = Member("web", "10.0.0.1", 8301, found, MemberStatus.ALIVE, incarnation=1)
        return certificates_verdict(certificates([member], utc_now().timestamp()), sees_all=True).advice

    assert [(await advice(each)).startswith("Replace the files") for each in (None, timedelta(hours=1))] == [True, False]


def test_a_server_repairs_its_files_after_a_crash_between_them(tmp_path: Path) -> None:
    keys = NodeKeys(load(["-server", "-init", "-node=one", "-bind=127.0.0.1", f"-data-dir={tmp_path}"], {}).settings)
    keys.store_cluster_secrets(old := after_changes(0), NAMES)
    assert not keys.certify_server(NAMES, is_due=False)
    keys.directory.secrets.write_bytes(msgspec.json.encode(new := with_new_authority(old)))
    assert keys.certify_server(NAMES, is_due=False)
    assert (keys.directory.authority.read_text(), keys.directory.authority_key.read_text()) == (
        new.authority + old.authority,
        new.authority_key,
    )
    assert keys.directory.certificate.read_text().endswith(new.bridges[0])


def test_a_server_gets_further_names_at_its_next_start(tmp_path: Path) -> None:
    def keys(names: str) -> NodeKeys:
        flags = ["-server", "-init", "-node=one", "-bind=127.0.0.1", f"-data-dir={tmp_path}"]
        return NodeKeys(load(flags, {"ROSTRA_CERTIFICATE_NAMES": names}).settings)

    (before := keys("")).store_cluster_secrets(after_changes(0), NAMES)
    assert keys("rostra,rostra.example").certify_server(NAMES, is_due=False)
    extensions = x509.load_pem_x509_certificate(before.directory.certificate.read_bytes()).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
    assert names == [NAMES.server, "localhost", "one.node.consul", "rostra", "rostra.example"]
    with pytest.raises(RostraError, match=r"certificate_names: .* is not a valid DNS name"):
        keys("https://rostra.example")
