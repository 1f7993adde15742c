"""A check gives its target no reason to log an error, and no target makes a check expensive."""

import asyncio
import gzip
import itertools
import socket
import ssl
import tracemalloc
import zlib
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import uvloop

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net import http_exchange
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.h2ping import H2PingCheck
from rostra.local.checks.http import HttpCheck
from rostra.local.checks.outcome import Outcome
from rostra.local.checks.tcp import TcpCheck

from .servers import ACK, OK, PING, SETTINGS, answering, closed_port, frame, serving

GZIP = b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\n"
HELLO = gzip.compress(b"hello")
RESTRICTED = Dialer(permits=lambda address: True)


async def check(port: int, dialer: Dialer | None = None, **definition: Any) -> Outcome:
    return await HttpCheck(CheckDefinition(http=f"http://127.0.0.1:{port}/", timeout_s=600.0, **definition), dialer or Dialer(), 64).run()


@pytest.mark.parametrize(("status", "dialer"), [(b"200 OK", None), (b"302 Found\r\nLocation: /ok", None), (b"200 OK", RESTRICTED)])
async def test_a_large_page_is_read_to_its_end(status: bytes, dialer: Dialer | None) -> None:
    megabyte, sent = b"x" * (1 << 20), []

    async def page(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if (await reader.readuntil(b"\r\n\r\n")).startswith(b"GET /ok"):
            writer.write(OK)
            return
        writer.write(b"HTTP/1.1 %b\r\nContent-Length: %d\r\n\r\n" % (status, 16 << 20))
        for _ in range(16):
            writer.write(megabyte)
            await writer.drain()
            sent.append(megabyte)

    async with serving(page) as port:
        assert (await check(port, dialer)).status is HealthStatus.PASSING
        assert len(sent) >= 15  # the last wait may not have returned yet


@pytest.mark.parametrize(
    ("definition", "asked"),
    [
        ({}, [b"gzip"]),
        ({"method": "HEAD"}, []),
        ({"header": {"range": ("bytes=0-9",)}}, []),
        ({"header": {"Accept-Encoding": ("br",)}}, [b"br"]),
    ],
)
async def test_gzip_is_asked_for_as_by_consul(definition: dict[str, Any], asked: list[bytes]) -> None:
    lines: list[bytes] = []
    async with answering(lambda request: lines.extend(request.split(b"\r\n")) or OK) as port:
        await check(port, **definition)
    assert [line.split()[1] for line in lines if line.startswith(b"Accept-Encoding")] == asked


@pytest.mark.parametrize(
    ("body", "shown"),
    [
        (HELLO, "hello"),
        (HELLO + HELLO, "hellohello"),
        (HELLO[:-6], "hello"),
        (HELLO + b"no gzip", "hello"),
        (b"no gzip", "no gzip"),
        (HELLO[:2] + b"no gzip", ""),
        (gzip.compress(b"x" * (3 * 65_536 - 3) + b"end"), "x" * 61 + "end"),
    ],
    ids=["whole", "two members", "cut", "more", "plain", "corrupt", "long"],
)
async def test_a_compressed_page_is_shown_as_text(body: bytes, shown: str) -> None:
    chunks = b"".join(b"1\r\n%c\r\n" % byte for byte in body) + b"0\r\n\r\n"
    for response in (GZIP + body, GZIP[:-2] + b"Transfer-Encoding: chunked\r\n\r\n" + chunks):
        async with answering(response) as port:
            assert await check(port) == Outcome(HealthStatus.PASSING, f"HTTP GET http://127.0.0.1:{port}/: 200 OK Output: {shown}")


@pytest.mark.ci
async def test_a_gzip_bomb_takes_little_memory_and_limited_work_in_small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    packer = zlib.compressobj(9, wbits=31)
    first, further = (packer.compress(b"x" * (1 << 20)) + packer.flush(zlib.Z_FULL_FLUSH) for _ in range(2))
    bomb = GZIP + first + further * 1000
    written, write = [0], http_exchange.Tail.write
    """Decompressed bytes in each turn of the event loop."""

    def count(tail: http_exchange.Tail, data: bytes) -> None:
        written[-1] += len(data)
        write(tail, data)

    monkeypatch.setattr(http_exchange.Tail, "write", count)
    async with answering(bomb) as port:
        tracemalloc.start()
        try:
            running = asyncio.create_task(check(port))
            while not running.done():
                written.append(0)
                await asyncio.sleep(0)
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    assert running.result().output.endswith("x" * 64)
    assert peak < 8 << 20
    assert sum(written) <= 65 << 20
    assert max(written) <= 1 << 20


@pytest.mark.ci
async def test_endless_gzip_without_output_ends() -> None:
    async def endless(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(GZIP + b"\x1f\x8b\x08\x08" + bytes(6))  # a file name follows
        while True:
            writer.write(b"x" * 65_536)
            await writer.drain()

    async with serving(endless) as port:
        assert (await check(port)).output.endswith("200 OK Output: ")


async def test_an_error_after_a_redirect_names_the_url_that_failed(http1_tls: ssl.SSLContext) -> None:
    async def redirected(location: str, dialer: Dialer | None = None) -> str:
        async with answering(f"HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n".encode()) as port:
            return (await check(port, dialer)).output

    async with answering(OK, ssl=http1_tls) as secure:
        output = await redirected(f"https://me:secret@127.0.0.1:{secure}/login?key=secret")
    assert output.startswith(f'Get "https://<hidden>@127.0.0.1:{secure}/login?key=<hidden>": tls: ')
    assert (await redirected("http://[bad/")).startswith('parse "http://[bad/": ')
    with closed_port() as closed:
        for location in (f"http://127.0.0.1:{closed}/secret", "http://127.0.0.1:secret/"):
            assert "secret" not in await redirected(location, RESTRICTED)
        assert "secret" not in await redirected(f"http://127.0.0.1:{closed}/login;jsessionid=secret")
        assert len(await redirected(f"http://127.0.0.1:{closed}/{'x' * 9000}")) < 400
    assert (await redirected("/loop")).startswith('Get "http://127.0.0.1:')


@pytest.mark.ci
async def test_an_endless_body_of_tiny_chunks_takes_limited_work(monkeypatch: pytest.MonkeyPatch) -> None:
    async def endless(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while True:
            writer.write(b"1\r\nx\r\n" * 10_000)
            await writer.drain()

    pieces = itertools.count()
    monkeypatch.setattr(http_exchange.Tail, "write", lambda *_: next(pieces))
    async with serving(endless) as port:
        assert (await check(port)).status is HealthStatus.PASSING
    assert next(pieces) < 1.1 * 2**20


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
@pytest.mark.parametrize("kind", ["tcp", "http", "h2ping"])
def test_tls_is_ended_properly(http1_tls: ssl.SSLContext, kind: str, run: Any) -> None:
    def serve(listener: socket.socket) -> None:
        """Raises if the connection ends without close_notify."""
        with http1_tls.wrap_socket(listener.accept()[0], server_side=True, suppress_ragged_eofs=False) as connection:
            if kind != "tcp":
                connection.recv(4096)
                connection.sendall(OK if kind == "http" else frame(SETTINGS) + frame(PING, flags=ACK, payload=b"rostra h"))
            while connection.recv(4096):
                pass

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as thread:
        listener.settimeout(60)
        served, address = thread.submit(serve, listener), f"127.0.0.1:{listener.getsockname()[1]}"
        definition = CheckDefinition(tcp=address, tcp_use_tls=True, http=f"https://{address}", h2ping=address, tls_skip_verify=True)
        dialer = Dialer()
        runners = {
            "tcp": TcpCheck(definition, dialer),
            "http": HttpCheck(definition, dialer, 64),
            "h2ping": H2PingCheck(definition, dialer),
        }
        assert run(runners[kind].run()).status is HealthStatus.PASSING
        served.result()
