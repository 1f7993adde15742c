"""Streams of texts, such as server-sent events, and their gzip form. A text is compressed once for all its readers: its part refers to
nothing before it, so it fits into any stream."""

from __future__ import annotations

import zlib
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Final

from rostra.gateway.http.compression import compress_part
from rostra.gateway.http.encoding import encode_json

_HEADER: Final = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
_LAST_PART: Final = b"\x03\x00"
"""An empty part that ends the compressed data (RFC 1951 section 3.2)."""


class Event:
    """A part of a stream."""

    __slots__ = ("_compressed", "text")

    def __init__(self, text: bytes, compressed: bytes = b"") -> None:
        self.text = text
        self._compressed = compressed

    async def compressed(self) -> bytes:
        """The text as a part of a compressed stream."""
        if not self._compressed:
            self._compressed = await compress_part(self.text)
        return self._compressed


COMMENT: Final = Event(b":\n\n")


def json_event(name: str, data: Any) -> Event:
    """The JSON is one line, so it needs one ``data`` field."""
    return Event(b"event: %b\ndata: %b\n\n" % (name.encode(), encode_json(data)))


async def plain(events: AsyncGenerator[Event, None]) -> AsyncGenerator[bytes, None]:
    """The stream for clients that do not accept gzip."""
    async with aclosing(events):
        async for event in events:
            yield event.text


async def gzipped(events: AsyncGenerator[Event, None]) -> AsyncGenerator[bytes, None]:
    """The stream as gzip (RFC 1952)."""
    head, checksum, size = _HEADER, 0, 0
    async with aclosing(events):
        async for event in events:
            checksum, size = zlib.crc32(event.text, checksum), size + len(event.text)
            yield head + await event.compressed()
            head = b""
    yield head + _LAST_PART + checksum.to_bytes(4, "little") + (size % 2**32).to_bytes(4, "little")
