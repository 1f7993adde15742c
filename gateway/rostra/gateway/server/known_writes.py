"""Recognizes writes without the parser. A client sends the same headers with each request, so they are parsed once.

Only the full parser adds headers, and only of writes that arrive in one piece on a connection that stays open. A write is recognized if it
arrives in one piece too, and its request line has the plainest form.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

MAX_HEAD_BYTES: Final = 2048
"""Longer heads are not kept."""
MAX_HEADS: Final = 1024
"""A full memo is emptied."""
METHODS: Final = (b"PUT ", b"DELETE ")
UNUSUAL: Final = frozenset({"transfer-encoding", "expect", "upgrade"})
"""Requests with these headers are always parsed."""

_LINE: Final = re.compile(rb"(PUT|DELETE) (/[A-Za-z0-9/._~!$&'()*+,;=:@-]*(?:\?[A-Za-z0-9/._~!$&'()*+,;=:@%-]*)?) HTTP/1\.1")


class Headers(NamedTuple):
    """Parsed headers, with names in lower case, and the length of the body."""

    by_name: Mapping[str, str]
    length: int


class KnownWrite(NamedTuple):
    """A whole write. ``url`` is path and query as the client wrote them."""

    method: bytes
    url: bytes
    headers: Mapping[str, str]
    body: bytes


class KnownWrites:
    """The memo of one door. Larger bodies than ``max_body_bytes`` are always parsed, because their limit depends on the path."""

    def __init__(self, max_body_bytes: int) -> None:
        self._max_body_bytes = max_body_bytes
        self._headers: dict[bytes, Headers] = {}

    def find(self, data: bytes) -> KnownWrite | None:
        """The write, if ``data`` is one whole write with known headers."""
        line = data.find(b"\r\n")
        end = data.find(b"\r\n\r\n", line) + 4
        headers = self._headers.get(data[line:end])
        if headers is None or len(data) - end != headers.length or (request := _LINE.fullmatch(data, 0, line)) is None:
            return None
        return KnownWrite(request[1], request[2], headers.by_name, data[end:])

    def remember(self, data: bytes, by_name: Mapping[str, str]) -> None:
        """Adds the headers of a write that the parser has accepted, and that was all of ``data``."""
        line = data.find(b"\r\n")
        end = data.find(b"\r\n\r\n", line) + 4
        length = int(by_name.get("content-length", "0"))
        if end > MAX_HEAD_BYTES or length > self._max_body_bytes or len(data) - end != length or not UNUSUAL.isdisjoint(by_name):
            return
        if len(self._headers) >= MAX_HEADS:
            self._headers.clear()
        self._headers[data[line:end]] = Headers(by_name, length)

    def clear(self) -> None:
        """Forgets all headers."""
        self._headers.clear()
