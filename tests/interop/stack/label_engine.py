"""A stand-in for Docker's engine, whose containers are listeners on loopback addresses. Use it only in an ``@isolated`` test."""

import asyncio
import contextlib
import hashlib
import itertools
import json
import re
import socket
import threading
from collections.abc import Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from .label_cases import OVERLAY, Box

PRIVATE: Final = " privately"
"""Ends the response of a listener that no other machine could reach."""
_REDIRECT: Final = b"HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 0\r\n\r\n"


class Listeners:
    """Each answers with its name, and an HTTP request also with its path. ``checked`` has those that were asked for ``/health``."""

    def __init__(self) -> None:
        self.checked: set[str] = set()
        self._open: list[asyncio.Server | asyncio.BaseTransport] = []
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def call[Result](self, work: Coroutine[Any, Any, Result]) -> Result:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def add(self, name: str, address: str, port: str, note: str = "") -> None:
        """Listens in the network namespace of the calling thread."""
        number, protocol = port.split("/")
        bound = socket.socket(type=socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind((address, int(number)))
        if protocol == "udp":
            self._open.append(self.call(self._loop.create_datagram_endpoint(partial(_Datagrams, name + note), sock=bound))[0])
        else:
            self._open.append(self.call(asyncio.start_server(partial(self._answer, name, note, self.checked), sock=bound)))

    async def clear(self) -> None:
        while self._open:
            self._open.pop().close()
        self.checked = set()  # a connection that is still open must not count for the next case

    async def _answer(self, name: str, note: str, checked: set[str], reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            path = await _path(reader)
            if path == "/health":
                checked.add(name + note)
            writer.write(_REDIRECT if path == "/moved" else _response(200, f"{name} {path}{note}"))


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, text: str) -> None:
        self._text = text

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self._transport.sendto(self._text.encode(), addr)


class StandIn:
    """``socket`` shows all containers. ``machines`` has the address of each machine, and a socket that shows only its own."""

    def __init__(self, directory: Path, machines: int = 1) -> None:
        self.listeners = Listeners()
        self.socket = directory / "all.sock"
        self.machines = [(f"127.0.0.{number + 2}", directory / f"{number}.sock") for number in range(machines)]
        self._containers: dict[str, dict[str, Any]] = {}
        self._streams: dict[asyncio.StreamWriter, int | None] = {}
        self._numbers = itertools.count(1)
        for machine, path in [(None, self.socket), *enumerate(path for _, path in self.machines)]:
            self.listeners.call(asyncio.start_unix_server(partial(self._answer, machine), path))
            path.chmod(0o666)

    def start(self, boxes: Sequence[Box]) -> None:
        started = dict(self._containers)
        for box in boxes:
            inspection = self._start(box, {each["Name"][1:]: key for key, each in started.items()})
            started[inspection["Id"]] = inspection
        self.listeners.call(self._change(started))

    def clear(self) -> None:
        self.listeners.call(self._change({}))
        self.listeners.call(self.listeners.clear())

    def _start(self, box: Box, ids: dict[str, str]) -> dict[str, Any]:
        number = next(self._numbers)
        address = f"127.1.{number // 250}.{number % 250 + 1}"
        bindings: dict[str, Any] = dict.fromkeys(() if box.holder else box.ports)
        for port in bindings:
            name = f"{box.name}:{port}"
            self.listeners.add(name, address, port, "" if box.network == OVERLAY else PRIVATE)
            if host := box.ports[port]:
                outer = 10_000 + next(self._numbers)
                bindings[port] = [{"HostIp": host, "HostPort": str(outer)}]
                bind_host, note = (self.machines[box.machine][0], "") if host == "0.0.0.0" else (host, PRIVATE)
                self.listeners.add(name, bind_host, f"{outer}/{port[-3:]}", note)
        return {
            "Id": hashlib.sha256(str(number).encode()).hexdigest(),
            "Name": f"/{box.name}",
            "Machine": box.machine,
            "State": {"Status": "running", "Running": True},
            "Config": {"Image": "localhost/busybox:latest", "Labels": box.labels, "ExposedPorts": {port: {} for port in box.ports}},
            "HostConfig": {"NetworkMode": f"container:{ids[box.holder]}" if box.holder else box.network},
            "NetworkSettings": {"Ports": bindings, "Networks": {} if box.holder else {box.network: {"IPAddress": address}}},
        }

    async def _change(self, containers: dict[str, dict[str, Any]]) -> None:
        before, self._containers = self._containers, containers
        for number, key in enumerate(before.keys() ^ containers.keys()):
            line = json.dumps({"Type": "container", "Action": "die" if key in before else "start", "Actor": {"ID": key}}).encode() + b"\n"
            for writer, machine in self._streams.items():
                if machine is None and number:  # Traefik inspects all containers after each event
                    continue
                writer.write(b"%x\r\n%s\r\n" % (len(line), line))

    @property
    def is_followed(self) -> bool:
        """Whether Traefik and all agents read the events."""
        return len(self._streams) > len(self.machines)

    async def _answer(self, machine: int | None, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            path = re.sub(r"^/v[0-9.]+|\?.*", "", await _path(reader))
            if path == "/events":
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n")
                self._streams[writer] = machine
                try:
                    await reader.read()
                finally:
                    del self._streams[writer]
                return
            shown = {key: each for key, each in self._containers.items() if machine in (None, each["Machine"])}
            responses = {
                "/_ping": "OK",
                "/version": {"ApiVersion": "1.44"},
                "/networks": [{"Name": OVERLAY, "Driver": "overlay"}, {"Name": "narrow", "Driver": "bridge"}],
                "/containers/json": [{"Id": key} for key in shown],
                **{f"/containers/{key}/json": each for key, each in shown.items()},
            }
            writer.write(_response(200 if path in responses else 404, json.dumps(responses.get(path, {}))))


async def _path(reader: asyncio.StreamReader) -> str:
    return (await reader.readuntil(b"\r\n\r\n")).decode().split()[1]


def _response(status: int, body: str) -> bytes:
    return f"HTTP/1.1 {status} X\r\nApi-Version: 1.44\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
