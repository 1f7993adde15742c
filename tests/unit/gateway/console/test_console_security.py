"""What protects the users of the web console (docs/reference/security.md), as browsers and proxies see it."""

import asyncio
import contextlib
import re
from collections.abc import AsyncGenerator

import pytest

from rostra.gateway.settings import ConsoleSettings, GatewaySettings, Limits

from ..conftest import Connection, Response, World
from .pages import Page, resolved

AGENT = "127.0.0.1:8500"
NODE = b'{"Node":"x","Address":"192.0.2.1"}'
HEADERS = {
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    "x-frame-options": "DENY",
    "x-content-type-options": "nosniff",
    "referrer-policy": "same-origin",
    "cross-origin-opener-policy": "same-origin",
    "cache-control": "no-store",
}


async def started(console: ConsoleSettings, **settings: object) -> World:
    world = World()
    await world.start(GatewaySettings(console=console, **settings))
    return world


async def ask(connection: Connection, method: str, target: str, headers: dict[str, str], body: bytes = b"") -> Response:
    """With a ``Host`` of one's own."""
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), f"Content-Length: {len(body)}"]
    connection.writer.write("\r\n".join([*lines, "", ""]).encode() + body)
    return await asyncio.wait_for(connection.receive(), 60)


async def test_every_page_and_file_has_the_headers_that_keep_strangers_out() -> None:
    world = await started(ConsoleSettings(enabled=True), response_headers={"Strict-Transport-Security": "max-age=60"})
    page = await world.get("/ui/dc1/services")
    own_scripts_and_styles = r" 'sha256-[^']+'"
    policy = re.sub(own_scripts_and_styles, "", page.headers["content-security-policy"])
    assert page.headers | HEADERS == page.headers | {"content-security-policy": policy}
    assert page.headers["strict-transport-security"] == "max-age=60"
    file = await world.get(resolved("/ui/dc1/services", Page(page).links["icon"]))
    assert file.headers | HEADERS == file.headers | {"cache-control": "no-store"}
    await world.stop()


@pytest.mark.ci
async def test_the_page_is_only_for_names_that_no_stranger_controls() -> None:
    world = await started(ConsoleSettings(enabled=True), web_origins=("http://ops.example:8080",))
    connection = await world.connect()
    hosts = {
        AGENT: 200, "[::1]:8500": 200, "localhost:8500": 200, "n1": 200, "consul.service.consul:8500": 200, "ops.example:8080": 200,
        "evil.example:8500": 403,
    }  # fmt: skip
    for host, status in hosts.items():
        response = await ask(connection, "GET", "/ui/", {"Host": host, "Accept-Language": "en"})
        assert response.status == status, host
    assert "http_config.web_origins" in response.text
    await world.stop()


WRITES = [
    ("PUT", "/v1/catalog/register", NODE),
    ("PUT", "/v1/kv/a", b"1"),
    ("DELETE", "/v1/kv/a", b""),
    ("PUT", "/v1/agent/service/register", b'{"Name":"web"}'),
    ("PUT", "/v1/session/create", b""),
    ("POST", "/v1/operator/keyring", b"{}"),
    ("PUT", "/v1/snapshot", b"x"),
    ("PUT", "/v1/txn", b"[]"),
]


@pytest.mark.ci
async def test_read_only_refuses_every_write_of_a_browser_and_none_of_a_program() -> None:
    world = await started(ConsoleSettings(enabled=True, read_only=True), web_origins=("https://ops.example",))
    connection = await world.connect()
    for sign in (
        {"Origin": f"http://{AGENT}"},
        {"Origin": "https://ops.example"},
        {"Sec-Fetch-Site": "same-origin"},
        {"Accept-Language": ""},
    ):
        for method, target, body in WRITES:
            response = await ask(connection, method, target, {"Host": AGENT, **sign}, body)
            assert (response.status, "ui_config.read_only" in response.text) == (403, True), (target, sign)
            if connection.reader.at_eof():
                connection = await world.connect()
    assert (await ask(connection, "PUT", "/v1/catalog/register", {"Host": AGENT}, NODE)).status == 200
    assert (await ask(connection, "GET", "/v1/catalog/nodes", {"Host": AGENT, "Accept-Language": "en"})).status == 200
    assert Page(await world.get("/ui/")).settings["read_only"] is True
    await world.stop()


@pytest.mark.ci
async def test_a_reload_ends_read_only() -> None:
    world = await started(ConsoleSettings(enabled=True, read_only=True))
    world.role.reload(Limits(), (), read_only=False)
    connection = await world.connect()
    assert (await ask(connection, "PUT", "/v1/catalog/register", {"Host": AGENT, "Origin": f"http://{AGENT}"}, NODE)).status == 200
    assert Page(await world.get("/ui/")).settings["read_only"] is False
    await world.stop()


PREFIX = "/tools/consul"


@contextlib.asynccontextmanager
async def proxy(world: World) -> AsyncGenerator[int]:
    """A small reverse proxy: it takes ``PREFIX`` away and puts its own ``Host`` in. Yields its port."""
    host, _, port = world.role.addresses[0].rpartition(":")

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upstream, to_agent = await asyncio.open_connection(host, int(port))
        with contextlib.closing(writer), contextlib.closing(to_agent):
            head = await reader.readuntil(b"\r\n\r\n")
            line, _, rest = head.decode().partition("\r\n")
            method, target, version = line.split(" ")
            lines = [each for each in rest.split("\r\n") if each and not each.lower().startswith(("host:", "connection:"))]
            kept = [f"{method} {target.removeprefix(PREFIX)} {version}", f"Host: {host}:{port}", "Connection: close", *lines]
            to_agent.write("\r\n".join([*kept, "", ""]).encode())
            length = next((int(each.split(":")[1]) for each in lines if each.lower().startswith("content-length")), 0)
            to_agent.write(await reader.readexactly(length))
            writer.write(await upstream.read())
            await writer.drain()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with server:
        yield server.sockets[0].getsockname()[1]


async def through(port: int, method: str, target: str, headers: dict[str, str], body: bytes = b"") -> Response:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    with contextlib.closing(writer):
        return await ask(Connection(reader, writer), method, target, {"Host": f"ops.example:{port}", **headers}, body)


@pytest.mark.ci
async def test_behind_a_proxy_with_a_prefix_every_address_holds() -> None:
    world = await started(ConsoleSettings(enabled=True))
    browser = {"Accept": "text/html", "Accept-Language": "en"}
    async with proxy(world) as port:
        path = f"{PREFIX}/"
        for _ in range(2):  # from the agent's root to its console
            moved = await through(port, "GET", path, browser)
            path = resolved(path, moved.headers["location"]) if moved.status == 302 else path
        assert path == f"{PREFIX}/ui/"
        path = f"{PREFIX}/ui/dc1/services/web/instances/n1/web-1"
        page = Page(await through(port, "GET", path, browser))
        for link in page.links.values():
            assert (await through(port, "GET", resolved(path, link), browser)).status == 200
        api = resolved(path, str(page.settings["api"]))
        assert (await through(port, "GET", f"{api}v1/catalog/nodes", browser)).text == "[]"
    await world.stop()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("origins", "headers", "status"),
    [
        ((), {"Origin": "https://ops.example", "Sec-Fetch-Site": "same-origin"}, 200),
        ((), {"Origin": "http://ops.example"}, 403),
        (("http://ops.example",), {"Origin": "http://ops.example"}, 200),
        ((), {"Origin": "https://evil.example", "Sec-Fetch-Site": "cross-site"}, 403),
    ],
)
async def test_writes_through_a_proxy(origins: tuple[str, ...], headers: dict[str, str], status: int) -> None:
    world = await started(ConsoleSettings(enabled=True), web_origins=origins)
    async with proxy(world) as port:
        assert (await through(port, "PUT", f"{PREFIX}/v1/catalog/register", headers, NODE)).status == status
    await world.stop()
