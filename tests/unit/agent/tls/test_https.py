"""Contexts for HTTPS and DNS over TLS: they follow a reload, and a gateway serves the same behind them as without."""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import AsyncIterator, Callable
from typing import Any, cast

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from rostra.agent.tls.authority import KeyPair
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.contexts import server_context
from rostra.errors import ConfigError
from tests.support.virtual_time import skip

from .pki import Pki

type Talk = Callable[..., Any]


class Echo(asyncio.Protocol):
    """Says what it hears."""

    def __init__(self, transports: list[asyncio.Transport]) -> None:
        self._transports = transports
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._transports.append(self._transport)

    def data_received(self, data: bytes) -> None:
        self._transport.write(data)


@pytest.fixture
async def listen() -> AsyncIterator[Callable[[ssl.SSLContext], Any]]:
    """Serves an echo behind a context; its port."""
    servers: list[asyncio.Server] = []
    transports: list[asyncio.Transport] = []

    async def start(context: ssl.SSLContext) -> int:
        server = await asyncio.get_running_loop().create_server(lambda: Echo(transports), "127.0.0.1", 0, ssl=context)
        servers.append(server)
        return int(server.sockets[0].getsockname()[1])

    yield start
    for transport in transports:
        transport.abort()
    for server in servers:
        server.close()
        await server.wait_closed()
    await skip(0.01)  # transports close in a later turn


def client(pki: Pki, shows: Pki | None = None, version: ssl.TLSVersion | None = None) -> ssl.SSLContext:
    """Trusts ``pki``, and shows the certificate ``cli`` of ``shows``."""
    context = ssl.create_default_context(cafile=str(pki.ca_file))
    if version is not None:
        context.maximum_version = version
    if shows is not None:
        context.load_cert_chain(shows.directory / "cli.pem", shows.directory / "cli-key.pem")
    return context


async def is_served(port: int, context: ssl.SSLContext, name: str = "localhost") -> bool:
    """Whether what is said on a connection of its own comes back. With TLS 1.3 a client learns after the handshake that it is refused."""
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, server_hostname=name)
    except ssl.SSLError, ConnectionError:
        return False
    try:
        writer.write(b"hello")
        return await reader.read(100) == b"hello"
    except ssl.SSLError, ConnectionError:
        return False
    finally:
        writer.transport.abort()


@pytest.mark.ci
async def test_a_client_that_trusts_the_authority_is_served(pki: Pki, listen: Talk) -> None:
    port = await listen(server_context(Certificates("tls.https", pki.settings()), protocols=("http/1.1",), ask_clients=False))
    assert await is_served(port, client(pki))
    assert await is_served(port, client(pki), "127.0.0.1"), "also when no name is sent"


async def test_where_clients_are_asked_one_without_a_certificate_is_refused(pki: Pki, stranger: Pki, listen: Talk) -> None:
    certificates = Certificates("tls.https", pki.settings())
    port = await listen(server_context(certificates, protocols=("http/1.1",), ask_clients=True))
    assert not await is_served(port, client(pki))
    for authority, is_welcome in ((pki, True), (stranger, False)):
        authority.make("cli", "cli", ["cli.dc1.consul"])
        assert await is_served(port, client(pki, authority)) is is_welcome


@pytest.mark.ci
async def test_a_reload_is_seen_by_the_next_handshake_and_not_by_a_connection(pki: Pki, listen: Talk) -> None:
    certificates = Certificates("tls.https", pki.settings())
    port = await listen(server_context(certificates, protocols=("http/1.1",), ask_clients=True))
    pki.make("cli", "cli", ["cli.dc1.consul"])
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=client(pki, pki), server_hostname="localhost")
    serial = ssl_serial(writer)

    following = Pki(pki.directory.parent / "following")
    pki.write("server", following.make())
    following.make("cli", "cli", ["cli.dc1.consul"])
    pki.ca_file.write_bytes(following.authority.certificate)
    certificates.material = certificates.read()

    after = client(following, following)
    _, other = await asyncio.open_connection("127.0.0.1", port, ssl=after, server_hostname="localhost")
    assert ssl_serial(other) != serial
    other.transport.abort()
    assert await is_served(port, after), "clients of the new authority are taken"
    assert not await is_served(port, client(following, pki))
    writer.write(b"still here")
    assert await reader.read(100) == b"still here"
    writer.transport.abort()


def ssl_serial(writer: asyncio.StreamWriter) -> str:
    return str(writer.get_extra_info("peercert")["serialNumber"])


@pytest.mark.ci
async def test_the_oldest_version_is_obeyed(pki: Pki, listen: Talk) -> None:
    certificates = Certificates("tls.https", pki.settings(tls_min_version="tlsv1_3"))
    port = await listen(server_context(certificates, protocols=("http/1.1",), ask_clients=False))
    assert not await is_served(port, client(pki, version=ssl.TLSVersion.TLSv1_2))
    assert await is_served(port, client(pki))


@pytest.mark.ci
async def test_plaintext_is_no_handshake(pki: Pki, listen: Talk) -> None:
    port = await listen(server_context(Certificates("tls.https", pki.settings()), protocols=("http/1.1",), ask_clients=False))
    with socket.create_connection(("127.0.0.1", port)) as plain:
        plain.setblocking(False)
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(plain, b"GET /v1/status/leader HTTP/1.1\r\n\r\n")
        with contextlib.suppress(ConnectionError):
            assert b"HTTP" not in await loop.sock_recv(plain, 100)


@pytest.mark.ci
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_a_client_of_a_removed_ca_cannot_resume_its_session(pki: Pki, stranger: Pki, listen: Talk, version: ssl.TLSVersion) -> None:
    for authority in (pki, stranger):
        authority.make("cli", "cli", ["cli.dc1.consul"])
    kept, removed = client(pki, pki, version), client(pki, stranger, version)
    pki.ca_file.write_bytes(pki.authority.certificate + stranger.authority.certificate)
    certificates = Certificates("tls.https", pki.settings())
    port = await listen(server_context(certificates, protocols=("http/1.1",), ask_clients=True))
    sessions: dict[ssl.SSLContext, ssl.SSLSession | None] = {}

    def connect(context: ssl.SSLContext) -> str:
        with (
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", port)) as plain,
            context.wrap_socket(plain, server_hostname="localhost", session=sessions.get(context)) as secure,
        ):
            secure.sendall(b"hello")
            if secure.recv(100):
                sessions[context] = secure.session
                return "resumed" if secure.session_reused else "new"
        return "refused"

    assert [await asyncio.to_thread(connect, each) for each in (kept, removed, removed)] == ["new", "new", "resumed"]
    pki.ca_file.write_bytes(pki.authority.certificate)
    certificates.material = certificates.read()
    assert [await asyncio.to_thread(connect, each) for each in (removed, kept, kept)] == ["refused", "new", "resumed"]


@pytest.mark.ci
async def test_a_certificate_that_openssl_rejects_fails_the_reload_and_the_start(pki: Pki, listen: Talk) -> None:
    certificates = Certificates("tls.https", pki.settings())
    port = await listen(server_context(certificates, protocols=(), ask_clients=False))
    old = x509.load_pem_x509_certificate(certificates.material.chain)
    key = rsa.generate_private_key(65537, 1024)
    weak = x509.CertificateBuilder(old.subject, old.subject, key.public_key(), 1)
    weak = weak.not_valid_before(old.not_valid_before_utc).not_valid_after(old.not_valid_after_utc)
    key_pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    pki.write("server", KeyPair(weak.sign(key, SHA256()).public_bytes(Encoding.PEM), key_pem))

    with pytest.raises(ConfigError, match=r"tls\.https.*key too small"):
        certificates.read()
    assert await is_served(port, client(pki))
    without_listener = Certificates("tls.https", pki.settings())
    with pytest.raises(ConfigError, match="key too small"):
        server_context(without_listener, protocols=(), ask_clients=False)
