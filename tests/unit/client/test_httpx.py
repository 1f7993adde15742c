"""Both transports for httpx and for httpx2, against real sockets."""

import ast
import asyncio
import pickle
import socket
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

import anyio
import pytest
import uvloop

from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.agent.tls.material import utc_now
from rostra.client import BadSetting, Client, Forbidden, NotFound, NotReachable, sync
from rostra.client.retry_policy import service_in
from tests.support.waiting import until

from .blocking_catalog import Catalog
from .small_agent import Hangup, Request, SmallAgent, answer, small_agent

pytestmark = pytest.mark.ci

HALF = b"HTTP/1.1 200 x\r\nContent-Length: 10\r\n\r\nhalf"
HALF_CHUNKED = b"HTTP/1.1 200 x\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n"
OK = answer(b"whole", By="the last")


def transports(httpx: ModuleType) -> ModuleType:
    """rostra's module for this library."""
    return import_module(f"rostra.client.{httpx.__name__}")


class World:
    """Instances of every service. An earlier one is chosen before a later one, which weighs a million millions less."""

    def __init__(self, httpx: ModuleType, agent: SmallAgent, stack: AsyncExitStack, is_async: bool) -> None:
        self.httpx = httpx
        self.agent = agent
        self.catalog = Catalog(agent)
        self.is_async = is_async
        self._stack = stack
        self.http: Any = None

    async def add(self, port: int, address: str = "127.0.0.1") -> None:
        number = len(self.catalog.found)
        weights = {"Passing": 10 ** (12 * (8 - number)), "Warning": 0}
        service = {"Service": "shop", "ID": str(number), "Address": address, "Port": port, "Tags": None, "Meta": None, "Weights": weights}
        await self.catalog.set(*self.catalog.found, {"Node": {"Node": "n", "Address": ""}, "Service": service, "Checks": []})

    async def instance(self, *replies: bytes | type[Hangup], tls: ssl.SSLContext | None = None) -> SmallAgent:
        """It dies after half a response."""
        server = await self._stack.enter_async_context(small_agent(tls=tls))
        server.script(*replies)
        scripted = server.reply

        async def reply(request: Request) -> bytes:
            found = await scripted(request)
            if found in (HALF, HALF_CHUNKED):
                next(iter(server._writers)).write(found)
                raise Hangup
            return found

        server.reply = reply
        await self.add(int(server.address.rpartition(":")[2]))
        return server

    async def dead(self, workers: int = 1) -> None:
        reserved = self._stack.enter_context(socket.socket())
        reserved.bind(("127.0.0.1", 0))
        for _ in range(workers):
            await self.add(reserved.getsockname()[1])

    def open(self, **options: Any) -> None:
        options = {"verify": False, "wait": 0, **options}
        if self.is_async:
            self.http = self.httpx.AsyncClient(transport=transports(self.httpx).AsyncTransport(**options), timeout=None)
        else:
            self.http = self.httpx.Client(transport=transports(self.httpx).Transport(**options), timeout=None)
        self._stack.push_async_callback(self.close)

    async def close(self) -> None:
        await (self.http.aclose() if self.is_async else asyncio.to_thread(self.http.close))

    async def ask(self, method: str = "GET", url: str = "http://shop/", **options: Any) -> Any:
        if self.http is None:
            self.open()
        if self.is_async:
            return await self.http.request(method, url, **options)
        return await asyncio.to_thread(self.http.request, method, url, **options)

    def once(self, error: Exception | None = None) -> dict[str, Any]:
        """A body that cannot be read twice."""

        def parts() -> Iterator[bytes]:
            yield b"on"
            if error:
                raise error
            yield b"ce"

        async def async_parts() -> AsyncIterator[bytes]:
            for part in parts():
                yield part

        return {"content": async_parts() if self.is_async else parts(), "headers": {"Content-Length": "4"}}


@pytest.fixture(params=["httpx", "httpx2"])
def httpx(request: pytest.FixtureRequest) -> ModuleType:
    return import_module(request.param)


@pytest.fixture(params=["async", "sync"])
async def world(
    httpx: ModuleType, request: pytest.FixtureRequest, agent: SmallAgent, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[World]:
    monkeypatch.setenv("CONSUL_HTTP_ADDR", agent.address)
    monkeypatch.setattr(transports(httpx), "getproxies", dict)
    async with AsyncExitStack() as stack:
        yield World(httpx, agent, stack, request.param == "async")


async def never(request: Request) -> bytes:
    return await asyncio.Future[bytes]()


@pytest.mark.parametrize(
    ("url", "name"),
    [
        ("http://shop/a.b", ("shop", "")), ("https://My_Shop-1", ("my_shop-1", "")), ("http://shop.service.consul.", ("shop", "")),
        ("http://v1.2.shop.service.consul", ("shop", "v1.2")), ("http://example.com", None), ("http://shop:8080", None),
        ("http://localhost", None), ("http://127.0.0.1", None), ("http://[::1]", None), ("http://2130706433", None), ("http://shop.", None),
        ("http://shop.service.consul.example.com", None), ("http://shop:80", ("shop", "")), ("https://shop:443", ("shop", "")),
        ("https://shop:80", None),
    ],
)  # fmt: skip
def test_only_some_hosts_are_services(httpx: ModuleType, url: str, name: tuple[str, str] | None) -> None:
    assert service_in(httpx.URL(url).host, httpx.URL(url).port) == name


async def test_a_request_and_its_redirect_keep_the_name_of_the_service(world: World) -> None:
    shop = await world.instance(answer(status=307, Location="http://shop/b", **{"Set-Cookie": "a=1"}), OK)
    response = await world.ask("POST", "http://shop/a%2Fb?c=%26", content=b"x", follow_redirects=True)
    assert [(each.target, each.headers["host"], each.body) for each in shop.requests] == [
        ("/a%2Fb?c=%26", "shop", b"x"),
        ("/b", "shop", b"x"),
    ]
    assert (response.url, shop.requests[1].headers["cookie"], shop.connections["made"]) == ("http://shop/b", "a=1", 1)
    assert pickle.loads(pickle.dumps(response)).text == "whole"


async def test_any_request_that_was_not_sent_goes_to_another_instance(world: World) -> None:
    await world.dead(workers=3)
    await world.add(80, "127.0.0.999")
    shop = await world.instance(OK)
    assert (await world.ask("POST", **world.once())).text == "whole"
    assert shop.requests[0].body == b"once"


@pytest.mark.parametrize("failure", [Hangup, HALF, HALF_CHUNKED, answer(status=503)], ids=["hangup", "half", "half chunked", "503"])
async def test_an_idempotent_request_is_repeated_and_the_instance_avoided(world: World, failure: bytes) -> None:
    failing, shop = await world.instance(failure), await world.instance(OK, OK)
    response = await world.ask("PUT", content=b"x")
    assert (response.status_code, response.text, response.headers["By"], shop.requests[0].body) == (200, "whole", "the last", b"x")
    assert (await world.ask("POST")).text == "whole"
    assert len(failing.requests) == 1


async def test_what_may_have_arrived_is_not_repeated_unless_that_is_safe(httpx: ModuleType, world: World) -> None:
    failing, other = await world.instance(Hangup, HALF, Hangup, answer(status=503), answer(status=500)), await world.instance()
    world.open(avoid=0)
    for method, options in (("POST", {}), ("PATCH", {}), ("PUT", world.once())):
        with pytest.raises(httpx.TransportError, match=r"shop at 127\.0\.0\.1 port \d+: ") as error:
            await world.ask(method, **options)
        assert error.value.request.url == "http://shop/"
    assert [(await world.ask(method)).status_code for method in ("POST", "GET")] == [503, 500]
    with pytest.raises(httpx.ConnectError, match="the source"):
        await world.ask("POST", **world.once(httpx.ConnectError("the source")))
    assert (len(failing.requests), other.connections["made"]) == (5, 0)


async def test_a_request_that_kills_instances_reaches_only_three(httpx: ModuleType, world: World) -> None:
    shops = [await world.instance(reply) for reply in (Hangup, HALF, Hangup, OK)]
    with pytest.raises(httpx.TransportError):
        await world.ask()
    assert [len(shop.requests) for shop in shops] == [1, 1, 1, 0]


async def test_the_only_instance_is_asked_again_after_a_stale_connection_but_not_after_503(world: World) -> None:
    shop = await world.instance(OK, Hangup, OK, answer(status=503))
    assert [(await world.ask()).status_code for _ in range(3)] == [200, 200, 503]
    assert shop.connections["made"] == 2


async def test_half_an_answer_is_not_completed_by_one_with_another_status(httpx: ModuleType, world: World) -> None:
    await world.instance(HALF)
    await world.instance(answer(status=404))
    with pytest.raises(httpx.TransportError):
        await world.ask("DELETE")


async def test_a_timeout_is_repeated_only_at_another_instance(httpx: ModuleType, world: World) -> None:
    shops = [await world.instance(), await world.instance()]
    for shop in shops:
        shop.reply = never
    with pytest.raises(httpx.ReadTimeout, match="shop at"):
        await world.ask(timeout=httpx.Timeout(None, read=0.01))
    await until(lambda: [shop.connections["made"] for shop in shops] == [1, 1])


async def test_a_stream_is_not_read_ahead_and_not_repeated(httpx: ModuleType, agent: SmallAgent, client: Client) -> None:
    async with (
        AsyncExitStack() as stack,
        httpx.AsyncClient(transport=transports(httpx).AsyncTransport(client, verify=False), timeout=None) as http,
    ):
        world = World(httpx, agent, stack, is_async=True)
        shop, other = await world.instance(HALF_CHUNKED.replace(b"half", b"part")), await world.instance(OK)
        async with http.stream("GET", "http://shop/") as response:
            parts = response.aiter_bytes()
            assert await anext(parts) == b"part"
            shop.hang_up()
            with pytest.raises(httpx.TransportError):
                await anext(parts)
        assert other.requests == []
    assert await client.health.choose("shop")  # a client that was given stays open


async def test_a_request_waits_for_an_instance(world: World) -> None:
    world.open(wait="1h")
    asking = asyncio.ensure_future(world.ask("POST"))
    await until(lambda: len(world.agent.requests) >= 2)
    await world.dead()
    await world.instance(OK)
    assert (await asking).text == "whole"


async def test_failures_of_discovery_are_errors_of_httpx(httpx: ModuleType, world: World) -> None:
    with pytest.raises(httpx.ConnectError, match="no healthy instance of shop with the tag v2") as error:
        await world.ask(url="http://v2.shop.service.consul/")
    assert (type(error.value.__cause__), world.agent.requests[0].query["tag"]) == (NotFound, "v2")
    await world.dead()
    with pytest.raises(httpx.ConnectError, match="shop at"):
        await world.ask()

    async def refuse(request: Request) -> bytes:
        return answer(b"Permission denied", 403) if "secret" in request.path else await never(request)

    world.agent.reply = refuse
    for name, cause, timeout in (("secret", Forbidden, None), ("slow", NotReachable, 0.001)):
        with pytest.raises(httpx.ConnectError) as error:
            await world.ask(url=f"http://{name}/", timeout=timeout)
        assert type(error.value.__cause__) is cause


async def test_other_hosts_are_reached_as_without_the_transport(httpx: ModuleType, world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    server = await world.instance(OK, OK, OK, OK)
    assert (await world.ask(url=server.address)).text == "whole"
    monkeypatch.setattr(transports(httpx), "getproxies", lambda: {"http": server.address})
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    await world.ask(url="http://localhost:1/a")
    await world.ask(url=f"{server.address}/b")
    assert world.agent.requests == []
    await world.ask(url="http://shop/c")
    assert [request.target for request in server.requests] == ["/", "http://localhost:1/a", "/b", "/c"]


async def test_a_certificate_must_have_the_name_of_the_service(httpx: ModuleType, world: World, tmp_path: Path) -> None:
    authority = make_authority(utc_now(), 1)
    pair = make_certificate(authority, "server", utc_now(), 1, ["shop"])
    (tmp_path / "shop").write_bytes(pair.certificate + pair.key)
    theirs, ours = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    theirs.load_cert_chain(tmp_path / "shop")
    ours.load_verify_locations(cadata=authority.certificate.decode())
    await world.instance(OK, OK, tls=theirs)
    world.open(verify=ours)
    assert (await world.ask(url="https://shop/")).text == "whole"
    with pytest.raises(httpx.ConnectError, match="not valid for 'bank'"):  # although a connection to its address is open
        await world.ask(url="https://bank/")


async def test_an_instance_may_have_an_address_of_ipv6(world: World) -> None:
    shop = SmallAgent()
    shop.script(OK)
    try:
        server = await asyncio.start_server(shop.serve, "::1", 0)
    except OSError:
        pytest.skip("needs IPv6")
    async with server:
        await world.add(server.sockets[0].getsockname()[1], "::1")
        assert (await world.ask()).text == "whole"
        await world.close()


async def test_closing_ends_all_connections(world: World) -> None:
    shop = await world.instance(OK)
    await world.ask()
    await world.close()
    await until(lambda: shop.connections["open"] == world.agent.connections["open"] == 0)


async def test_closing_does_not_repeat_a_request_under_way(httpx: ModuleType, agent: SmallAgent, client: Client) -> None:
    async with AsyncExitStack() as stack:
        world = World(httpx, agent, stack, is_async=True)
        shop, _ = await world.instance(), await world.instance(OK)
        shop.reply = never
        world.open(client=client)
        asking = asyncio.ensure_future(world.ask())
        await until(lambda: shop.requests)
        await world.close()
        with pytest.raises(httpx.TransportError):
            await asking


async def test_a_client_of_a_module_serves_one_event_loop_after_the_other(
    httpx: ModuleType, agent: SmallAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As under Starlette's ``TestClient``."""
    http = httpx.AsyncClient(transport=transports(httpx).AsyncTransport(verify=False), timeout=None)
    monkeypatch.setenv("CONSUL_HTTP_ADDR", agent.address)
    async with AsyncExitStack() as stack, http:
        await World(httpx, agent, stack, is_async=True).instance(OK, OK)
        for _ in range(2):
            assert (await asyncio.to_thread(asyncio.run, http.get("http://shop/"))).text == "whole"


def test_wrong_arguments_are_named(httpx: ModuleType) -> None:
    with pytest.raises(BadSetting, match=r"client: expected rostra\.client\.sync\.Client, not "):
        transports(httpx).Transport(Client())
    with pytest.raises(BadSetting, match=r"client: expected rostra\.client\.Client, not "):
        transports(httpx).AsyncTransport(sync.Client())
    with pytest.raises(BadSetting, match="tries: expected at least 1"):
        transports(httpx).Transport(tries=0)
    with pytest.raises(TypeError, match="verfy"):
        transports(httpx).Transport(verify=False, verfy=False)


async def test_a_connection_that_uvloop_loses_at_once_counts_as_none(
    httpx: ModuleType, agent: SmallAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As when an instance is killed while its kernel accepts the connection."""
    lost: list[Any] = []
    connect = anyio.connect_tcp

    async def lose_the_first(**where: Any) -> Any:
        stream = await connect(**where)
        if not lost:
            lost.append(stream._transport)
            lost[0].abort()
            await asyncio.sleep(0)
        return stream

    monkeypatch.setattr(anyio, "connect_tcp", lose_the_first)

    async def post() -> Any:
        async with (
            Client(agent.address) as client,
            httpx.AsyncClient(transport=transports(httpx).AsyncTransport(client, verify=False)) as http,
        ):
            return await http.post("http://shop/", timeout=None)

    async with AsyncExitStack() as stack:
        world = World(httpx, agent, stack, is_async=True)
        await world.instance()
        await world.instance(OK)
        assert (await asyncio.to_thread(uvloop.run, post())).text == "whole"


async def test_a_mount_takes_a_host_without_a_dot_from_the_transport(httpx: ModuleType, agent: SmallAgent, client: Client) -> None:
    mounts = {"all://nginx": httpx.MockTransport(lambda request: httpx.Response(204))}
    async with httpx.AsyncClient(transport=transports(httpx).AsyncTransport(client, verify=False), mounts=mounts) as http:
        assert (await http.get("http://nginx:80/")).status_code == 204
    assert agent.requests == []


@pytest.mark.parametrize("url", ["http://shop/", "http://127.0.0.1:1/"])
async def test_a_client_of_the_other_library_learns_which_transport_it_needs(httpx: ModuleType, url: str) -> None:
    other = import_module("httpx2" if httpx.__name__ == "httpx" else "httpx")
    advice = r"httpx2 from rostra\.client\.httpx2"
    with other.Client(transport=transports(httpx).Transport(verify=False)) as http, pytest.raises(TypeError, match=advice):
        http.get(url)
    async with other.AsyncClient(transport=transports(httpx).AsyncTransport(verify=False)) as http:
        with pytest.raises(TypeError, match=advice):
            await http.get(url)


def test_the_declarations_for_httpx2_have_the_arguments_of_the_source() -> None:
    def arguments(library: str) -> dict[str, str]:
        module = import_module(f"rostra.client.{library}")
        classes = [each for each in ast.walk(ast.parse(Path(module.__file__).read_text())) if isinstance(each, ast.ClassDef)]
        methods = [(each.name, method) for each in classes if each.name in module.__all__ for method in each.body]
        return {name: ast.unparse(method.args) for name, method in methods if getattr(method, "name", "") == "__init__"}

    assert arguments("httpx2") == arguments("httpx") != {}
