"""An application that uses its client before a fork, and then in both processes. ``CLIENT`` is sync, gevent, async or same-loop."""

import os

KIND = os.environ["CLIENT"]
if KIND == "gevent":
    from gevent import monkey

    monkey.patch_all()

import asyncio  # noqa: E402
import gc  # noqa: E402
import sys  # noqa: E402
import time  # noqa: E402

from rostra.client import Client, sync  # noqa: E402

IS_ASYNC = KIND in ("async", "same-loop")
PARENT = os.getpid()
client = (Client if IS_ASYNC else sync.Client)(timeout=20)
loops = {}


def run(result):
    if not IS_ASYNC:
        return result
    owner = PARENT if KIND == "same-loop" else os.getpid()
    if owner not in loops:
        loops[owner] = asyncio.new_event_loop()
    return loops[owner].run_until_complete(result)


def use():
    key, value = f"fork/{os.getpid()}", os.urandom(8)
    assert run(client.keys.put(key, value))
    assert run(client.keys.get(key)).value == value
    gc.collect()


def app(environ, start_response):
    use()
    start_response("200 OK", [])
    return [b"used"]


use()

if __name__ == "__main__":
    run(client.health.choose("consul"))  # starts a watch
    for child_does in ("nothing", "use", "close"):
        if (child := os.fork()) == 0:
            if child_does == "use":
                use()
            if child_does == "close":
                run(client.close())
            time.sleep(0.2)  # under gevent, the parent's greenlets run here
            sys.exit()
        while not (ended := os.waitpid(child, 0 if KIND == "same-loop" else os.WNOHANG))[0]:
            use()
        assert ended[1] == 0
        use()
    run(client.close())
