"""A WSGI application that uses the client at import. ``AT_IMPORT`` adds a held ``lock``, or a ``watch`` in a greenlet."""

import os

if os.environ["AT_IMPORT"] == "watch":
    from gevent import monkey

    monkey.patch_all()

import json
import threading
from collections.abc import Callable

from rostra.client.sync import Client

client = Client(timeout=None)
watched: dict[str, str] = {}


def application(environ: object, start_response: Callable[..., object]) -> list[bytes]:
    if os.environ["AT_IMPORT"] == "watch":
        colour = watched["colour"]
    else:
        with client.lock(f"workers/{os.urandom(8).hex()}"):
            client.health.choose("consul")
        colour = client.keys.settings("shop/")["colour"]
    start_response("200 OK", [])
    return [json.dumps([os.getpid(), colour]).encode()]


def watch(has_started: threading.Event) -> None:
    for entry in client.keys.watch_one("shop/colour"):
        assert entry is not None
        watched["colour"] = entry.value.decode()
        has_started.set()


if os.environ["AT_IMPORT"] == "watch":
    started = threading.Event()
    threading.Thread(target=watch, args=(started,), daemon=True).start()
    started.wait()
if os.environ["AT_IMPORT"] == "lock":
    client.lock("master").__enter__()
client.health.choose("consul")
client.keys.settings("shop/")
