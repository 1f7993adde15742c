"""Certificates of admitted nodes, and their bridges."""

from __future__ import annotations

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

from rostra.agent.admission.exchange import MAX_LINE_BYTES, Answer
from rostra.agent.admission.keys import MAX_FORMER, certify_member, new_authority, with_new_authority
from rostra.agent.tls.authority import fingerprint, has_same_terms, make_key, public_part
from rostra.agent.tls.connector import CertificateNames
from rostra.catalog.admission.steps import MAX_KEYS
from rostra.common.model.admission import Heritage, fingerprint_of

NAMES = CertificateNames.of("dc1", "consul")
KEY = make_key()


def after_changes(count: int) -> Heritage:
    first = new_authority()
    secrets = Heritage(first.certificate.decode(), first.key.decode(), (os.urandom(32),), "consul")
    for _ in range(count):
        secrets = replace(with_new_authority(secrets), trusts_former=False)
    return secrets


def chain_of(secrets: Heritage, kind: str = "server", node: str = "one", address: str = "10.0.0.1") -> bytes:
    return certify_member(secrets, kind, NAMES, node, public_part(KEY), address, timedelta(hours=1))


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
    answer = Answer(heritage=secrets, servers=(f"[{'f' * 39}]:65535",) * 5, epoch=2**62, authorities=known)
    assert len(msgspec.json.encode(answer)) < MAX_LINE_BYTES
    assert known[0] == fingerprint(secrets.authority.encode())


def test_a_client_gets_no_name_that_a_server_of_any_datacenter_has() -> None:
    names = x509.load_pem_x509_certificate(chain_of(after_changes(0), "client", "Server")).extensions
    found = names.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
    assert found == ["client.dc1.consul", "localhost"]


def test_a_certificate_is_replaced_for_another_address_or_authority() -> None:
    secrets = after_changes(1)
    others = (chain_of(secrets), chain_of(secrets, address="10.0.0.2"), chain_of(with_new_authority(secrets)), b"")
    assert [has_same_terms(chain_of(secrets), each) for each in others] == [True, False, False, False]
