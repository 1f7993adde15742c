"""What web pages may ask: the decision table of ``rostra.gateway.http.browsers``, and that each way through the gateway obeys it."""

import pytest

from rostra.gateway.http.browsers import BrowserPolicy
from rostra.gateway.settings import GatewaySettings, Limits

from ..conftest import World

PAGES = BrowserPolicy(["https://ops.example", "http://wiki.example:8080"], ["n1.corp.example"], ["consul.", ""])
BROWSER = {"accept-language": "en"}
AGENT = "127.0.0.1:8500"


def may(headers: dict[str, str], *, is_tls: bool = False) -> str:
    return "".join(letter for letter, writes in (("r", False), ("w", True)) if not PAGES.refusal(headers, writes=writes, is_tls=is_tls))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("what", "headers", "allowed"),
    [
        ("a program, whatever name it uses", {"host": "anything.example"}, "rw"),
        ("Node's fetch", {"host": "anything.example", "accept-language": "*", "sec-fetch-mode": "cors"}, "rw"),
        ("a page of this agent", {"host": AGENT, "origin": f"http://{AGENT}", **BROWSER}, "rw"),
        ("a page of this agent, the port left out", {"host": "n1", "origin": "http://n1:80", **BROWSER}, "rw"),
        ("a page of the node by its own name", {"host": "N1.corp.example:8500", "origin": "http://n1.corp.example:8500", **BROWSER}, "rw"),
        ("a page of the agent by DNS", {"host": "n1.node.consul", "origin": "http://n1.node.consul", **BROWSER}, "rw"),
        ("a page behind a proxy with TLS that rewrites Host",
         {"host": AGENT, "origin": "https://any.example", "sec-fetch-site": "same-origin", **BROWSER}, "rw"),
        ("a page behind a proxy with TLS that keeps Host",
         {"host": "any.example", "origin": "https://any.example", "sec-fetch-site": "same-origin", **BROWSER}, "rw"),
        ("a listed page behind a plain proxy that rewrites Host", {"host": AGENT, "origin": "http://wiki.example:8080", **BROWSER}, "rw"),
        ("a listed page behind a plain proxy that keeps Host", {"host": "wiki.example:8080", **BROWSER}, "rw"),
        ("a page of another site", {"host": AGENT, "origin": "http://evil.example", **BROWSER}, "r"),
        ("a page of another site, over TLS or to localhost",
         {"host": "localhost:8500", "origin": "http://evil.example", "sec-fetch-site": "cross-site", **BROWSER}, "r"),
        ("a sandboxed page", {"host": AGENT, "origin": "null", **BROWSER}, "r"),
        ("a sandboxed page of this agent", {"host": AGENT, "origin": "null", "sec-fetch-site": "same-origin"}, "r"),
        ("a rebound page that writes", {"host": "evil.example:8500", "origin": "http://evil.example:8500", **BROWSER}, ""),
        ("a rebound page that reads, which sends no Origin", {"host": "evil.example:8500", **BROWSER}, ""),
        ("a rebound page that empties what it can", {"host": "evil.example:8500", "accept-language": ""}, ""),
        ("a rebound page that says it is proxied",
         {"host": "evil.example", "x-forwarded-host": AGENT, "forwarded": f"host={AGENT}", **BROWSER}, ""),
        ("a name that only ends like ours", {"host": "evilconsul.example", **BROWSER}, ""),
    ],
)  # fmt: skip
def test_the_first_row_that_fits_decides(what: str, headers: dict[str, str], allowed: str) -> None:
    assert may(headers) == allowed, what


def test_over_tls_the_browser_has_checked_the_name() -> None:
    headers = {"host": "any.example:8501", "origin": "https://any.example:8501", **BROWSER}
    assert (may(headers), may(headers, is_tls=True)) == ("", "rw")


REBOUND = {"Host": "evil.example:8500", "Accept-Language": "en"}


async def ask(world: World, method: str, target: str, headers: dict[str, str], body: bytes = b"") -> int:
    """With a ``Host`` of one's own; a second time on the same connection, when the first may be remembered."""
    connection = await world.connect()
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), f"Content-Length: {len(body)}"]
    statuses = set()
    for _ in range(2):
        connection.writer.write("\r\n".join([*lines, "", ""]).encode() + body)
        statuses.add((await connection.receive()).status)
    assert len(statuses) == 1
    return statuses.pop()


async def test_a_rebound_page_reads_and_writes_nothing_by_any_way(world: World) -> None:
    for target in ("/v1/catalog/nodes", "/v1/catalog/nodes?stale", "/v1/health/service/web", "/v1/agent/self", "/v1/status/leader", "/"):
        assert await ask(world, "GET", target, {"Host": "evil.example:8500"}) == 200
        assert await ask(world, "GET", target, REBOUND) == 403
        assert await ask(world, "GET", target, {"Host": "evil.example:8500", "Origin": "http://evil.example:8500"}) == 403
        assert await ask(world, "GET", target, {**REBOUND, "Host": "localhost:8500"}) == 200
    origin = {"Origin": "http://evil.example:8500"}
    assert await ask(world, "PUT", "/v1/catalog/register", {**REBOUND, **origin}, b'{"Node":"x","Address":"192.0.2.1"}') == 403
    assert await ask(world, "POST", "/v1/operator/raft/transfer-leader", {**REBOUND, **origin}) == 403
    assert (await world.get("/v1/catalog/nodes")).text == "[]"


async def test_listed_pages_may_ask_and_a_reload_lists_others() -> None:
    world = World()
    await world.start(GatewaySettings(web_origins=("http://ops.example",)))
    page, body = {"Host": AGENT, "Origin": "http://ops.example"}, b'{"Node":"x","Address":"192.0.2.1"}'
    assert await ask(world, "PUT", "/v1/catalog/register", page, body) == 200
    world.role.reload(Limits(), ("http://other.example",), read_only=False)
    assert await ask(world, "PUT", "/v1/catalog/register", page, body) == 403
    await world.stop()


async def test_a_program_that_sends_accept_language_may_write_and_gets_a_hint_how_to_read(world: World) -> None:
    assert await ask(world, "PUT", "/v1/catalog/register", REBOUND, b'{"Node":"x","Address":"192.0.2.1"}') == 200
    assert await ask(world, "DELETE", "/v1/kv/a", REBOUND) == 200
    assert await ask(world, "DELETE", "/v1/kv/a", {**REBOUND, "Sec-Fetch-Site": "cross-site"}) == 403
    assert await ask(world, "GET", "/v1/kv/a", REBOUND) == 403
    headers = {"host": "consul.corp.example", **BROWSER}
    assert "not a browser" in PAGES.refusal(headers, writes=False, is_tls=False)
    assert "not a browser" not in PAGES.refusal({**headers, "origin": "null"}, writes=False, is_tls=False)


def test_deno_can_follow_the_advice_although_it_always_sends_a_language() -> None:
    deno = {"host": "rostra.corp.example:8500", "accept": "*/*", "accept-language": "*", "user-agent": "Deno/2.9.10"}
    advice = PAGES.refusal(deno, writes=False, is_tls=False)
    assert "can send the header " in advice
    name, value = advice.partition("can send the header ")[2].split(": ")
    assert PAGES.refusal({**deno, name.lower(): value}, writes=False, is_tls=False) == ""
