"""A minimal HTTP/1.1 client (RFC 9112) that sends one request on each connection.

The standard library's client is not used because importing ``http.client``, which imports ``email`` and ``ssl``, takes 30 ms. That would be
30 of the 75 ms that ``rostra members`` would take in total.
"""

import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from io import BufferedReader

LINE_SIZE_MAX = 65536
HEADERS_MAX = 100
PART_SIZE_MAX = 65536


class NotHttp(Exception):
    """The other side does not speak HTTP/1.1, or stopped in the middle of a response."""


class Response:
    """A response with its ``status`` and ``headers`` (names in lower case).

    The body can be read once: completely with ``read``, or incrementally with ``parts``. Both raise ``NotHttp`` or ``OSError``.
    """

    def __init__(self, reader: BufferedReader) -> None:
        self._reader = reader
        self.status, self.headers = _read_head(reader)
        while self.status < 200:  # an interim response (RFC 9110, section 15.2)
            self.status, self.headers = _read_head(reader)
        self._is_chunked = self.headers.get("transfer-encoding", "").lower() == "chunked"
        self._length = self.headers.get("content-length")

    def read(self) -> bytes:
        return b"".join(self.parts())

    def parts(self) -> Iterator[bytes]:
        if self._is_chunked:
            while size := _number(_read_line(self._reader).partition(b";")[0], 16):
                yield from self._read_exactly(size)
                _read_line(self._reader)
        elif self._length is not None:
            yield from self._read_exactly(_number(self._length.encode(), 10))
        else:
            while part := self._reader.read1(PART_SIZE_MAX):
                yield part

    def _read_exactly(self, size: int) -> Iterator[bytes]:
        while size:
            part = self._reader.read1(min(size, PART_SIZE_MAX))
            if not part:
                raise NotHttp("truncated response")
            size -= len(part)
            yield part


class Connection:
    """A connected socket, for one request; leaving the context closes it."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._reader = sock.makefile("rb")

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self._reader.close()
        self._sock.close()

    def exchange(self, method: str, target: str, headers: Mapping[str, str], body: bytes | Upload | None = None) -> Response:
        """Sends the request, and returns the response as soon as its headers have arrived."""
        fields = {**headers, "Connection": "close"}
        in_chunks = isinstance(body, Upload) and body.size is None
        if in_chunks:
            fields["Transfer-Encoding"] = "chunked"
        elif body is not None:
            fields["Content-Length"] = str(len(body) if isinstance(body, bytes) else body.size)
        head = "".join([f"{method} {target} HTTP/1.1\r\n", *(f"{name}: {value}\r\n" for name, value in fields.items()), "\r\n"])
        self._sock.sendall(head.encode(errors="surrogateescape") + (body if isinstance(body, bytes) else b""))
        if isinstance(body, Upload):
            with suppress(ConnectionError):  # an agent that refuses the body closes the connection; its response has the reason
                for part in body.parts:
                    self._sock.sendall(b"%x\r\n%b\r\n" % (len(part), part) if in_chunks else part)
                if in_chunks:
                    self._sock.sendall(b"0\r\n\r\n")
        return Response(self._reader)


class Upload:
    """A request body that is streamed from ``parts``, none of which may be empty. ``size`` is the total in bytes, if known."""

    def __init__(self, parts: Iterator[bytes], size: int | None) -> None:
        self.parts = parts
        self.size = size


def is_header_value(text: str) -> bool:
    """Whether the text is valid as a header value: it has no control characters except tabs (RFC 9110, section 5.5)."""
    return all((character >= " " and character != "\x7f") or character == "\t" for character in text)


def _read_head(reader: BufferedReader) -> tuple[int, dict[str, str]]:
    """Reads the status line and the headers. Returns the status, and the headers by lowercase name."""
    version, _, rest = _read_line(reader).partition(b" ")
    if not version.startswith(b"HTTP/1."):
        raise NotHttp("no status line")
    status = _number(rest[:3], 10)
    headers: dict[str, str] = {}
    for _ in range(HEADERS_MAX):
        line = _read_line(reader)
        if not line:
            return status, headers
        name, _, value = line.partition(b":")
        lowercase_name, text = name.decode("latin-1").lower(), value.strip().decode("latin-1")
        headers[lowercase_name] = f"{headers[lowercase_name]}, {text}" if lowercase_name in headers else text  # RFC 9110, section 5.3
    raise NotHttp("too many headers")


def _read_line(reader: BufferedReader) -> bytes:
    line = reader.readline(LINE_SIZE_MAX)
    if not line.endswith(b"\n"):
        raise NotHttp("truncated response" if len(line) < LINE_SIZE_MAX else "line too long")
    return line.rstrip(b"\r\n")


def _number(digits: bytes, base: int) -> int:
    try:
        number = int(digits, base)
    except ValueError:
        number = -1
    if number < 0:
        raise NotHttp(f"invalid number: {digits[:20]!r}")
    return number
