"""Pages of lists that may be larger than a message: both sides of the fields ``paged``, ``after`` and ``more``.

The size of a page is limited in bytes, since entries have very different sizes. The list may change between two pages: each page has the
entries of the time when it was made.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, Final, TypeVar

from google.protobuf.message import Message

from rostra.common.rpc.time_slices import TimeSlice

PAGE_BYTES: Final = 128 * 1024
"""A page ends after this size. An answer may have 4 MiB, so there is room for a large last entry. A page takes some milliseconds."""

M = TypeVar("M", bound=Message)


def first_page(messages: Iterable[M], *, paged: bool) -> tuple[list[M], bool]:
    """The messages of the first page, and whether more follow. Without ``paged``, all messages."""
    page: list[M] = []
    size = 0
    for message in messages:
        if paged and size >= PAGE_BYTES:
            return page, True
        page.append(message)
        size += message.ByteSize()
    return page, False


async def all_pages(ask: Callable[[str], Awaitable[Any]], last: Callable[[Any], str]) -> AsyncIterator[Any]:
    """Yields the answers of ``ask(after)`` until the last page. ``last`` returns the name of the last entry of an answer."""
    after = ""
    while True:
        answer = await ask(after)
        yield answer
        if not answer.more:
            return
        after = last(answer)
        await TimeSlice().next()  # a page takes some milliseconds, so other tasks must run in between
