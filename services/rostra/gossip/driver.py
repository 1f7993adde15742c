"""Runs one gossip state machine (``Core``) on asyncio: passes it packets, streams and the time, and performs the I/O that it requests.

The core needs no lock: all its methods are called on the one event loop, never across an await. Datagrams are passed to the core directly.
Their only queue is the buffer of the socket, which is bounded and drops datagrams when it is full.
"""

import asyncio
import math
import os
import socket
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from rostra.common.net.accepting import Acceptor, as_streams
from rostra.common.net.port_budgets import budget_of
from rostra.connecting.streams import write_if_open
from rostra.gossip.core import Core
from rostra.gossip.effects import CoreEvent, OpenStream
from rostra.gossip.swim.admission import Networks
from rostra.gossip.transport import PacketSocket
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.envelope import Envelope
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.messages import StreamMessage
from rostra.gossip.wire.streams import StreamDecoder

INVALID_RESPONSE: Final = "invalid response"
NO_RESPONSE: Final = "connection closed without a response"
TIMED_OUT: Final = "timed out waiting for a response"

_INBOUND_STREAMS_MAX: Final = 128
_OUTBOUND_STREAMS_MAX: Final = 64
_BUFFERED_BYTES_MAX: Final = 64 * 1024 * 1024
"""Limit on the incomplete messages of all streams together."""

_READ_BYTES: Final = 64 * 1024
_DECODE_IN_LOOP_BYTES: Final = 16 * 1024


class Driver:
    """Runs one core. ``on_events`` is called on the event loop with the core's events, in order. It must not call the core."""

    def __init__(
        self,
        core: Core,
        envelope: Envelope,
        sockets: tuple[socket.socket, socket.socket],
        on_events: Callable[[Sequence[CoreEvent]], None],
        networks: Networks,
        port_name: str,
    ) -> None:
        self.counters: Counter[str] = Counter()
        self.on_tick: Callable[[float], None] = lambda now: None
        """Called after each tick of the core: with each probe, and at least every few seconds."""
        self._core = core
        self._envelope = envelope
        """Adds and removes the pool's label and encryption."""
        self._sockets = sockets
        self._on_events = on_events
        self._networks = networks
        """Returns whether datagrams from an IP address are accepted."""
        self._port_name = port_name
        self._loop = asyncio.get_running_loop()
        self._failure: asyncio.Future[None] = self._loop.create_future()
        self._packets: PacketSocket | None = None
        self._is_closed = False
        self._tasks: asyncio.TaskGroup | None = None
        self._timer: asyncio.Handle | None = None
        self._timer_at = math.inf
        self._inbound_streams = 0
        self._buffered_bytes = 0
        self._outbound_streams = 0

    async def run(self, ready: asyncio.Event) -> None:
        """Serves until cancelled. Raises any error that the core raises."""
        udp, tcp = self._sockets
        server: Acceptor | None = None
        async with asyncio.TaskGroup() as self._tasks:
            try:
                self._packets = await PacketSocket.open(udp, self._on_packet, self.counters)
                server = Acceptor(self._port_name, tcp, as_streams(self._on_connection, _READ_BYTES))
                self._flush()
                ready.set()
                await self._failure
            finally:  # inside the task group: no task may start while the group waits for its last tasks
                self._is_closed = True
                if self._timer is not None:
                    self._timer.cancel()
                if self._packets is not None:
                    self._packets.close()
                if server is not None:
                    server.close()
                tcp.close()

    def command[Result](self, run: Callable[[float], Result]) -> Result:
        """Calls ``run`` with the current time, then performs the effects of the core. Errors of ``run`` are raised to the caller."""
        result = run(self._loop.time())
        self._flush()
        return result

    # Inputs

    def _on_packet(self, data: bytes, source: Address) -> None:
        if self._packets is None:
            return  # it arrived while the sockets were opening; datagrams may be lost
        self.counters["packets_received"] += 1
        if not self._networks(source.ip):
            self._core.refused[Reason.NOT_ADMITTED] += 1
            return
        self._input(lambda now: self._core.receive_packet(data, source, now))

    def _on_timer(self) -> None:
        self._timer, self._timer_at = None, math.inf
        self._input(self._core.tick)
        self.on_tick(self._loop.time())

    def _input(self, step: Callable[[float], None]) -> None:
        try:
            self.command(step)
        except Exception as error:  # a bug: ``run`` raises it
            if not self._failure.done():
                self._failure.set_exception(error)

    # Outputs

    def _flush(self) -> None:
        output = self._core.take_output()
        if self._is_closed:
            return
        if output.events:
            self._on_events(output.events)
        self._send_packets(output.packets)
        for stream in output.streams:
            self._start_dial(stream)
        self._arm_timer()

    def _send_packets(self, packets: Sequence[tuple[Address, bytes]]) -> None:
        if self._packets is not None and not self._is_closed:
            for address, data in packets:
                self._packets.send(address, data)
            self.counters["packets_sent"] += len(packets)

    def _arm_timer(self) -> None:
        deadline = self._core.deadline
        if deadline in (self._timer_at, math.inf):
            return  # a leftover timer is harmless
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_at(deadline, self._on_timer)
        self._timer_at = deadline

    # Streams that this member opens

    def _start_dial(self, stream: OpenStream) -> None:
        assert self._tasks is not None
        if self._outbound_streams >= _OUTBOUND_STREAMS_MAX:
            self._loop.call_soon(self._input, lambda _: self._core.on_stream_failure(stream.exchange, "too many streams are open"))
            return
        self._outbound_streams += 1
        self._tasks.create_task(self._dial(stream), name=f"gossip {stream.kind.value} with {stream.address}")

    async def _dial(self, stream: OpenStream) -> None:
        self.counters["streams_opened"] += 1
        response: StreamMessage | None = None
        error = NO_RESPONSE
        try:
            async with asyncio.timeout_at(stream.deadline):
                reader, writer = await asyncio.open_connection(*stream.address.endpoint)
                try:
                    await _write(writer, stream.data)
                    # ``dialled`` says whether the writer of the message opened the connection. Only that side sends the label.
                    response = await self._read_message(reader, StreamDecoder(self._envelope, dialled=False))
                finally:
                    writer.transport.abort()
        except TimeoutError:
            error = TIMED_OUT
        except OSError as problem:
            error = os.strerror(problem.errno) if problem.errno else str(problem)
        except WireError as refusal:
            self._core.refused[refusal.reason] += 1
            error = f"{INVALID_RESPONSE}: {refusal}"
        finally:
            self._outbound_streams -= 1
        if response is None:
            self._input(lambda _: self._core.on_stream_failure(stream.exchange, error))
        else:
            self._input(lambda now: self._core.on_stream_response(stream.exchange, response, now))

    # Streams that peers open

    def _on_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        assert self._tasks is not None
        if self._is_closed or self._inbound_streams >= _INBOUND_STREAMS_MAX:
            if not self._is_closed:
                budget_of(self._port_name).report_full()
            self.counters["streams_refused"] += 1
            writer.close()
            return
        self._inbound_streams += 1
        serving = self._tasks.create_task(self._serve(reader, writer), name="gossip stream of a peer")
        serving.add_done_callback(lambda _: self._close_inbound(writer))  # a task cancelled before its first step runs no ``finally``

    def _close_inbound(self, writer: asyncio.StreamWriter) -> None:
        self._inbound_streams -= 1
        writer.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.counters["streams_accepted"] += 1
        try:
            async with asyncio.timeout(self._core.config.timing.stream_timeout_s):
                if (response := await self._handle_request(reader)) is not None:
                    await _write(writer, response)
        except TimeoutError:
            self.counters["streams_timed_out"] += 1
            writer.transport.abort()  # ``close`` would wait until the peer has read the rest
        except OSError:
            self.counters["streams_broken"] += 1

    async def _handle_request(self, reader: asyncio.StreamReader) -> bytes | None:
        try:
            message = await self._read_message(reader, StreamDecoder(self._envelope, dialled=True))
            if message is None:
                raise WireError(Reason.TRUNCATED, "stream")
        except WireError as error:
            return self._core.refuse_stream(error)
        return self.command(lambda now: self._core.receive_stream(message, now))

    async def _read_message(self, reader: asyncio.StreamReader, decoder: StreamDecoder) -> StreamMessage | None:
        """Reads the one message of a stream. Returns None if the stream ends before the message is complete."""
        held_bytes = 0
        try:
            while data := await reader.read(_READ_BYTES):
                held_bytes += len(data)
                self._buffered_bytes += len(data)
                if self._buffered_bytes > _BUFFERED_BYTES_MAX:
                    raise WireError(Reason.OVERSIZED, "total size of all streams")
                # Large messages may take long to decompress, so they are decoded in a thread and do not block the event loop.
                large = held_bytes > _DECODE_IN_LOOP_BYTES
                message = await asyncio.to_thread(decoder.feed, data) if large else decoder.feed(data)
                if message is not None:
                    return message
        finally:
            self._buffered_bytes -= held_bytes
        return None


async def _write(writer: asyncio.StreamWriter, data: bytes) -> None:
    """Writes and drains the data. Raises ``OSError`` if the connection is lost."""
    write_if_open(writer, data)
    await writer.drain()
