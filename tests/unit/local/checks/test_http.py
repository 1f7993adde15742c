"""HTTP checks, as Consul's: what is passing, what is shown, what is sent."""

import asyncio
import gzip
import json
from typing import Any

import pytest

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net.http_exchange import MAX_BODY, MAX_HEAD
from rostra.local.checks.dialing import Dialer, NotPermitted
from rostra.local.checks.http import HttpCheck
from rostra.local.checks.outcome import Outcome

from .servers import OK, answering, closed_port, serving

PASSING, WARNING, CRITICAL = HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL


async def check(url: str, *, limit: int = 4096, timeout_s: float = 30.0, **definition: Any) -> Outcome:
    return await HttpCheck(CheckDefinition(http=url, timeout_s=timeout_s, **definition), Dialer(), limit).run()


@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("200 OK", PASSING),
        ("204 No Content", PASSING),
        ("299 Odd", PASSING),
        ("300 Multiple Choices", CRITICAL),
        ("404 Not Found", CRITICAL),
        ("429 Too Many Requests", WARNING),
        ("500 Internal Server Error", CRITICAL),
    ],
)
async def test_the_status_decides(line: str, status: HealthStatus) -> None:
    async with answering(f"HTTP/1.1 {line}\r\nContent-Length: 0\r\n\r\n".encode()) as port:
        url = f"http://127.0.0.1:{port}/health?deep=1"
        assert await check(url) == Outcome(status, f"HTTP GET {url.replace('deep=1', 'deep=<hidden>')}: {line} Output: ")


@pytest.mark.parametrize(
    ("response", "body"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello", "hello"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n", "hello"),
        (b"HTTP/1.0 200 OK\r\n\r\nuntil it hangs up", "until it hangs up"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 50\r\n\r\ncut short", "cut short"),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nlate", "late"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n\xff\xfea", "��a"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\nnonsense", "he"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2  \r\nhe\r\n3 \r\nllo\r\n0 \r\n\r\n", "hello"),
        (OK + b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n", "ok"),
        (b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: 22\r\n\r\n" + gzip.compress(b"ok", mtime=0) + b"junk", "ok"),
    ],
)
async def test_the_body_is_shown_as_far_as_it_came(response: bytes, body: str) -> None:
    async with answering(response) as port:
        outcome = await check(f"http://127.0.0.1:{port}/")
        assert outcome == Outcome(PASSING, f"HTTP GET http://127.0.0.1:{port}/: 200 OK Output: {body}")


@pytest.mark.ci
async def test_a_body_that_hangs_is_shown_as_far_as_it_came() -> None:
    async with answering(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc", then_hangs=True) as port:
        outcome = await check(f"http://127.0.0.1:{port}/", timeout_s=1.0)
        assert (outcome.status, outcome.output.endswith("Output: abc")) == (PASSING, True)


async def test_the_end_of_a_long_body_is_kept_and_an_endless_one_is_not_read_to_its_end() -> None:
    numbers = b"".join(b"%07d\n" % number for number in range(2000))
    async with answering(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(numbers) + numbers) as port:
        outcome = await check(f"http://127.0.0.1:{port}/", limit=16)
        assert outcome.output.endswith("Output: 0001998\n0001999\n")

    written = [0]

    async def endless(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        while True:
            writer.write(b"x" * 65536)
            written[0] += 65536
            await writer.drain()

    async with serving(endless) as port:
        outcome = await check(f"http://127.0.0.1:{port}/")
    assert (outcome.status, outcome.output[-10:]) == (PASSING, "x" * 10)
    assert written[0] < 20 * MAX_BODY


@pytest.mark.parametrize(
    "response", [b"", b"hello there\r\n\r\n", b"HTTP/1.1 200 OK\r\nContent-Le", b"HTTP/1.1 200 OK\r\nA: " + b"x" * (2 << 20)]
)
async def test_what_is_no_response_is_critical(response: bytes) -> None:
    async with answering(response) as port:
        outcome = await check(f"http://127.0.0.1:{port}/")
        assert outcome.status is CRITICAL
        assert outcome.output.startswith(f'Get "http://127.0.0.1:{port}/": ')


@pytest.mark.parametrize(
    "head",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n",
        b"HTTP/1.0 200 OK\nA: b\n\n",
        b"HTTP/1.1 200 OK\r\nA: b\nContent-Length: 2\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent Type: a\r\n: b\r\nno colon\r\nContent-Length: 2\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nA: a\0b\r\n folded\r\nContent-Length : 2\r\n\r\n",
        b"HTTP/1.1   200 OK\r\nContent-Length: two\r\n\r\n",
        b"\r\n\r\nHTTP/2 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n",
    ],
)
async def test_a_head_that_is_not_strictly_valid_says_its_status_all_the_same(head: bytes) -> None:
    async with answering(head + b"ok") as port:
        assert await check(f"http://127.0.0.1:{port}/") == Outcome(PASSING, f"HTTP GET http://127.0.0.1:{port}/: 200 OK Output: ok")


async def test_a_head_is_understood_wherever_the_network_cuts_it() -> None:
    async def slowly(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        for byte in b"HTTP/1.1 103 Early Hints\r\nA: b\r\n\r\n" + OK:
            writer.write(bytes([byte]))
            await writer.drain()
            await asyncio.sleep(0)

    async with serving(slowly) as port:
        assert (await check(f"http://127.0.0.1:{port}/")).output.endswith(": 200 OK Output: ok")


@pytest.mark.parametrize(
    ("response", "shown"),
    [
        (b"SSH-2.0-OpenSSH\r\n", "SSH-2.0-OpenSSH"),
        (b"\x00\x00\x06\x04\x00", r"\x00\x00\x06\x04\x00"),
        (b"<html>" + b"x" * 200, "<html>" + "x" * 74),
        (b"HTTP/1.1 2x0 OK\r\n\r\n", "HTTP/1.1 2x0 OK"),
        (b"HTTP/1.1 2000 OK\r\n\r\n", "HTTP/1.1 2000 OK"),
    ],
)
async def test_what_is_no_http_is_shown_at_once(response: bytes, shown: str) -> None:
    async with answering(response, then_hangs=True) as port:
        outcome = await check(f"http://127.0.0.1:{port}/")
        assert outcome == Outcome(CRITICAL, f'Get "http://127.0.0.1:{port}/": malformed HTTP response "{shown}"')


async def test_a_head_without_end_is_not_read_to_its_end() -> None:
    async def endless(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n")
        while True:
            writer.write(b"X: %s\r\n" % (b"x" * 60_000))
            await writer.drain()

    async with serving(endless) as port:
        outcome = await check(f"http://127.0.0.1:{port}/", timeout_s=60.0)
    assert outcome.output.endswith(f"the response headers exceed the limit of {MAX_HEAD} bytes")


@pytest.mark.ci
async def test_nobody_there_and_nobody_answering_are_critical_and_distinguished() -> None:
    with closed_port() as port:
        refused = f'Get "http://127.0.0.1:{port}/": dial tcp 127.0.0.1:{port}: connect: connection refused'
        assert await check(f"http://127.0.0.1:{port}/") == Outcome(CRITICAL, refused)
        refused = f'Put "http://localhost:{port}/": dial tcp 127.0.0.1:{port}: connect: connection refused'
        assert await check(f"http://localhost:{port}/", method="put") == Outcome(CRITICAL, refused)
    async with answering(b"", then_hangs=True) as port:
        late = f'Get "http://127.0.0.1:{port}/": context deadline exceeded (Client.Timeout exceeded while awaiting headers)'
        assert await check(f"http://127.0.0.1:{port}/", timeout_s=1.0) == Outcome(CRITICAL, late)


@pytest.mark.parametrize("url", ["foo", "ftp://127.0.0.1/", "http://", "http://[bad/", "http://127.0.0.1:99999/", "http://127.0.0.1:x/"])
async def test_a_url_that_is_none_is_critical(url: str) -> None:
    assert (await check(url)).status is CRITICAL


def echo(request: bytes) -> bytes:
    body = json.dumps(request.decode("latin-1")).encode()
    return b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body


async def sent(url: str, **definition: Any) -> list[str]:
    """The request as the server saw it, in lines."""
    outcome = await check(url, **definition)
    return str(json.loads(outcome.output.partition("Output: ")[2])).split("\r\n")


async def test_the_request_follows_the_definition_of_the_check() -> None:
    async with answering(echo) as port:
        assert "User-Agent: Consul Health Check" in await sent(f"http://127.0.0.1:{port}")
        header = {"X-A": ("1", "2"), "user-agent": ("me",), "host": ("web.example",)}
        lines = await sent(f"http://127.0.0.1:{port}/p?q=1", method="post", body="hello", header=header)
        assert (lines[0], lines[-1]) == ("POST /p?q=1 HTTP/1.1", "hello")
        assert {"X-A: 1", "X-A: 2", "user-agent: me", "host: web.example", "Content-Length: 5", "Connection: close"} <= set(lines)
        assert not [line for line in lines if line.startswith(("Host:", "User-Agent:"))]
        lines = await sent(f"http://user:p%20w@127.0.0.1:{port}")
        assert {"GET / HTTP/1.1", f"Host: 127.0.0.1:{port}", "Authorization: Basic dXNlcjpwIHc="} <= set(lines)
        assert (await sent(f"http://127.0.0.1:{port}/a b\u00e9"))[0] == "GET /a%20b%C3%A9 HTTP/1.1"


@pytest.mark.parametrize(("method", "lengths"), [("POST", ["0"]), ("PUT", ["0"]), ("PATCH", ["0"]), ("GET", []), ("DELETE", [])])
async def test_a_request_that_may_have_a_body_says_its_length_once_even_if_it_has_none(method: str, lengths: list[str]) -> None:
    async with answering(echo) as port:
        header = {"content-length": ("5",), "Transfer-Encoding": ("chunked",)}
        lines = [line.lower() for line in await sent(f"http://127.0.0.1:{port}/", method=method, header=header)]
        assert [line.partition(": ")[2] for line in lines if line.startswith(("content-length", "transfer-encoding"))] == lengths


async def test_a_proxy_of_the_environment_is_not_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its response would show how the proxy fares."""
    with closed_port() as nobody:
        for name in ("HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "ALL_PROXY"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{nobody}")
        async with answering(OK) as port:
            assert (await check(f"http://127.0.0.1:{port}/")).status is PASSING


async def test_a_header_is_sent_in_utf8() -> None:
    async with answering(echo) as port:
        lines = await sent(f"http://127.0.0.1:{port}/", header={"X-Key": ("é€",)})
        assert "X-Key: é€".encode() in [line.encode("latin-1") for line in lines]


async def test_a_header_cannot_add_lines_of_its_own() -> None:
    async with answering(echo) as port:
        outcome = await check(f"http://127.0.0.1:{port}/", header={"X": ("1\r\nY: 2",)})
        assert (outcome.status, "invalid header" in outcome.output) == (CRITICAL, True)


async def test_a_head_request_waits_for_no_body() -> None:
    async with answering(b"HTTP/1.1 200 OK\r\nContent-Length: 500\r\n\r\n", then_hangs=True) as port:
        outcome = await check(f"http://127.0.0.1:{port}/", method="HEAD")
        assert outcome == Outcome(PASSING, f"HTTP HEAD http://127.0.0.1:{port}/: 200 OK Output: ")


async def test_a_redirect_to_an_unescaped_path_is_followed() -> None:
    heads = {b"/": "302 Found\r\nLocation: /voilà", b"/voil%C3%A0": "200 Très bien"}

    def answer(request: bytes) -> bytes:
        return f"HTTP/1.1 {heads.get(request.split()[1], '404 Not Found')}\r\n\r\n".encode()

    async with answering(answer) as port:
        url = f"http://127.0.0.1:{port}/"
        assert await check(url) == Outcome(PASSING, f"HTTP GET {url}: 200 Très bien Output: ")


async def test_a_head_that_is_not_utf8_passes() -> None:
    async with answering("HTTP/1.1 200 Très bien\r\nServer: Köln\r\n\r\n".encode("latin-1")) as port:
        url = f"http://127.0.0.1:{port}/"
        assert await check(url) == Outcome(PASSING, f"HTTP GET {url}: 200 Tr\ufffds bien Output: ")


def redirects(code: int) -> Any:
    def answer(request: bytes) -> bytes:
        if request.split()[1] == b"/":
            return b"HTTP/1.1 %d Go\r\nLocation: /there\r\nContent-Length: 3\r\n\r\n..." % code
        return echo(request)

    return answer


@pytest.mark.parametrize(
    ("code", "line", "body"), [(301, "GET", ""), (302, "GET", ""), (303, "GET", ""), (307, "POST", "b"), (308, "POST", "b")]
)
async def test_redirects_are_followed_unless_configured_otherwise(code: int, line: str, body: str) -> None:
    async with answering(redirects(code)) as port:
        lines = await sent(f"http://127.0.0.1:{port}/", method="POST", body="b")
        assert (lines[0], lines[-1]) == (f"{line} /there HTTP/1.1", body)
        outcome = await check(f"http://127.0.0.1:{port}/", disable_redirects=True)
        assert (outcome.status, outcome.output) == (CRITICAL, f"HTTP GET http://127.0.0.1:{port}/: {code} Go Output: ...")


async def test_the_check_of_a_container_follows_a_redirect_only_to_its_own_port() -> None:
    async with (
        answering(redirects(302)) as own,
        answering(f"HTTP/1.1 302 Found\r\nLocation: //127.0.0.1:{own}/there\r\nContent-Length: 0\r\n\r\n".encode()) as other,
    ):
        definitions = [CheckDefinition(http=f"http://127.0.0.1:{port}/", disable_redirects=True) for port in (own, other)]
        assert [(await HttpCheck(each, Dialer(), 4096, follows_same_origin=True).run()).status for each in definitions] == [
            PASSING,
            CRITICAL,
        ]


async def test_the_body_of_a_redirect_is_not_waited_for() -> None:
    def answer(request: bytes) -> bytes:
        return b"HTTP/1.1 302 Found\nLocation: /there\nContent-Length: 50\n\n." if request.startswith(b"GET / ") else OK

    async with answering(answer, then_hangs=True) as port:
        assert (await check(f"http://127.0.0.1:{port}/")).status is PASSING


async def test_redirects_that_lead_nowhere_end() -> None:
    async with answering(b"HTTP/1.1 302 Found\r\nLocation: /again\r\nContent-Length: 0\r\n\r\n") as port:
        assert "stopped after 10 redirects" in (await check(f"http://127.0.0.1:{port}/")).output
    async with answering(b"HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n") as port:
        assert "missing Location" in (await check(f"http://127.0.0.1:{port}/")).output


async def test_a_certificate_is_verified_unless_configured_otherwise(http1_tls: Any) -> None:
    async with answering(OK, ssl=http1_tls) as port:
        outcome = await check(f"https://localhost:{port}/")
        assert (outcome.status, "failed to verify certificate" in outcome.output) == (CRITICAL, True)
        assert (await check(f"https://localhost:{port}/", tls_skip_verify=True)).status is PASSING


@pytest.mark.ci
async def test_tls_with_one_who_does_not_speak_it_is_critical() -> None:
    async with answering(OK) as port:
        outcome = await check(f"https://127.0.0.1:{port}/", timeout_s=1.0)
        assert outcome.status is CRITICAL


@pytest.mark.parametrize("url", ["http://127.0.0.1:{}?probe=1", "http://127.0.0.1:{}#part", "HTTP://user@LOCALHOST:{}?next=/away"])
async def test_the_first_host_gets_the_credentials_however_the_url_spells_it(url: str) -> None:
    def answer(request: bytes) -> bytes:
        if b"/away" in request.partition(b"\r\n")[0]:
            return b"HTTP/1.1 302 Found\r\nLocation: http://localhost:%d/\r\nContent-Length: 0\r\n\r\n" % port
        return OK if b"Authorization: Bearer x\r\n" in request else b"HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n"

    async with answering(answer) as port:
        assert (await check(url.format(port), header={"Authorization": ("Bearer x",)})).status is PASSING


async def test_a_url_with_only_a_port_means_this_machine_but_not_for_a_runner() -> None:
    async with answering(OK) as port:
        url = f"http://:{port}/health"
        assert (await check(url)).status is PASSING
        with pytest.raises(NotPermitted):
            await HttpCheck(CheckDefinition(http=url), Dialer(is_for_other_host=True), 100).run()
