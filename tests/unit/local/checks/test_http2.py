"""HTTP checks of servers that select HTTP/2. tests/interop/local compares them with Consul's, on Node's server."""

import asyncio
import gzip
import ssl
import sys
from collections.abc import Awaitable, Callable
from typing import Any

import hpack
import pytest
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection

from rostra.common import first_use
from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net.http_exchange import MAX_BODY
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.http import HttpCheck

from .servers import DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, OK, RST_STREAM, SETTINGS, Handler, frame, read_until_frame, serving

PASSING, WARNING, CRITICAL = HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL
INTERNAL_ERROR, HTTP_1_1_REQUIRED = 2, 13
MISSING_ALPN = b"HTTP/1.0 403 Forbidden\r\n\r\n"
type Check = Callable[..., Awaitable[tuple[HealthStatus, str]]]


def head(status: str, fields: dict[str, str] | None = None, *, flags: int = 0) -> bytes:
    return frame(HEADERS, flags=END_HEADERS | flags, stream=1, payload=hpack.Encoder().encode({":status": status, **(fields or {})}))


def data(payload: bytes, *, flags: int = END_STREAM) -> bytes:
    return frame(DATA, flags=flags, stream=1, payload=payload)


def goaway(last_stream: int, code: int = 0) -> bytes:
    return frame(GOAWAY, payload=last_stream.to_bytes(4) + code.to_bytes(4) + b"private")


def reset(code: int) -> bytes:
    return frame(RST_STREAM, stream=1, payload=code.to_bytes(4))


def sending(*responses: bytes, endlessly: bytes = b"", then_closes: bool = False) -> Handler:
    """Sends one of the responses on each connection."""
    remaining = list(responses)

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await read_until_frame(reader, HEADERS)
        writer.write(frame(SETTINGS) + remaining.pop(0))
        while endlessly and not writer.is_closing():
            writer.write(endlessly)
            await writer.drain()
            await asyncio.sleep(0)
        if not then_closes:
            await reader.read()

    return handle


@pytest.fixture
def check(server_tls: ssl.SSLContext) -> Check:
    """Checks a server with this handler for HTTP/2, and returns the status and the output after the URL."""

    async def run(handler: Handler, *, http1: bytes = MISSING_ALPN, dialer: Dialer | None = None, **options: Any) -> tuple[Any, str]:
        async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if writer.get_extra_info("ssl_object").selected_alpn_protocol() == "h2":
                await handler(reader, writer)
            else:
                await reader.readuntil(b"\r\n\r\n")
                writer.write(http1)

        async with serving(handle, ssl=server_tls) as port:
            definition = CheckDefinition(**{"http": f"https://127.0.0.1:{port}/a b", "tls_skip_verify": True, "timeout_s": 60.0, **options})
            outcome = await HttpCheck(definition, dialer or Dialer(), 16).run()
        return outcome.status, outcome.output.partition(": ")[2]

    return run


RESPONSES = {
    "passing": (head("200") + data(b"o", flags=0) + data(b"k"), PASSING, "200 OK Output: ok"),
    "no body": (head("204", flags=END_STREAM), PASSING, "204 No Content Output: "),
    "warning": (head("429") + data(b"slow"), WARNING, "429 Too Many Requests Output: slow"),
    "critical": (head("503") + data(b"down"), CRITICAL, "503 Service Unavailable Output: down"),
    "an interim response": (head("103") + head("200") + data(b"ok"), PASSING, "200 OK Output: ok"),
    "gzip": (head("200", {"content-encoding": "gzip"}) + data(gzip.compress(b"ok")), PASSING, "200 OK Output: ok"),
    "malformed headers": (head("200", {"A b": " c", "connection": "close"}) + data(b"ok"), PASSING, "200 OK Output: ok"),
    "a wrong length": (head("200", {"content-length": "3"}) + data(b"o", flags=0) + data(b"k"), PASSING, "200 OK Output: o"),
    "a reset in the body": (head("200") + data(b"o", flags=0) + reset(INTERNAL_ERROR), PASSING, "200 OK Output: o"),
    "a graceful GOAWAY first": (goaway(1) + head("200") + data(b"ok"), PASSING, "200 OK Output: ok"),
    "a graceful GOAWAY in the body": (head("200") + goaway(2**31 - 1) + data(b"ok"), PASSING, "200 OK Output: ok"),
    "a GOAWAY without the request": (goaway(0), CRITICAL, "the server sent GOAWAY: NO_ERROR"),
    "a GOAWAY with an error": (goaway(1, INTERNAL_ERROR), CRITICAL, "the server sent GOAWAY: INTERNAL_ERROR"),
    "a reset": (reset(INTERNAL_ERROR), CRITICAL, "the server reset the stream: INTERNAL_ERROR"),
    "a reset with an unknown code": (reset(4711), CRITICAL, "the server reset the stream"),
    "an invalid status": (head("2x0"), CRITICAL, "malformed HTTP/2 response"),
    "invalid compression": (frame(HEADERS, flags=END_HEADERS, stream=1, payload=b"\xff" * 9), CRITICAL, "malformed HTTP/2 response"),
    "a body without a head": (data(b"ok"), CRITICAL, "malformed HTTP/2 response"),
    "an oversized frame": (b"\xff" * 9, CRITICAL, "the server does not support HTTP/2"),
}


@pytest.mark.parametrize("name", RESPONSES)
async def test_the_status_decides(check: Check, name: str) -> None:
    response, status, output = RESPONSES[name]
    assert await check(sending(response)) == (status, output)


async def test_a_closed_connection_is_critical_only_before_the_status(check: Check) -> None:
    assert await check(sending(b"", then_closes=True)) == (CRITICAL, "EOF")
    assert await check(sending(head("200") + data(b"o", flags=0), then_closes=True)) == (PASSING, "200 OK Output: o")


@pytest.mark.ci
async def test_a_timeout_is_critical_only_before_the_status(check: Check) -> None:
    late = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
    assert await check(sending(b""), timeout_s=1.0) == (CRITICAL, late)
    assert await check(sending(head("200") + data(b"o", flags=0)), timeout_s=1.0) == (PASSING, "200 OK Output: o")


async def test_a_redirect_is_followed(check: Check) -> None:
    moved = head("302", {"location": "/end"}) + data(b"moved")
    assert await check(sending(moved, head("200") + data(b"ok"))) == (PASSING, "200 OK Output: ok")


async def test_a_head_request_and_an_external_check_show_no_body(check: Check) -> None:
    assert await check(sending(head("200", {"content-length": "9"})), method="HEAD") == (PASSING, "200 OK Output: ")
    assert await check(sending(head("200") + data(b"private")), dialer=Dialer(permits=bool)) == (PASSING, "200 OK")


async def test_the_request_follows_the_definition_and_both_bodies_exceed_the_first_window(check: Check) -> None:
    fields: list[tuple[bytes, bytes]] = []
    body = bytearray()

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        server = H2Connection(H2Configuration(client_side=False))
        server.initiate_connection()
        while received := await reader.read(65_536):
            for event in server.receive_data(received):
                match event:
                    case events.RequestReceived():
                        fields.extend(event.headers)
                    case events.DataReceived():
                        body.extend(event.data)
                        server.acknowledge_received_data(event.flow_controlled_length, 1)
                    case events.StreamEnded():
                        server.send_headers(1, [(":status", "200")])
                        for _ in range(20):
                            server.send_data(1, bytes(16_000))
                        server.send_data(1, b"the last 16 byte", end_stream=True)
            writer.write(server.data_to_send())

    header = {"Host": ("web.example",), "X-A": ("1", "é"), "Connection": ("keep-alive",), "TE": ("gzip",)}
    assert await check(handle, method="put", body="x" * 200_000, header=header) == (PASSING, "200 OK Output: the last 16 byte")
    assert [f"{name.decode()} {value.decode()}" for name, value in fields] == [
        *(":method PUT", ":scheme https", ":authority web.example", ":path /a%20b", "user-agent Consul Health Check"),
        *("accept text/plain, text/*, */*", "x-a 1", "x-a é", "accept-encoding gzip", "content-length 200000"),
    ]
    assert body == b"x" * 200_000


async def test_a_header_cannot_add_fields_of_its_own(check: Check) -> None:
    assert await check(sending(b""), header={":path": ("/other",)}) == (CRITICAL, "invalid header field name")
    assert await check(sending(b""), header={"X": ("1\r\nY: 2",)}) == (CRITICAL, "invalid header field value")


@pytest.mark.parametrize("refusal", [reset(HTTP_1_1_REQUIRED), goaway(0, HTTP_1_1_REQUIRED)], ids=["stream", "connection"])
async def test_a_server_that_demands_http1_gets_it(check: Check, refusal: bytes) -> None:
    """IIS does so for client certificates and Windows authentication."""
    assert await check(sending(refusal), http1=OK) == (PASSING, "200 OK Output: ok")


async def test_a_proxy_that_selects_http2_for_a_backend_without_it_gets_http1(check: Check) -> None:
    async def backend(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        await reader.read()

    assert await check(backend, http1=OK) == (PASSING, "200 OK Output: ok")


async def test_http1_is_used_if_the_library_cannot_be_loaded(check: Check, monkeypatch: pytest.MonkeyPatch) -> None:
    """An upgrade can remove it while the agent runs."""
    monkeypatch.setattr(first_use, "_loaded", set())
    monkeypatch.setitem(sys.modules, "h2.connection", None)
    assert await check(sending(head("503")), http1=OK) == (PASSING, "200 OK Output: ok")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("first", "repeated", "result"),
    [
        (head("200"), data(b"x" * (MAX_BODY >> 12), flags=0), (PASSING, f"200 OK Output: {'x' * 16}")),
        (b"", head("103", {"a": "b" * 1000}), (CRITICAL, "the server sent too many HTTP/2 frames")),
    ],
    ids=["body", "heads"],
)
async def test_an_endless_response_is_not_read_to_its_end(check: Check, first: bytes, repeated: bytes, result: Any) -> None:
    async with asyncio.timeout(300):
        assert await check(sending(first, endlessly=repeated), timeout_s=600.0) == result
