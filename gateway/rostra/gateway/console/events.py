"""Encodes streams of text, such as server-sent events, plain or with gzip. Each event is compressed once for all its readers: its
compressed block refers to no earlier data, so it can be inserted into any gzip stream."""

import zlib
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Final

from rostra.gateway.http.compression import compress_part
from rostra.gateway.http.encoding import encode_json

_HEADER: Final = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
_LAST_PART: Final = b"\x03\x00"
"""An empty final block that terminates the compressed data (RFC 1951 section 3.2)."""


class StreamEvent:
    """One piece of text in a stream, with its cached compressed form."""

    __slots__ = ("_compressed", "text")

    def __init__(self, text: bytes, compressed: bytes = b"") -> None:
        self.text = text
        self._compressed = compressed

    async def compressed(self) -> bytes:
        """Returns the text as a block of a compressed stream."""
        if not self._compressed:
            self._compressed = await compress_part(self.text)
        return self._compressed


COMMENT: Final = StreamEvent(b":\n\n")


def json_event(name: str, data: Any) -> StreamEvent:
    """Returns a server-sent event with JSON data. The JSON is a single line, so one ``data`` field is enough."""
    return StreamEvent(b"event: %b\ndata: %b\n\n" % (name.encode(), encode_json(data)))


async def plain(events: AsyncGenerator[StreamEvent]) -> AsyncGenerator[bytes]:
    """Yields the stream for clients that do not accept gzip."""
    async with aclosing(events):
        async for event in events:
            yield event.text


async def gzipped(events: AsyncGenerator[StreamEvent]) -> AsyncGenerator[bytes]:
    """Yields the stream as gzip (RFC 1952)."""
    head, checksum, size = _HEADER, 0, 0
    async with aclosing(events):
        async for event in events:
            checksum, size = zlib.crc32(event.text, checksum), size + len(event.text)
            yield head + await event.compressed()
            head = b""
    yield head + _LAST_PART + checksum.to_bytes(4, "little") + (size % 2**32).to_bytes(4, "little")
