"""Distinguishes a client that reads slowly from one that has stopped reading.

The transport's buffer size is not enough. The kernel buffers megabytes and accepts more only after a large part is sent, and a TLS
transport does not report the bytes that it has passed to the transport below it.

A response has no total time limit. TCP shows progress only when the client's receive window reopens, so a client that reads only a few
bytes at a time looks stalled.
"""

import asyncio
import fcntl
import socket
import struct
import termios
from typing import Final

from rostra.common.system import IS_MACOS

_TCP_INFO: Final = struct.Struct("=120xQ16xI")
"""``tcpi_bytes_acked`` and ``tcpi_notsent_bytes`` in Linux's ``struct tcp_info``."""
_QUEUE_SIZE: Final = struct.Struct("i")


class SendProgress:
    """Samples the outgoing side of one connection."""

    def __init__(self, transport: asyncio.WriteTransport) -> None:
        self.has_backlog = False
        """Whether bytes were waiting for the client at the last sample."""
        self._transport = transport
        self._sample: tuple[int, int, int] | None = None

    def has_advanced(self) -> bool:
        """Takes a sample, and returns whether any bytes have moved since the previous one. The first call returns True."""
        acknowledged, queued = _kernel_counters(self._transport)
        buffered = self._transport.get_write_buffer_size()
        self.has_backlog = bool(queued or buffered)
        previous, self._sample = self._sample, (acknowledged, queued, buffered)
        return self._sample != previous


def _kernel_counters(transport: asyncio.BaseTransport) -> tuple[int, int]:
    """Returns the bytes that the client has acknowledged and those in the send queue. A counter that the socket lacks is 0."""
    try:
        connection = transport.get_extra_info("socket")
        if IS_MACOS or connection is None or connection.fileno() < 0:
            return 0, 0
        if connection.family == socket.AF_UNIX:
            (queued,) = _QUEUE_SIZE.unpack(fcntl.ioctl(connection.fileno(), termios.TIOCOUTQ, bytes(_QUEUE_SIZE.size)))
            return 0, queued
        acknowledged, queued = _TCP_INFO.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
    except OSError, struct.error:
        return 0, 0
    return acknowledged, queued
