"""Limits the bytes of long requests in calls that can last: blocking reads, and calls that are answered with a stream.

Such a call keeps its names, tags and filter until it ends. The limit on the number of calls pays for a request of the usual size.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any, Final

from google.protobuf.message import Message

from rostra.errors import Busy
from rostra.v1.common_pb2 import ReadOptions

USUAL_BYTES: Final = 4096
MAX_BYTES: Final = 32 * 1024 * 1024
"""Bytes of all longer requests in such calls of a process. In memory, they take about three times as much."""


def can_block(request: Any) -> bool:
    """Whether requests of this type have the options of a read."""
    return isinstance(request, Message) and any(field.message_type is ReadOptions.DESCRIPTOR for field in request.DESCRIPTOR.fields)


def is_blocking(request: Any) -> bool:
    """Whether the request of a unary call waits for a change."""
    return any(isinstance(value, ReadOptions) and value.wait_index for _, value in request.ListFields())


class LongCalls:
    """The calls in progress whose requests are longer than ``USUAL_BYTES``."""

    def __init__(self) -> None:
        self.size = 0

    @contextlib.contextmanager
    def counted(self, size: int) -> Iterator[None]:
        """Counts a request of this size during the block. Raises ``Busy`` if it is long, and there is no room for it."""
        size = size if size > USUAL_BYTES else 0
        if self.size + size > MAX_BYTES:
            raise Busy(f"too many calls with requests of over {USUAL_BYTES} bytes are waiting", retry_after_s=1.0)
        self.size += size
        try:
            yield
        finally:
            self.size -= size


LONG_CALLS: Final = LongCalls()
