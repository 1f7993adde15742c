"""Machines without an agent: listeners in the test's own network namespace, and their registrations."""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Generator
from dataclasses import dataclass, field

from tests.interop.stack.isolation import in_namespaces, own_directory

from ..harness.http import Api, Json

ALLOW = "127.0.70.0/24"
INSIDE = "127.0.70.1"
OK = b"HTTP/1.1 200 OK\r\n\r\n"


def isolated(test: Callable[..., None]) -> Callable[..., None]:
    return in_namespaces(test, lambda: None)


@dataclass
class Target:
    """``response`` is None while requests hang. ``calls`` counts the connections, and ``ended`` those that are over."""

    host: str
    port: int = 0
    response: bytes | None = OK
    calls: int = 0
    ended: int = 0
    server: asyncio.Server = field(init=False)

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.calls += 1
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
            while await reader.read(4096):
                if self.response is not None:
                    writer.write(self.response)
                    break
        self.ended += 1


class Targets:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.all: list[Target] = []

    def open(self, host: str = INSIDE, port: int = 0, response: bytes | None = OK) -> Target:
        target = Target(host, port, response)
        target.server = asyncio.run_coroutine_threadsafe(asyncio.start_server(target.serve, host, port), self._loop).result()
        target.port = target.server.sockets[0].getsockname()[1]
        self.all.append(target)
        return target

    def close(self, target: Target) -> None:
        self._loop.call_soon_threadsafe(target.server.close)


@contextlib.contextmanager
def listening() -> Generator[Targets]:
    own_directory()
    with asyncio.Runner() as runner:
        loop = runner.get_loop()
        thread, targets = threading.Thread(target=loop.run_forever), Targets(loop)
        thread.start()
        try:
            yield targets
        finally:
            for target in targets.all:
                targets.close(target)
            loop.call_soon_threadsafe(loop.stop)
            thread.join()


def register(api: Api, node: str, status: str = "passing", meta: Json = None, **definition: Json) -> None:
    """The node gets a service of the same name, with the check ``port``."""
    check = {"Name": "port", "ServiceID": node, "Status": status, "Definition": {"Interval": "1s", **definition}}
    api.register(node, INSIDE, NodeMeta={"external-node": "true", **(meta or {})}, Service={"Service": node}, Check=check)


def shown(api: Api, node: str) -> Json:
    """The check of ``register``, as the console has it."""
    (row,) = api.get(f"/v1/console/instances?node={node}").json()["rows"]
    return next(check for check in row["checks"] if check["id"] == "port")
