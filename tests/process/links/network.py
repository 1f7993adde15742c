"""The network between a reader and a provider: TCP relays on loopback addresses, which can delay or hold all traffic."""

import asyncio
import contextlib
import threading
from collections.abc import Coroutine, Iterable
from functools import partial
from typing import Any, Final

CHUNK_BYTES: Final = 65_536
CHUNKS_IN_FLIGHT: Final = 256
LIMIT_S: Final = 30.0


class Network:
    """Relays on their own event loop. A reader uses them through ``rostra link add -servers``, as it would use a NAT gateway."""

    def __init__(self) -> None:
        self.round_trip_s = 0.0
        self._is_open = asyncio.Event()
        self._is_open.set()
        self._listeners: dict[tuple[str, int], asyncio.Server] = {}
        self._connections: set[asyncio.Task[None]] = set()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="link relays", daemon=True)
        self._thread.start()

    def expose(self, host: str, ports: Iterable[int]) -> str:
        """Returns the address whose ports lead to those of the host."""
        outside = f"127.0.34.{host.rpartition('.')[2]}"
        for port in ports:
            if (outside, port) not in self._listeners:
                self._listeners[outside, port] = self._run(asyncio.start_server(partial(self._accept, host, port), outside, port))
        return outside

    def cut(self) -> None:
        """Holds all traffic. As in a real partition, neither side is notified."""
        self._loop.call_soon_threadsafe(self._is_open.clear)
        self._run(asyncio.sleep(0))

    def heal(self) -> None:
        self._loop.call_soon_threadsafe(self._is_open.set)

    def close(self) -> None:
        self._run(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(LIMIT_S)
        self._loop.close()

    def _run(self, work: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(LIMIT_S)

    async def _close(self) -> None:
        for listener in self._listeners.values():
            listener.close()
        for task in self._connections:
            task.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)
        await asyncio.sleep(0)  # transports close in the next iteration of the loop

    def _accept(self, host: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._relay(host, port, reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)
        task.add_done_callback(lambda _: writer.transport.abort())

    async def _relay(self, host: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(self.round_trip_s)  # the TCP handshake
        await self._is_open.wait()
        try:
            far_reader, far_writer = await asyncio.open_connection(host, port)
        except OSError:
            return
        try:
            async with asyncio.TaskGroup() as tasks:
                for source, target in ((reader, far_writer), (far_reader, writer)):
                    in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(CHUNKS_IN_FLIGHT)
                    tasks.create_task(self._receive(source, in_flight))
                    tasks.create_task(self._deliver(in_flight, target))
        except* OSError:
            pass
        finally:
            far_writer.transport.abort()

    async def _receive(self, source: asyncio.StreamReader, in_flight: asyncio.Queue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            while data := await source.read(CHUNK_BYTES):
                await in_flight.put((self._loop.time() + self.round_trip_s / 2, data))
        await in_flight.put((0.0, b""))

    async def _deliver(self, in_flight: asyncio.Queue[tuple[float, bytes]], target: asyncio.StreamWriter) -> None:
        while True:
            due, data = await in_flight.get()
            await asyncio.sleep(due - self._loop.time())
            await self._is_open.wait()
            if not data:
                target.write_eof()
                return
            target.write(data)
            await target.drain()
