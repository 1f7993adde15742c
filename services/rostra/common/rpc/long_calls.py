"""Limits the total size of large requests in long-running calls: blocking reads, and calls with a streamed response.

Such a call keeps the names, tags and filter of its request in memory until it finishes. Requests of the usual size need no accounting,
because the limit on the number of calls covers them.
"""

import contextlib
from collections.abc import Generator
from functools import cache
from typing import Any, Final

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.message import DecodeError, Message

from rostra.errors import Busy
from rostra.v1.common_pb2 import ReadOptions, RequestHeader

DEFAULT_WAIT_S: Final = 300.0
MAX_WAIT_S: Final = 600.0
MAX_DECODED_BYTES: Final = 1 << 20
"""Servers refuse a longer read request, so an agent that forwards it does not decode it."""
USUAL_BYTES: Final = 4096
MAX_BYTES: Final = 32 * 1024 * 1024
"""The limit for all requests over ``USUAL_BYTES`` in a process's long-running calls. In memory, they take about three times as much."""
_NO_HEADER: Final = RequestHeader()
_NO_OPTIONS: Final = ReadOptions()


def can_block(request: Any) -> bool:
    """Whether requests of this type have ``ReadOptions``, and so can block."""
    return isinstance(request, Message) and any(field.message_type is ReadOptions.DESCRIPTOR for field in request.DESCRIPTOR.fields)


def is_blocking(request: Any) -> bool:
    """Whether the request of a unary call waits for a change."""
    return any(isinstance(value, ReadOptions) and value.wait_index for _, value in request.ListFields())


def wait_s(options: ReadOptions) -> float:
    """Returns how long a read may wait for a change; 0 if it does not block."""
    return min(options.wait_ms / 1000 or DEFAULT_WAIT_S, MAX_WAIT_S) if options.wait_index else 0.0


def forwarded_wait_s(path: str, data: bytes) -> float:
    """Returns ``wait_s`` for the encoded request of any unary method."""
    return wait_s(forwarded_fields(path, data)[1])


def forwarded_fields(path: str, data: bytes) -> tuple[RequestHeader, ReadOptions]:
    """Returns the header and the options in the encoded request of any unary method. Both are empty unless the method can block."""
    values: list[Any] = []
    if (request_type := blocking_request_type(path)) is not None and len(data) <= MAX_DECODED_BYTES:
        with contextlib.suppress(DecodeError):  # the server reports it
            values = [value for _, value in request_type.FromString(data).ListFields()]
    header = next((value for value in values if isinstance(value, RequestHeader)), _NO_HEADER)
    return header, next((value for value in values if isinstance(value, ReadOptions)), _NO_OPTIONS)


@cache
def blocking_request_type(path: str) -> Any:
    """Returns the class of a method's requests if they can block, and otherwise None."""
    _, service, method = path.split("/")
    try:
        descriptor = descriptor_pool.Default().FindMethodByName(f"{service}.{method}")
    except KeyError:  # a method without a protobuf definition
        return None
    request_type = message_factory.GetMessageClass(descriptor.input_type)
    return request_type if can_block(request_type()) else None


class LongCalls:
    """The calls in progress whose requests are longer than ``USUAL_BYTES``."""

    def __init__(self) -> None:
        self.size = 0

    @contextlib.contextmanager
    def counted(self, size: int) -> Generator[None]:
        """Counts a request of this size during the block. Raises ``Busy`` if it is large and there is no room for it."""
        size = size if size > USUAL_BYTES else 0
        if self.size + size > MAX_BYTES:
            raise Busy(f"too many pending calls with requests larger than {USUAL_BYTES} bytes", retry_after_s=1.0)
        self.size += size
        try:
            yield
        finally:
            self.size -= size


LONG_CALLS: Final = LongCalls()
