"""The smallest applications, which start quickly. One waits half a minute for clients, so that a test sees if that is cut short."""

import os
import time

from rostra.client.serving import asgi, wsgi


def block_until_released():
    """Blocks the event loop until the file ``released`` is in the working directory."""
    while not os.path.exists("released"):
        time.sleep(0.1)


async def page(scope, receive, send):
    if scope["type"] == "lifespan":
        while True:
            message = await receive()
            await send({"type": f"{message['type']}.complete"})
            if message["type"] == "lifespan.shutdown":
                return
    if scope["path"] == "/stuck":
        block_until_released()
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"2")]})
    await send({"type": "http.response.body", "body": b"ok"})


def old_page(environ, start_response):
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]


app = asgi.registered(page, "shop", wait=30, ttl=1)
post_worker_init = wsgi.registered("shop")
"""This file is gunicorn's configuration too."""
