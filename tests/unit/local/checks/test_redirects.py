"""Where HTTP checks and watch handlers send their requests, and which origin gets their credentials."""

import contextlib
import ssl
from collections.abc import AsyncGenerator
from typing import Any

import pytest
from msgspec import field

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.watches.plans import HttpHandler
from rostra.connecting.streams import Streams
from rostra.local.checks.dialing import Dialer, Tls
from rostra.local.checks.http import HttpCheck
from rostra.local.checks.outcome import Outcome
from rostra.local.watches.handlers import _send

from .servers import OK, answering

CREDENTIALS = dict.fromkeys(("Authorization", "Cookie", "Proxy-Authorization", "X-Consul-Token", "X-Api-Key", "Host"), ("secret",))
OTHER_ORIGINS = [
    ("https://web.test", "http://web.test"),
    ("http://web.test", "https://web.test"),
    ("https://web.test:8443", "http://web.test:8443"),
    ("https://web.test", "https://web.test:8443"),
    ("https://web.test", "https://sub.web.test"),
]


class Web(Dialer):
    """Connects every host and port to the test's own servers, and has the requests that they got."""

    plain_port: int = 0
    tls_port: int = 0
    requests: list[str] = field(default_factory=list)

    async def connect(self, host: str, port: int, tls: Tls | None = None) -> Streams:
        return await Dialer.connect(self, "127.0.0.1", self.tls_port if tls else self.plain_port, tls)

    async def check(self, url: str, **definition: Any) -> Outcome:
        return await HttpCheck(CheckDefinition(http=url, tls_skip_verify=True, timeout_s=30.0, **definition), self, 4096).run()


@contextlib.asynccontextmanager
async def redirecting(tls: ssl.SSLContext, location: str, status: int = 301, **options: Any) -> AsyncGenerator[Web]:
    """The first request is redirected, and all others pass."""
    web = Web(**options)

    def answer(request: bytes) -> bytes:
        web.requests.append(request.decode())
        return OK if web.requests[1:] else f"HTTP/1.1 {status} Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n".encode()

    async with answering(answer) as web.plain_port, answering(answer, ssl=tls) as web.tls_port:
        yield web


@pytest.mark.parametrize("permits", [None, bool], ids=["own", "external"])
@pytest.mark.parametrize(("first", "second"), OTHER_ORIGINS)
async def test_another_origin_gets_no_credentials(http1_tls: ssl.SSLContext, first: str, second: str, permits: Any) -> None:
    async with redirecting(http1_tls, f"{second}/end", permits=permits) as web:
        outcome = await web.check(first, header={**CREDENTIALS, "accept": ("a/b",)})
    assert outcome.status is HealthStatus.PASSING
    assert [request.count("secret") for request in web.requests] == [len(CREDENTIALS), 0]
    assert {"accept: a/b", f"Host: {second.partition('://')[2]}"} <= set(web.requests[1].split("\r\n"))


@pytest.mark.parametrize(("first", "second"), OTHER_ORIGINS)
async def test_another_origin_gets_no_password_of_the_url(http1_tls: ssl.SSLContext, first: str, second: str) -> None:
    async with redirecting(http1_tls, f"{second}/end") as web:
        await web.check(first.replace("://", "://me:secret@"))
    assert ["Authorization" in request for request in web.requests] == [True, False]


@pytest.mark.parametrize(
    ("first", "location"),
    [
        ("https://web.test", "/end"),
        ("https://web.test", "HTTPS://Web.Test:443/end"),
        ("http://web.test:80", "//web.test/end"),
        ("http://bücher.test", "http://xn--bcher-kva.test/end"),
        ("http://:7000", "http://localhost:7000/end"),
    ],
)
async def test_the_own_origin_gets_credentials_and_body(http1_tls: ssl.SSLContext, first: str, location: str) -> None:
    async with redirecting(http1_tls, location, 307) as web:
        await web.check(first, method="POST", body="secret", header=CREDENTIALS)
    assert [request.count("secret") for request in web.requests] == [len(CREDENTIALS) + 1] * 2


@pytest.mark.parametrize("status", [307, 308])
async def test_another_origin_gets_no_body(http1_tls: ssl.SSLContext, status: int) -> None:
    async with redirecting(http1_tls, "http://web.test/end", status) as web:
        outcome = await web.check("https://web.test/", method="POST", body="password=secret")
    why = "the request body is not sent after a redirect to another scheme, host or port"
    assert (outcome, len(web.requests)) == (Outcome(HealthStatus.CRITICAL, f'Post "http://web.test/end": {why}'), 1)


@pytest.mark.parametrize(("status", "fails"), [(302, False), (307, True)])
async def test_a_watch_handler_follows_the_same_rules(http1_tls: ssl.SSLContext, status: int, fails: bool) -> None:
    handler = HttpHandler(url="https://web.test/", method="POST", header=tuple(CREDENTIALS.items()), timeout_s=30.0, tls_skip_verify=True)
    async with redirecting(http1_tls, "http://web.test/end", status) as web:
        handled = await _send(handler, 1, b'{"Value": "secret"}', web)
    assert "secret" not in "".join(web.requests[1:])
    assert bool(handled.failure) == fails


@pytest.mark.parametrize(
    ("location", "target"),
    [
        ("http://web.test/app/../end", "/end"),
        ("//web.test/a/./b/../../../end?x=/../y#z", "/end?x=/../y"),
        ("https://other.test/a/b/..", "/a/"),
        ("http://web.test//a//b/..c/.d;e", "//a//b/..c/.d;e"),
        ("../end", "/end"),
        ("http://web.test?x", "/?x"),
    ],
)
async def test_dot_segments_of_a_location_are_resolved(http1_tls: ssl.SSLContext, location: str, target: str) -> None:
    async with redirecting(http1_tls, location) as web:
        await web.check("http://web.test/app/health")
    assert web.requests[1].split()[1] == target


@pytest.mark.parametrize("definition", [{}, {"header": {"Host": ("Bücher.test:8080",)}}])
async def test_an_international_host_is_sent_in_ascii(http1_tls: ssl.SSLContext, definition: dict[str, Any]) -> None:
    async with redirecting(http1_tls, "http://köln.test/") as web:
        await web.check("http://bücher.test:8080/", **definition)
    hosts = [line for request in web.requests for line in request.split("\r\n") if line.startswith("Host")]
    assert hosts == ["Host: xn--bcher-kva.test:8080", "Host: xn--kln-sna.test"]
