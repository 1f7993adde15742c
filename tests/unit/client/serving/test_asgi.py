"""The application behaves as without ``registered``."""

import asyncio
import inspect
from collections.abc import Iterable
from typing import Any

from rostra.client import Client
from rostra.client.serving import asgi


async def call(app: Any, scope: dict[str, Any], messages: Iterable[str] = ()) -> list[dict[str, Any]]:
    """What the application sends, when it receives ``messages``."""
    received, sent = iter(messages), []

    async def receive() -> dict[str, Any]:
        return {"type": next(received)}

    async def send(message: dict[str, Any]) -> None:
        sent.append(message)

    await app(scope, receive, send)
    return sent


async def hello(scope: dict[str, Any], receive: Any, send: Any) -> None:
    if scope["type"] == "lifespan":
        for _ in range(2):
            message = await receive()
            await send({"type": f"{message['type']}.complete"})
    else:
        await send({"type": "http.response.start", "status": 200, "headers": [(b"Connection", b"keep-alive"), (b"a", b"b")]})


NOBODY = Client("unix:///nowhere")
LIFE = ["lifespan.startup", "lifespan.shutdown"]
LIFESPAN = {"type": "lifespan", "asgi": {"version": "3.0"}}
REQUEST = {"type": "http", "http_version": "1.1"}


async def test_without_a_server_nothing_is_registered_and_the_end_is_not_held_up() -> None:
    """As in a test client, which runs the application without a port."""
    app = asgi.registered(hello, "web", client=NOBODY)
    async with asyncio.timeout(1):
        assert await call(app, LIFESPAN, LIFE) == [{"type": f"{step}.complete"} for step in LIFE]


async def test_clients_are_asked_not_to_use_their_connections_again_once_the_instance_leaves() -> None:
    app = asgi.registered(hello, "web", client=NOBODY)
    (before,) = await call(app, REQUEST)
    await call(app, LIFESPAN, LIFE)
    (after,) = await call(app, REQUEST)
    assert (before["headers"], after["headers"]) == (
        [(b"Connection", b"keep-alive"), (b"a", b"b")],
        [(b"a", b"b"), (b"connection", b"close")],
    )
    (http2,) = await call(app, {**REQUEST, "http_version": "2"})
    assert http2["headers"] == before["headers"]  # which has no such header (RFC 9113, section 8.2.2)


class Shop:
    """Has slots, as Litestar's applications."""

    __slots__ = ("title",)

    async def __call__(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        await hello(scope, receive, send)


async def test_an_object_keeps_its_class_and_its_attributes() -> None:
    shop = Shop()
    app = asgi.registered(asgi.registered(shop, "web"), "admin")
    app.title = "Shop"
    assert (isinstance(app, Shop), shop.title, app.__doc__, repr(app), dir(app)) == (True, "Shop", Shop.__doc__, repr(shop), dir(shop))
    assert {shop: "found"}[app] == "found"
    del app.title
    assert not hasattr(shop, "title")
    assert inspect.iscoroutinefunction(app.__call__), "by this, servers know ASGI 3"
    assert await call(app, REQUEST) == await call(shop, REQUEST)


def test_a_function_stays_a_function() -> None:
    app = asgi.registered(hello, "web")
    assert (inspect.iscoroutinefunction(app), app.__name__) == (True, "hello")
