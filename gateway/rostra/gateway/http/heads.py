"""Validates a request head beyond what the parser does (RFC 9110 and 9112). This happens before the request is routed.

The parser itself is strict where two parsers could split a connection into different requests (request smuggling). It refuses two lengths,
a length beside chunks, line ends without CR, folded headers and spaces before a colon with 400.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import quote_from_bytes

import httptools

type Headers = Sequence[tuple[str, str]]
"""Names in lower case, and values."""

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"

_HOST: Final = re.compile(r"[A-Za-z0-9._~!$&'()*+,;=:%\[\]-]*")
"""Characters of a host with port (RFC 3986 section 3.2.2)."""
_ZERO_WEIGHT: Final = re.compile(r";\s*q\s*=\s*0(?:\.0*)?\s*(?:;|$)", re.IGNORECASE)
_ASCII: Final = bytes(range(128))
_ESCAPED_BYTES_MAX: Final = 64 * 1024
"""Escaping a longer line would block the event loop."""
BAD_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2}).{0,2}", re.DOTALL)
"""A percent sign without two hexadecimal digits after it."""


class RequestRefused(Exception):
    """Refuses a request with this status and text, and closes the connection. ``why`` is the label in the metrics."""

    def __init__(self, why: str, status: int, text: str) -> None:
        super().__init__(text)
        self.why, self.status, self.text = why, status, text
        self.headers: Mapping[str, str] = {}

    def with_headers(self, headers: Mapping[str, str]) -> RequestRefused:
        """Adds the headers of the request, so that the response can carry the request ID."""
        self.headers = headers
        return self


def bad_request(problem: str) -> RequestRefused:
    """Returns a 400 with the text of Consul's server."""
    return RequestRefused("not_http", 400, f"400 Bad Request: {problem}")


def check_head(version: str, headers: Headers, by_name: Mapping[str, str]) -> None:
    """Raises ``RequestRefused`` for an invalid head. ``by_name`` has one value for each header name."""
    if version not in ("1.0", "1.1"):
        raise bad_request("unsupported protocol version")
    host = by_name.get("host")
    if host is None:
        if version == "1.1":
            raise bad_request("missing required Host header")
    elif len(by_name) < len(headers) and sum(name == "host" for name, _ in headers) > 1:
        raise bad_request("too many Host headers")
    elif _HOST.fullmatch(host) is None:
        raise bad_request("malformed Host header")
    if "transfer-encoding" in by_name:
        _check_transfer_encoding(version, headers)


def _check_transfer_encoding(version: str, headers: Headers) -> None:
    """Accepts only ``chunked``, and only in HTTP/1.1: in 1.0 its meaning is not defined (RFC 9112 section 6.1)."""
    if version == "1.0":
        raise bad_request("Transfer-Encoding is not allowed in HTTP/1.0")
    if any(name == "transfer-encoding" and value.lower() != "chunked" for name, value in headers):
        raise RequestRefused("not_http", 501, "Unsupported transfer encoding")


def awaits_continue(version: str, headers: Headers, by_name: Mapping[str, str]) -> bool:
    """Whether a client with ``Expect`` sends its body only after ``100 Continue`` (RFC 9110 section 10.1.1). One without a body or with
    HTTP/1.0 does not wait. Raises ``RequestRefused`` for any other expectation."""
    for name, value in headers:
        if name == "expect" and any(each.strip(" \t").lower() not in ("100-continue", "") for each in value.split(",")):
            raise RequestRefused("expectation", 417, "Expectation failed: only 100-continue is supported")
    return version == "1.1" and (by_name.get("content-length", "0") != "0" or "transfer-encoding" in by_name)


def has_zero_weight(entry: str) -> bool:
    """Whether an entry of ``Accept`` or ``Accept-Encoding`` has ``q=0``, which means "not acceptable" (RFC 9110 section 12.4.2)."""
    return _ZERO_WEIGHT.search(entry) is not None


def escape_line(data: bytes) -> tuple[bytes, bool]:
    """Percent-encodes the bytes above 127 in the request line that ``data`` starts or continues. Also returns whether the line continues
    after ``data``. The parser rejects such bytes, but curl sends them in a query, and Consul accepts them."""
    end = data.find(b"\n")
    line = data if end < 0 else data[:end]
    if not line.isascii() and len(line) <= _ESCAPED_BYTES_MAX:
        data = quote_from_bytes(line, safe=_ASCII).encode() + data[len(line) :]
    return data, end < 0


def split_target(target: bytes) -> tuple[bytes, bytes]:
    """Returns the path and query of a request target, which is a path, or a whole URL in requests to a proxy (RFC 9112 section 3.2). Raises
    ``RequestRefused``."""
    if target.startswith(b"/"):
        path, _, query = target.partition(b"?")
    else:
        url = httptools.parse_url(target)
        path, query = url.path or b"/", url.query or b""
        if not path.startswith(b"/"):
            raise bad_request("request target must be a path or a URL")
    if b"%" in path and (found := BAD_ESCAPE.search(path)):
        raise bad_request(f'invalid URL escape "{found[0].decode("latin-1")}"')
    return path, query
