"""Names with several addresses, and proxies, for every part that connects to a name. Only the lookup of names is replaced."""

import asyncio
import errno
import json
import os
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from rostra.catalog.acl.logins import fetch
from rostra.catalog.acl.logins.addresses import check_url
from rostra.cli.main import main
from rostra.client import Client
from rostra.common.kubernetes.api import Api
from rostra.common.model.catalog import CheckDefinition
from rostra.connecting.blocking import open_socket
from rostra.connecting.rules import failure_to_report, in_order
from rostra.connecting.streams import Streams, open_streams, race
from rostra.errors import Unavailable
from rostra.local.checks.dialing import Dialer, NotPermitted
from rostra.local.checks.http import HttpCheck
from tests.support.ports import free_port
from tests.support.waiting import until
from tests.unit.local.checks.conftest import make_certificate

NAME = "site.test"
SILENT, CLOSED, OPEN = "127.53.0.1", "127.53.0.2", "127.53.0.3"
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"
TUNNEL = b"HTTP/1.0 200 Connection established\r\n\r\n"
type Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Site:
    """Servers and proxies, which all have the name ``NAME``, and answer only at the address ``OPEN``."""

    def __init__(self, directory: Path, stack: AsyncExitStack) -> None:
        self.directory = directory
        self.addresses = [OPEN]
        self.responses: list[bytes] = []
        self.requests: list[str] = []
        self.proxied: list[str] = []
        self.certificate, key = make_certificate(directory, NAME, valid_until_days=1)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._tls.load_cert_chain(self.certificate, key)
        self._stack = stack

    def look_up(self, host: str | bytes, port: int | None, *_: Any, **__: Any) -> list[Any]:
        if os.fsdecode(host) != NAME:
            raise socket.gaierror(socket.EAI_NONAME, "unknown name")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (address, port or 0)) for address in self.addresses]

    async def listen(self, scheme: str = "https", handler: Handler | None = None) -> str:
        port = free_port(OPEN)
        full = self._stack.enter_context(socket.create_server((SILENT, port), backlog=0))
        for _ in range(4):  # a listener with a full queue drops further attempts
            caller = self._stack.enter_context(socket.socket())
            caller.setblocking(False)
            caller.connect_ex(full.getsockname())
        server = await asyncio.start_server(handler or self._serve, OPEN, port, ssl=self._tls if scheme == "https" else None)
        self._stack.callback(server.close)
        return f"{scheme}://{NAME}:{port}"

    async def proxy(self, response: bytes = TUNNEL, scheme: str = "http") -> str:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self.proxied.append(head := (await reader.readuntil(b"\r\n\r\n")).decode())
            writer.write(response)
            if response == TUNNEL:
                far_reader, far = await asyncio.open_connection(OPEN, port_of(head.split()[1]))
                await asyncio.gather(copy(reader, far), copy(far_reader, writer))
            writer.close()

        return (await self.listen(scheme, serve)).replace("//", "//me:s3cret@")

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(EOFError, OSError):
            self.requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
            writer.write(self.responses.pop(0) if self.responses else RESPONSE)
        writer.close()


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(65_536):
            writer.write(data)
    writer.close()


def port_of(url: str) -> int:
    return int(url.rpartition(":")[2])


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("CONSUL_")]:
        monkeypatch.delenv(name)
    async with AsyncExitStack() as stack:
        site = Site(tmp_path, stack)
        monkeypatch.setattr(socket, "getaddrinfo", site.look_up)
        monkeypatch.setattr(fetch, "TIMEOUT_S", 30.0)
        monkeypatch.setenv("SSL_CERT_FILE", str(site.certificate))
        yield site


async def login(site: Site, url: str) -> None:
    assert (await fetch.fetch(check_url(url), site.certificate.read_text(), token="t0ken")).json() == {}


async def kubernetes(site: Site, url: str) -> None:
    document = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": url}}],
        "users": [{"name": "u", "user": {"token": "t0ken"}}],
    }
    (site.directory / "config").write_text(json.dumps(document))
    assert await Api(str(site.directory / "config")).read("/", dict, 30.0) == {}


async def check(_: Site, url: str) -> None:
    assert "200 OK" in (await HttpCheck(CheckDefinition(http=url, timeout_s=30.0), Dialer(), 4096).run()).output


async def command(_: Site, url: str) -> None:
    assert await asyncio.wait_for(asyncio.to_thread(main, ["reload", "-http-addr", url]), 60) == 0


async def client(_: Site, url: str) -> None:
    async with Client(url, timeout=30.0) as opened:
        assert not await opened.catalog.services()


@pytest.mark.ci
@pytest.mark.parametrize("part", [login, kubernetes, check, command, client])
async def test_every_part_gets_past_a_silent_and_a_closed_address(site: Site, part: Any) -> None:
    site.addresses = [SILENT, CLOSED, OPEN]
    await part(site, await site.listen())
    assert len(site.requests) == 1


def test_the_families_alternate_and_an_address_keeps_its_zone() -> None:
    six = [(socket.AF_INET6, (address, 0, 0, zone)) for address, zone in (("fd00::1", 0), ("fe80::1", 2), ("fd00::1", 0))]
    four = [(socket.AF_INET, (OPEN, 0))]
    assert in_order(six + four) == ["fd00::1", OPEN, "fe80::1%2"]
    assert in_order(four + six) == [OPEN, "fd00::1", "fe80::1%2"]


def test_a_missing_network_is_reported_only_without_another_failure() -> None:
    missing, refused = OSError(errno.ENETUNREACH, ""), OSError(errno.ECONNREFUSED, "")
    assert (failure_to_report([missing, refused]), failure_to_report([missing])) == (refused, missing)


async def test_a_failure_of_all_addresses_keeps_its_type(site: Site) -> None:
    site.addresses, port = [CLOSED, OPEN], free_port(OPEN)
    with pytest.raises(ConnectionRefusedError):
        await open_streams(NAME, port)
    with pytest.raises(ConnectionRefusedError):
        open_socket(NAME, port, None)


async def test_a_command_gives_up_on_a_silent_address(site: Site) -> None:
    site.addresses, port = [CLOSED, SILENT], port_of(await site.listen())
    with pytest.raises(TimeoutError):
        open_socket(NAME, port, 0.1)


async def test_a_silent_address_does_not_hide_a_wrong_certificate(site: Site) -> None:
    site.addresses, port = [CLOSED, SILENT, OPEN], port_of(await site.listen())
    with pytest.raises(ssl.SSLCertVerificationError):
        await asyncio.wait_for(open_streams(NAME, port, ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)), 60)


async def test_of_two_connections_that_succeed_together_one_is_closed(site: Site) -> None:
    port, both = port_of(await site.listen("http")), asyncio.Barrier(2)
    connections = {name: await asyncio.open_connection(OPEN, port) for name in "ab"}

    async def connect(name: str) -> Streams:
        await both.wait()
        return connections[name]

    _, winner = await race(["a", "b"], connect)
    await until(lambda: all(writer.is_closing() != (writer is winner) for _, writer in connections.values()))
    winner.close()


@pytest.mark.ci
async def test_the_filter_of_external_checks_judges_each_address_of_each_connection(site: Site) -> None:
    port, dialer = port_of(await site.listen("http")), Dialer(permits=lambda address: address != OPEN)
    site.addresses = [SILENT, OPEN]
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(dialer.connect(NAME, port), 0.6)
    site.addresses = [OPEN]
    with pytest.raises(NotPermitted):
        await dialer.connect(NAME, port)


@pytest.mark.ci
@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("part", [login, kubernetes])
async def test_proxy_and_server_each_get_only_their_own_secret(site: Site, monkeypatch: pytest.MonkeyPatch, part: Any, scheme: str) -> None:
    site.addresses = [SILENT, OPEN]
    monkeypatch.setenv("HTTPS_PROXY", await site.proxy(scheme=scheme))
    await part(site, url := await site.listen())
    server = url.removeprefix("https://")
    assert site.proxied == [f"CONNECT {server} HTTP/1.1\r\nHost: {server}\r\nProxy-Authorization: Basic bWU6czNjcmV0\r\n\r\n"]
    assert [("t0ken" in each, "Proxy" in each) for each in site.requests] == [(True, False)]


@pytest.mark.parametrize("part", [check, command, client])
async def test_other_parts_take_no_proxy(site: Site, monkeypatch: pytest.MonkeyPatch, part: Any) -> None:
    monkeypatch.setenv("HTTPS_PROXY", await site.proxy())
    await part(site, await site.listen())
    assert site.proxied == []


async def test_the_proxy_is_chosen_anew_after_a_redirect(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    first, second = await site.listen("http"), await site.listen("http")
    monkeypatch.setenv("http_proxy", await site.proxy(RESPONSE))
    monkeypatch.setenv("NO_PROXY", first.removeprefix("http://"))
    site.responses = [f"HTTP/1.1 302 Found\r\nLocation: {second}/keys\r\n\r\n".encode()]
    assert (await fetch.fetch(check_url(first), check_target=lambda _: None)).json() == {}
    assert [(each.split()[1], "Proxy-Authorization" in each) for each in site.proxied] == [(f"{second}/keys", True)]


async def test_the_certificate_is_verified_in_a_tunnel(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTPS_PROXY", await site.proxy())
    with pytest.raises(Unavailable, match="Hostname mismatch"):
        await login(site, (await site.listen()).replace(NAME, "other.test"))


FAILURES = {
    "returned status 407 Proxy Authentication Required": b"HTTP/1.1 407 s3cret\r\n\r\n<html>",
    "did not send an HTTP response": b"SSH-2.0 s3cret\r\n\r\n",
    "sent data before the TLS handshake": TUNNEL + RESPONSE,
}


@pytest.mark.parametrize("text", FAILURES)
async def test_a_failure_names_the_request_and_the_proxy(site: Site, monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.setenv("HTTPS_PROXY", await site.proxy(FAILURES[text]))
    url = f"https://{NAME}:{free_port(OPEN)}"
    with pytest.raises(Unavailable, match=f"^cannot fetch {url}/: the proxy {NAME} {text}; without the proxy: "):
        await login(site, url)


@pytest.mark.parametrize(
    ("scheme", "address", "limit_s", "text"),
    [
        ("http", CLOSED, 30.0, f"the proxy {NAME} cannot be reached"),
        ("http", SILENT, 0.1, f"within 0.1 s through the proxy {NAME}"),
        ("socks5", CLOSED, 30.0, "the proxy in HTTPS_PROXY must be a URL"),
    ],
)
async def test_an_unusable_proxy_is_named_without_its_password(
    site: Site, monkeypatch: pytest.MonkeyPatch, scheme: str, address: str, limit_s: float, text: str
) -> None:
    site.addresses = [address]
    monkeypatch.setattr(fetch, "TIMEOUT_S", limit_s)
    monkeypatch.setenv("HTTPS_PROXY", await site.proxy(scheme=scheme))
    with pytest.raises(Unavailable, match=text) as caught:
        await login(site, await site.listen())
    assert "s3cret" not in str(caught.value)


@pytest.mark.parametrize(("scheme", "proxy"), [("https", "http"), ("http", "http"), ("https", "socks5")])
async def test_a_provider_that_the_proxy_cannot_serve_is_asked_directly(site, monkeypatch, caplog, scheme, proxy):
    monkeypatch.setenv(f"{scheme}_proxy", await site.proxy(RESPONSE.replace(b"200 OK", b"502 Bad Gateway"), proxy))
    page = await fetch.fetch(check_url(await site.listen(scheme)), site.certificate.read_text(), check_target=lambda _: None)
    assert page.json() == {}
    assert ["Proxy" in each for each in site.requests] == [False]
    assert "connecting directly" in caplog.text
