"""HTTP/2 ping check: passing if the server responds to a PING frame (RFC 9113, sections 3.4, 4.1 and 6.7)."""

import asyncio
import struct
from typing import Final

from rostra.common.model.catalog import CheckDefinition
from rostra.connecting.streams import hang_up, write_if_open
from rostra.local.checks.dialing import Dialer, DialError, Tls, reason, split_address
from rostra.local.checks.outcome import DEFAULT_TIMEOUT_S, Outcome, critical, passing

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
SETTINGS, PING, GOAWAY = 4, 6, 7
ACK: Final = 1
OPAQUE: Final = b"rostra h"
MAX_FRAME: Final = 16_384
"""Largest payload that the server may send: the default, because the check announces no other limit."""
MAX_FRAMES: Final = 100
"""The check fails if the response is not among this many frames."""


class H2PingCheck:
    """Connects, over TLS unless ``h2ping_plaintext`` is set, and sends a PING."""

    def __init__(self, definition: CheckDefinition, dialer: Dialer) -> None:
        self._address = definition.h2ping
        tls = Tls(not definition.tls_skip_verify, definition.tls_server_name, ("h2",))
        self._tls = None if definition.h2ping_plaintext else tls
        self._timeout_s = definition.timeout_s or DEFAULT_TIMEOUT_S
        self._dialer = dialer

    async def run(self) -> Outcome:
        try:
            async with asyncio.timeout(self._timeout_s):
                reader, writer = await self._dialer.connect(*split_address(self._address), self._tls)
                try:
                    problem = await _ping(reader, writer)
                finally:
                    await hang_up(writer)
        except DialError as error:
            problem = str(error)
        except TimeoutError:
            problem = "i/o timeout"
        except (OSError, asyncio.IncompleteReadError) as error:
            problem = reason(error)
        if problem:
            return critical(f"HTTP2 ping {self._address}: {problem}")
        return passing(f"HTTP2 ping {self._address}: Success")


async def _ping(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> str:
    """Returns the problem, or an empty string. The server's first frame must be SETTINGS. The client may send frames before it arrives."""
    write_if_open(writer, PREFACE + frame(SETTINGS) + frame(PING, payload=OPAQUE))
    for number in range(MAX_FRAMES):
        size, kind, flags = await _read_head(reader)
        if size > MAX_FRAME or (number == 0 and kind != SETTINGS):
            return "the server does not support HTTP/2"
        payload = await reader.readexactly(size)
        if kind == PING and flags & ACK and payload == OPAQUE:
            return ""
        if kind == GOAWAY:
            return "the server sent GOAWAY"
        if kind == SETTINGS and not flags & ACK:
            write_if_open(writer, frame(SETTINGS, flags=ACK))
    return "the server did not respond to the ping"


async def _read_head(reader: asyncio.StreamReader) -> tuple[int, int, int]:
    high, low, kind, flags, _ = struct.unpack(">BHBBI", await reader.readexactly(9))
    return (high << 16) + low, kind, flags


def frame(kind: int, *, flags: int = 0, payload: bytes = b"") -> bytes:
    """Returns a frame of stream 0."""
    return struct.pack(">BHBBI", 0, len(payload), kind, flags, 0) + payload
