"""The *memo* recognizes known requests without the HTTP parser, because a client sends nearly the same bytes again and again.

It learns headers only from requests that the parser has accepted, and that arrived in one piece on a keep-alive connection. It recognizes a
request only if that also arrives in one piece, with a request line of the simplest form.

A *small read* gets a key, a service or a node directly from the catalog. On a server, ``FastPath`` responds to it without the further
request steps. It needs a *decision* for that, which the memo caches: how to serve all requests with the same headers, route and query.

The token and the tracing headers may vary between requests. A client that varies other headers would pay for each miss, and evict what
other clients repeat. So after several misses in a row, a connection rarely uses the memo until it has a hit again.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from rostra.gateway.http.request_token import TOKEN_KEY
from rostra.gateway.server.fast_path import CachedDecision, FastPath
from rostra.gateway.server.router import KV_PATH, Head

MAX_HEAD_BYTES: Final = 2048
"""Longer heads are always parsed."""
MAX_HEADS: Final = 1024
"""Maximum number of entries in each table. A full table is cleared."""
MAX_MISSES: Final = 8
"""After this many misses in a row, only every ``TRY_EVERY``-th request of a connection is looked up and remembered."""
TRY_EVERY: Final = 32
UNCACHEABLE_HEADERS: Final = frozenset({"transfer-encoding", "expect", "upgrade"})
"""Requests with these headers are always parsed."""

_LINE: Final = re.compile(rb"(?:GET|PUT|DELETE) /[A-Za-z0-9/._~!$&'()*+,;=:@-]*(?:\?[A-Za-z0-9/._~!$&'()*+,;=:@%-]*)? HTTP/1\.1")
_VARYING: Final = re.compile(rb"\r\n((?i:traceparent|tracestate|x-request-id|x-consul-token)): ([!-~]+)(?=\r\n)")
_NAME: Final = rb"(?:[\w:@-][\w.:@-]*/)*(?:[\w:@-][\w.:@-]*)?"
"""A name that needs no decoding, and has no segment that is empty or starts with a dot."""
_SMALL_READ: Final = re.compile(rb"GET (/v1/(?:kv|(?:health|catalog)/[a-z-]+)/)(%b)(\?[!-~]*)? HTTP/1\.1" % _NAME)
"""The request line of a small read. The groups are the route, the name and the query."""


class _Headers(Struct):
    """Headers that the parser has accepted."""

    by_name: Mapping[str, str]
    body_length: int
    varying: Sequence[str] = ()
    """The names of the headers whose values may vary, in order."""


class Memo:
    """The memo of one listener. ``make_head`` takes a method, a target and headers. Without ``fast_path``, the memo saves only the
    parsing."""

    def __init__(self, make_head: Callable[[str, bytes, Mapping[str, str]], Head], fast_path: FastPath | None = None) -> None:
        self._make_head = make_head
        self._fast_path = fast_path
        self._headers: dict[bytes | tuple[bytes, ...], _Headers] = {}
        """Known headers, keyed by their bytes, or by the pieces between their varying values."""
        self._heads: dict[bytes, Head] = {}
        """Whole requests without a body. Blocking queries are left out, because their index changes."""
        self._decisions: dict[tuple[object, ...], CachedDecision] = {}
        """The fast path's decisions, keyed by headers, route and query."""

    def clear(self) -> None:
        self._headers.clear()
        self._heads.clear()
        self._decisions.clear()

    def find(self, data: bytes, *, may_respond: bool = False) -> tuple[Head, bytes] | bytes | None:
        """Returns the head and body if ``data`` is one whole request with known headers, and otherwise None. With ``may_respond``, returns
        the encoded response instead if the fast path can produce it."""
        if len(data) <= MAX_HEAD_BYTES and (head := self._heads.get(data)) is not None:
            return head, b""
        line_end, head_end = _find_ends(data)
        # ``pieces`` repeats: fixed bytes, the name of a varying header, its value. Without the values, it is the key.
        pieces = _VARYING.split(data[line_end:head_end])
        values = pieces[2::3]
        del pieces[2::3]
        key: bytes | tuple[bytes, ...] = tuple(pieces)
        small = _SMALL_READ.fullmatch(data, 0, line_end) if self._fast_path is not None and len(data) == head_end else None
        decision = small and self._decisions.get((key, small[1], small[3]))
        if may_respond and small and decision and self._fast_path and (response := self._fast_path.response(decision, small[2], values)):
            return response
        known = self._headers.get(key) or self._headers.get(key := data[line_end:head_end])
        if known is None or len(data) - head_end != known.body_length or not (decision or _LINE.fullmatch(data, 0, line_end)):
            return None
        headers = known.by_name
        if known.varying:
            headers = dict(headers)
            headers.update(zip(known.varying, map(bytes.decode, values), strict=False))
        method, target, _ = data[:line_end].split(b" ")
        head = self._make_head(method.decode(), target, headers)
        if (
            small
            and self._fast_path
            and not decision
            and isinstance(key, tuple)
            and (decision := self._fast_path.decide(head, known.varying))
        ):
            _store(self._decisions, (key, small[1], small[3]), decision)
        is_key_read = small and small[1] == KV_PATH  # the fast path is quicker than a cached head
        if not (known.body_length or is_key_read or b"index=" in head.query) and known.varying in ((), (TOKEN_KEY,)):
            _store(self._heads, data, head)
        return head, data[head_end:]

    def remember(self, data: bytes, headers: Mapping[str, str]) -> None:
        """Adds the headers of a request that the parser has accepted, and that was all of ``data``."""
        line_end, head_end = _find_ends(data)
        if not _LINE.fullmatch(data, 0, line_end) or not UNCACHEABLE_HEADERS.isdisjoint(headers):
            return
        body_length = int(headers.get("content-length", "0"))
        if len(data) - head_end != body_length:
            return
        block = data[line_end:head_end]
        pieces = _VARYING.split(block)
        names = [name.lower() for name in pieces[1::3]]
        if all(block.lower().count(b"\n%b:" % name) == 1 for name in names):  # for a repeated header, the first one counts
            del pieces[2::3]
            _store(self._headers, tuple(pieces), _Headers(headers, body_length, tuple(map(bytes.decode, names))))
        else:
            _store(self._headers, block, _Headers(headers, body_length))


def _find_ends(data: bytes) -> tuple[int, int]:
    """Returns where the request line and the head end. Both are 0 if the head is incomplete or too long."""
    blank = data.find(b"\r\n\r\n", 0, MAX_HEAD_BYTES)
    return (0, 0) if blank < 0 else (data.find(b"\r\n"), blank + 4)


def _store[K, T](table: dict[K, T], key: K, value: T) -> None:
    if len(table) >= MAX_HEADS:
        table.clear()
    table[key] = value
