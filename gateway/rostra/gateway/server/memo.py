"""Recognizes requests without the parser, because a client sends the same bytes again and again. It saves only the parsing: each request
still takes all further steps.

Only the parser adds headers, and only of requests that arrive in one piece on a connection that stays open. A request is recognized if it
arrives in one piece too, and its request line has the plainest form.

The values of the headers for tracing may differ. A client that changes other headers would pay for each miss, and push out
what others repeat. So a connection with several misses in a row seldom uses the memo, until it has a hit again.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final, TypeVar

from rostra.gateway.server.router import Head

K = TypeVar("K")
T = TypeVar("T")

MAX_HEAD_BYTES: Final = 2048
"""Longer heads are always parsed."""
MAX_HEADS: Final = 1024
"""A full table is emptied."""
MISSES: Final = 8
"""After this many misses in a row, only each ``TRY_EVERY``-th request of a connection is looked up and remembered."""
TRY_EVERY: Final = 32
UNUSUAL: Final = frozenset({"transfer-encoding", "expect", "upgrade"})
"""Requests with these headers are always parsed."""

_LINE: Final = re.compile(rb"(GET|PUT|DELETE) (/[A-Za-z0-9/._~!$&'()*+,;=:@-]*(?:\?[A-Za-z0-9/._~!$&'()*+,;=:@%-]*)?) HTTP/1\.1")
_VARYING: Final = re.compile(rb"\r\n((?i:traceparent|tracestate|x-request-id)): ([!-~]+)(?=\r\n)")


class Memo:
    """The memo of one door. ``make_head`` gets method, target and headers."""

    def __init__(self, make_head: Callable[[str, bytes, Mapping[str, str]], Head]) -> None:
        self._make_head = make_head
        self._headers: dict[bytes | tuple[bytes, ...], tuple[Mapping[str, str], int]] = {}
        """The parsed headers and the length of the body, by the bytes of the headers, or by their pieces around varying values."""
        self._heads: dict[bytes, Head] = {}
        """Whole requests without a body. Blocking queries are left out, because their index changes."""

    def clear(self) -> None:
        self._headers.clear()
        self._heads.clear()

    def find(self, data: bytes) -> tuple[Head, bytes] | None:
        """Head and body, if ``data`` is one whole request with known headers."""
        if len(data) <= MAX_HEAD_BYTES and (head := self._heads.get(data)) is not None:
            return head, b""
        line, end = _ends(data)
        headers, length = self._headers.get(data[line:end], (None, 0))
        names: Sequence[bytes] = ()
        if headers is None and len(pieces := _VARYING.split(data[line:end])) > 1:
            names, values = pieces[1::3], pieces[2::3]
            del pieces[2::3]
            headers, length = self._headers.get(tuple(pieces), (None, 0))
        if headers is None or len(data) - end != length or (request := _LINE.fullmatch(data, 0, line)) is None:
            return None
        if names:
            headers = dict(headers)
            for name, value in zip(names, values, strict=True):
                headers[name.lower().decode()] = value.decode()
        head = self._make_head(request[1].decode(), request[2], headers)
        if not length and not names and b"index=" not in head.query:
            _keep(self._heads, data, head)
        return head, data[end:]

    def remember(self, data: bytes, headers: Mapping[str, str]) -> None:
        """Adds the headers of a request that the parser has accepted, and that was all of ``data``."""
        line, end = _ends(data)
        if not _LINE.fullmatch(data, 0, line) or not UNUSUAL.isdisjoint(headers):
            return
        length = int(headers.get("content-length", "0"))
        if len(data) - end != length:
            return
        block = data[line:end]
        pieces = _VARYING.split(block)
        if len(pieces) > 1 and all(block.lower().count(b"\n%b:" % name.lower()) == 1 for name in pieces[1::3]):  # else the first counts
            del pieces[2::3]
            _keep(self._headers, tuple(pieces), (headers, length))
        else:
            _keep(self._headers, block, (headers, length))


def _ends(data: bytes) -> tuple[int, int]:
    """Where the request line and the head end. Both are 0 if the head is incomplete or too long."""
    blank = data.find(b"\r\n\r\n", 0, MAX_HEAD_BYTES)
    return (0, 0) if blank < 0 else (data.find(b"\r\n"), blank + 4)


def _keep(table: dict[K, T], key: K, value: T) -> None:
    if len(table) >= MAX_HEADS:
        table.clear()
    table[key] = value
