"""The admission port and its client, over real TLS, with a catalog that permits every renewal."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from cryptography import x509
from msgspec.structs import replace

from rostra.agent.admission import port
from rostra.agent.admission.auto_encrypt import AutoEncrypt
from rostra.agent.admission.exchange import MAX_LINE_BYTES, Admit, ShowAuthority
from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.joining_node import JoiningNode
from rostra.agent.admission.keys import new_authority
from rostra.agent.admission.startup import ensure_admitted
from rostra.agent.tls.authority import fingerprint, make_certificate
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.material import utc_now
from rostra.common.admission.invitation import Invite
from rostra.config import load
from rostra.errors import PermissionDenied, RostraError
from tests.support.waiting import until

from ...catalog.conftest import IDENTITY
from ...catalog.helpers import member
from .port_server import NAMES, Server


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Server]:
    server = Server(tmp_path)
    await server.port.start()
    running = asyncio.create_task(server.port.run())
    yield server
    assert not running.done()
    running.cancel()
    await asyncio.wait([running])
    await server.port.stop()


@pytest.mark.parametrize("impostor", ["another authority", "an admitted client"])
async def test_the_secret_goes_only_to_a_server_of_the_authority(server: Server, impostor: str) -> None:
    other = new_authority()
    server.shown = (server.authority.certificate + other.certificate).decode()
    issuer, name = (other, NAMES.server) if impostor == "another authority" else (server.authority, NAMES.client)
    server.pose_with(make_certificate(issuer, "server", utc_now(), 1, [name]))
    invite = Invite((server.address,), fingerprint(server.authority.certificate), "secret", False, 1, "dc1", "consul.")
    with pytest.raises(RostraError, match="certificate verification failed"):
        await JoiningNode(server.settings, invite).request_admission(Admit("secret", 1, "n", "key", "token"))
    assert server.requests == [ShowAuthority()]


async def test_no_request_gets_a_name_of_a_server(server: Server) -> None:
    for name in (
        "server.dc1.consul",
        "SERVER.dc2.consul.",
        "*.dc1.consul",
        "a.server.dc1.consul",
        "server.dc1.consul\0.example",
        "s*.dc1.consul",
    ):
        with pytest.raises(PermissionDenied, match="dns_san"):
            await server.renew(names=(name,))
    with pytest.raises(PermissionDenied, match="P-256"):
        await server.renew(key="no key")
    response = await server.renew(node="server.dc1.consul", names=("*.example.com",))
    names = x509.load_pem_x509_certificate(response.certificate.encode()).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    assert names.value.get_values_for_type(x509.DNSName) == ["client.dc1.consul", "localhost", "*.example.com"]
    assert response.cluster_secrets is None
    assert not response.gossip_keys


@pytest.mark.ci
@pytest.mark.parametrize(
    "line", [b"\n", b"\xff\n", b'{"type":"renew"}\n', b'{"x":' + b"[" * 9000 + b"\n", b"x" * (MAX_LINE_BYTES + 1)], ids=len
)
async def test_a_malformed_request_only_ends_its_connection(server: Server, line: bytes) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", server.number, ssl=server.trust, server_hostname=NAMES.server)
    writer.write(line)
    with contextlib.suppress(OSError):
        assert await reader.read() == b""
    writer.transport.abort()
    assert server.requests == []
    assert (await server.renew()).certificate


async def test_one_host_cannot_fill_the_port(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port, "REQUEST_TIMEOUT_S", 1000.0)
    silent = [
        await asyncio.open_connection("127.0.0.1", server.number, local_addr=("127.0.0.2", 0))
        for _ in range(port.MAX_CONNECTIONS_PER_HOST + 1)
    ]
    assert await silent[-1][0].read() == b""
    assert (await server.renew()).certificate
    assert not any(reader.at_eof() for reader, _ in silent[:-1])
    for _, writer in silent:
        writer.transport.abort()
    await until(lambda: not server.port._connections_by_host)


async def test_a_silent_caller_is_closed(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port, "REQUEST_TIMEOUT_S", 0.0)
    reader, writer = await asyncio.open_connection("127.0.0.1", server.number)
    assert await reader.read() == b""
    writer.transport.abort()


async def test_auto_encrypt_renews_at_the_start_only_if_the_names_have_changed(server: Server, tmp_path: Path) -> None:
    view = GossipView("dc1")
    view.servers["s"] = replace(member("s", server=True, admit=f"{server.number}:{server.keys.authority_name()}"), address="127.0.0.1")
    flags = ["-bind=127.0.0.1", f"-data-dir={tmp_path / 'c'}", f'-hcl=ca_file = "{server.keys.directory.authority}"']

    async def renews(names: str) -> bool:
        loaded = load([*flags, f"-hcl=auto_encrypt {{ tls = true {names} }}"], {})
        await ensure_admitted(loaded)
        certificates = ProcessCertificates(loaded.settings.tls)
        own = certificates.internal_rpc
        assert own is not None
        before = own.material.chain
        assert not await AutoEncrypt(loaded.settings, IDENTITY, own, str, view, certificates.follow).step()
        return own.material.chain != before

    for names in ("", 'dns_san = ["Web.example"]', 'dns_san = ["Web.example"] ip_san = ["FD00:0::1"]', ""):
        assert await renews(names), names
        assert not await renews(names), names


async def test_a_client_whose_renewal_is_refused_still_stores_the_authorities(server: Server, tmp_path: Path) -> None:
    view = GossipView("dc1")
    view.servers["s"] = replace(member("s", server=True, admit=f"{server.number}:{server.keys.authority_name()}"), address="127.0.0.1")
    flags = ["-bind=127.0.0.1", f"-data-dir={tmp_path / 'c'}", f'-hcl=ca_file = "{server.keys.directory.authority}"']
    loaded = load([*flags, '-hcl=auto_encrypt { tls = true dns_san = ["server.dc1.consul"] }'], {})
    await ensure_admitted(loaded)
    certificates = ProcessCertificates(loaded.settings.tls)
    assert certificates.internal_rpc is not None
    assert await AutoEncrypt(loaded.settings, IDENTITY, certificates.internal_rpc, str, view, certificates.follow).step()
    assert (tmp_path / "c/admission/client-authorities.pem").read_bytes() == server.keys.directory.authority.read_bytes()
