"""A container engine on a Unix socket that gives answers recorded from Podman 4.3. The recorded containers were started with:

web           -p 8080:80 -l SERVICE_NAME=web -l SERVICE_CHECK_HTTP=/health -e SERVICE_PASSWORD=hunter2
many          --network shop -p 127.0.0.1:9000:9000 -p 5353:53/udp -p 10.77.0.11:8443:443 --expose 7000
host          --network host --expose 6379 -e SERVICE_NAME=cache
sick          -p 81 -l SERVICE_NAME=sick --health-cmd "test -e /well"
shop-front-1  by Compose, with the ports 80 and 9090, and Traefik's labels for 80
"""

import asyncio
import contextlib
import copy
import hashlib
import json
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Any

RECORDED: dict[str, Any] = dict(map(json.loads, Path(__file__).with_name("podman-4.3.jsonl").read_text().splitlines()))


def recorded(name: str, labels: dict[str, str] | None = None) -> dict[str, Any]:
    """Returns an inspection, with further labels."""
    found = copy.deepcopy(RECORDED[name])
    found["Config"]["Labels"] |= labels or {}
    return found


def id_of(name: str) -> str:
    return hashlib.sha256(name.encode()).hexdigest()


class RecordedEngine:
    def __init__(self) -> None:
        self.containers: dict[str, dict[str, Any]] = {}
        self.statuses: dict[str, int] = {}
        """Failures, by path. 0: no response."""
        self.may_response = asyncio.Event()
        """While it is clear, finished answers are held back."""
        self.may_response.set()
        self.asked: list[str] = []
        self.streams: set[asyncio.StreamWriter] = set()

    def add(self, name: str, labels: dict[str, str] | None = None) -> dict[str, Any]:
        self.containers[id_of(name)] = recorded("web", labels) | {"Id": id_of(name), "Name": f"/{name}"}
        return self.containers[id_of(name)]

    def announce(self, action: str, name: str, **attributes: str) -> None:
        event = copy.deepcopy(RECORDED[action])
        event["id"] = event["Actor"]["ID"] = id_of(name)
        event["Actor"]["Attributes"] |= attributes
        line = json.dumps(event).encode() + b"\n"
        for writer in self.streams:
            writer.write(b"%x\r\n%s\r\n" % (len(line), line))

    @contextlib.asynccontextmanager
    async def serving(self, path: Path) -> AsyncGenerator[None]:
        tasks: list[asyncio.Task[None]] = []
        async with await asyncio.start_unix_server(lambda *streams: tasks.append(asyncio.create_task(self._answer(*streams))), path):
            try:
                yield
            finally:
                await asyncio.sleep(0)
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            method, path = (await reader.readuntil(b"\r\n\r\n")).decode().split()[:2]
            self.asked.append(f"{method} {path.partition('?')[0]}")
            if path.startswith("/events"):
                writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                self.streams.add(writer)
            elif self.statuses.get(path) != 0:
                found = self._list() if path == "/containers/json" else self.containers.get(path.split("/")[2])
                status, body = self.statuses.get(path, 404 if found is None else 200), json.dumps(found).encode()
                await self.may_response.wait()
                writer.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))
            await reader.read()
        finally:
            self.streams.discard(writer)
            writer.transport.abort()

    def _list(self) -> list[dict[str, Any]]:
        return [RECORDED["listed"] | {"Id": each["Id"], "Labels": each["Config"]["Labels"]} for each in self.containers.values()]
