"""Injects faults into a test agent: jumps of the wall clock, and network partitions. It runs inside the agent's process, so it needs no
privileges.

The agent reads commands from standard input, which is a socket. Each is one JSON object on a line, and is acknowledged once it is applied:

``{"clock_s": 60}`` sets the wall clock a minute ahead of the system's.

``{"datagrams": […], "connections": […]}`` lists the endpoints, each as ``[host, port]``, to which datagrams and connections are blocked.

Only this module changes how an agent runs; the product has no switch for it that could be set by mistake.

Partitions do not affect the connections of the application under test. Certificates and gRPC deadlines use the system clock.
"""

import asyncio
import json
import socket
import sys
import time
from types import ModuleType
from typing import Any, Final

import uvloop

_MAX_COMMAND_BYTES: Final = 1 << 16
_READ_BYTES: Final = 1 << 16

type Endpoint = tuple[str, int]


class _Clock:
    """The wall clock, ``ahead_ns`` ahead of the system's."""

    def __init__(self) -> None:
        self.ahead_ns = 0
        self._system = time.time_ns

    def time(self) -> float:
        return self.time_ns() / 1e9

    def time_ns(self) -> int:
        return self._system() + self.ahead_ns


_clock = _Clock()


def install_clock() -> None:
    """Replaces the system's wall clock. Must run before rostra's modules are imported, because they keep references to the time
    functions."""
    import grpc.aio  # noqa: F401 - its modules are changed below

    system = ModuleType("time")
    vars(system).update(vars(time))
    for name, module in tuple(sys.modules.items()):
        if name.startswith("grpc") and getattr(module, "time", None) is time:
            setattr(module, "time", system)  # gRPC compares deadlines with the system's clock in its C core
    setattr(time, "time", _clock.time)
    setattr(time, "time_ns", _clock.time_ns)


class _Network:
    """The endpoints that this agent cannot reach. A connection needs both directions, so it also stalls if only one of them is blocked."""

    def __init__(self) -> None:
        self.datagrams: frozenset[Endpoint] = frozenset()
        self._connections: frozenset[Endpoint] = frozenset()
        self._changed = asyncio.Event()

    def cut(self, datagrams: frozenset[Endpoint], connections: frozenset[Endpoint]) -> None:
        self.datagrams, self._connections = datagrams, connections
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_until_reachable(self, endpoint: Endpoint) -> None:
        """Waits while ``endpoint`` is blocked. As with lost packets, nothing fails and nothing arrives."""
        while endpoint in self._connections:
            await self._changed.wait()


_network = _Network()


class _Loop(uvloop.Loop):
    """An event loop whose datagrams and new connections are subject to the partitions in ``_network``."""

    async def create_connection(self, protocol_factory: Any, host: Any = None, port: Any = None, **options: Any) -> Any:
        await _network.wait_until_reachable((host, port))
        return await super().create_connection(protocol_factory, host, port, **options)

    async def create_datagram_endpoint(self, protocol_factory: Any, *arguments: Any, **options: Any) -> Any:
        def create() -> Any:
            protocol = protocol_factory()
            connected = protocol.connection_made
            protocol.connection_made = lambda transport: connected(_Datagrams(transport))
            return protocol

        return await super().create_datagram_endpoint(create, *arguments, **options)


class _Datagrams:
    """A datagram transport that drops the packets to blocked endpoints."""

    def __init__(self, transport: asyncio.DatagramTransport) -> None:
        self._transport = transport

    def sendto(self, data: bytes, address: Endpoint | None = None) -> None:
        if address not in _network.datagrams:
            self._transport.sendto(data, address)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)


def install_network() -> None:
    """Makes gRPC connections subject to partitions. gRPC opens its connections itself, so each is routed through a relay in this process,
    which listens on the IP address of its target."""
    from rostra.agent.tls import connector

    connect = vars(connector)["connect"]

    def connect_by_relay(target: str, *options: Any) -> Any:
        return connect(target if target.startswith("unix:") else _relay(target), *options)

    setattr(connector, "connect", connect_by_relay)


_relays: dict[str, tuple[str, asyncio.Task[None]]] = {}


def _relay(target: str) -> str:
    """Returns the address of the relay to ``target``."""
    if target not in _relays:
        host, _, port = target.rpartition(":")
        host = host.strip("[]")
        listener = socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        address = f"{target.rpartition(':')[0]}:{listener.getsockname()[1]}"
        _relays[target] = address, asyncio.get_running_loop().create_task(_serve(listener, (host, int(port))), name=f"relay to {target}")
    return _relays[target][0]


async def _serve(listener: socket.socket, target: Endpoint) -> None:
    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        target_writer: asyncio.StreamWriter | None = None
        try:
            target_reader, target_writer = await asyncio.open_connection(*target)
            await asyncio.gather(_forward(reader, target_writer, target), _forward(target_reader, writer, target))
        except OSError:
            pass  # both ends see a closed connection
        finally:
            for end in (writer, target_writer):
                if end is not None:
                    end.transport.abort()

    async with await asyncio.start_server(accept, sock=listener) as server:
        await server.serve_forever()


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, target: Endpoint) -> None:
    while data := await reader.read(_READ_BYTES):
        await _network.wait_until_reachable(target)
        writer.write(data)
        await writer.drain()
    writer.write_eof()


def accept_commands() -> None:
    """Makes this new agent process read fault commands from standard input as soon as its event loop exists."""

    def create_loop() -> asyncio.AbstractEventLoop:
        loop = _Loop()
        commands = socket.socket(fileno=0)
        commands.setblocking(False)
        loop.add_reader(commands, _read_commands, loop, commands, bytearray())
        return loop

    setattr(uvloop, "new_event_loop", create_loop)


def _read_commands(loop: asyncio.AbstractEventLoop, commands: socket.socket, incomplete: bytearray) -> None:
    text = commands.recv(_MAX_COMMAND_BYTES)
    if not text:
        loop.remove_reader(commands)
        return
    *lines, rest = (incomplete + text).split(b"\n")
    incomplete[:] = rest
    for line in lines:
        _apply(json.loads(line))
        commands.send(b"done")


def _apply(command: dict[str, Any]) -> None:
    if "clock_s" in command:
        _clock.ahead_ns = round(command["clock_s"] * 1e9)
    else:
        datagrams, connections = (frozenset((host, port) for host, port in command[kind]) for kind in ("datagrams", "connections"))
        _network.cut(datagrams, connections)
