"""Pagination for lists that may be larger than a gRPC message: the server's and the client's side of the fields ``paged``, ``after`` and
``next``.

The size of a page is limited in bytes, since entries have very different sizes. The server keeps no state between pages: ``next`` holds the
key of the last entry. So any server can continue a list, and each page reflects the time at which it was built.

Pagination is opt-in, because an unaware client would mistake the first page for the full list.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, MutableSequence, Sequence
from contextlib import suppress
from typing import Any, Final, Protocol

import msgspec
from google.protobuf.message import Message

from rostra.common.loop.time_slices import TimeSlice, in_slices
from rostra.common.rpc.inprocess import MAX_RESPONSE_BYTES
from rostra.errors import BadRequest, Unsupported

PAGE_BYTES: Final = 128 * 1024
"""The maximum size of a page or stream part, unless it has only one entry. Building a page takes some milliseconds."""
CLIENT_BYTES: Final = 4 << 20
"""The largest message that gRPC clients take by default."""
RAISED_BYTES: Final = MAX_RESPONSE_BYTES
"""The largest message that a listener sends. Some unpaged lists have this limit instead of ``CLIENT_BYTES``, for clients that have
raised their own receive limit."""
OTHER_FIELDS_BYTES: Final = 1024
"""The room for the other fields of a response."""
CHUNK: Final = 16
"""How many entries are fetched from a table in one batch."""

USE_PAGES_ADVICE: Final = 'set "paged", and request each following page with "after"'

type PageKey = str | tuple[str, ...]


class Page:
    """Fills the repeated fields of one response. Without ``paged``, it takes all entries, or raises ``Unsupported`` with ``advice`` if they
    need more than ``max_bytes``."""

    def __init__(self, *, paged: bool, max_bytes: int = CLIENT_BYTES, advice: str = USE_PAGES_ADVICE) -> None:
        self._paged = paged
        self.page_bytes = PAGE_BYTES
        self._max_bytes = RAISED_BYTES if paged else max_bytes
        self._advice = advice
        self._size = 0
        self._last: PageKey | None = None
        self.next = ""
        """The cursor for the next page, or empty if nothing follows. It names an entry of this page, so it reveals nothing about hidden
        entries."""

    def count(self, message: Message) -> None:
        """Counts the size of a field that every page has."""
        self._size += size_in_list(message)

    def add[M: Message | bytes](self, field: MutableSequence[M], key: PageKey, message: M) -> bool:
        """Appends the entry to ``field``. Returns False if it belongs to the next page."""
        if not self._admits(key, size_in_list(message)):
            return False
        field.append(message)
        return True

    def take[R](self, fragments: Sequence[bytes], size: int, records: Sequence[R], key: Callable[[R], PageKey]) -> Sequence[bytes]:
        """Returns the leading ``fragments`` that belong to this page. They are the encoded ``records``, and have ``size`` bytes in total.
        The page is full when ``next`` is set."""
        if fragments and self._size + size <= (self.page_bytes if self._paged else self._max_bytes - OTHER_FIELDS_BYTES):
            self._size += size
            self._last = key(records[-1])
            return fragments
        for number, fragment in enumerate(fragments):
            if not self._admits(key(records[number]), len(fragment)):
                return fragments[:number]
        return fragments

    def _admits(self, key: PageKey, entry_bytes: int) -> bool:
        """Counts an entry, and returns whether it still fits into this page. If not, sets ``next``. Raises ``Unsupported`` if the response
        would exceed the message limit."""
        self._size += entry_bytes
        if self._paged and self._last is not None and self._size > self.page_bytes:
            self.next = self._cursor(self._last)
            return False
        if self._size > self._max_bytes - OTHER_FIELDS_BYTES:
            size = f"exceeds the limit of {self._max_bytes >> 20} MiB"
            if self._paged or self._last is None:
                raise Unsupported(f'a single entry {size}: set "without_check_outputs" if it has checks, or exclude it with a filter')
            raise Unsupported(f"the response {size}: {self._advice}")
        self._last = key
        return True

    async def fill[M: Message | bytes, R](
        self,
        field: MutableSequence[M],
        entries: Iterable[tuple[PageKey, R | None]],
        convert: Callable[[R], M | None],
        time_slice: TimeSlice | None = None,
    ) -> None:
        """Adds entries until the page is full, yielding to the event loop between time slices. They must be sorted by key. An entry is left
        out if its record is None, or if ``convert`` returns None."""
        if self.next:
            return
        async for key, record in in_slices(entries, time_slice):
            message = None if record is None else convert(record)
            if message is not None and not self.add(field, key, message):
                return

    def _cursor(self, key: PageKey) -> str:
        """Returns the key itself as the cursor, because callers of these lists may pass a name or an ID."""
        assert isinstance(key, str)
        return key


class PagedRequest(Protocol):
    @property
    def paged(self) -> bool: ...

    @property
    def after(self) -> str: ...


class NamedPage(Page):
    """A page whose cursor includes the name of its list, so that a cursor from another list is detected.

    The keys of the list ``name`` have ``parts`` components. An ``after`` that is no cursor of this list raises ``BadRequest``, because a
    list that starts at the wrong position would look complete.
    """

    def __init__(
        self, request: PagedRequest, name: str, *, parts: int = 1, max_bytes: int = CLIENT_BYTES, advice: str = USE_PAGES_ADVICE
    ) -> None:
        super().__init__(paged=request.paged, max_bytes=max_bytes, advice=advice)
        if request.after and not request.paged:
            raise BadRequest('after requires "paged"', field="after")
        self._name = name
        self.is_whole = not request.paged
        """Whether the response must hold the whole list, because the request is not paged."""
        self.after = self._key_in(request.after, parts) if request.after else ("",) * parts
        """The key after which the page starts. For the first page, it sorts before all keys."""

    def _key_in(self, after: str, parts: int) -> tuple[str, ...]:
        with suppress(msgspec.DecodeError):
            name, key = msgspec.json.decode(after, type=tuple[str, tuple[str, ...]])
            if name == self._name and len(key) == parts:
                return key
        raise BadRequest('after must be the "next" value from a page of the same list', field="after")

    def _cursor(self, key: PageKey) -> str:
        return msgspec.json.encode((self._name, (key,) if isinstance(key, str) else key)).decode()


def first_page[M: Message](field: MutableSequence[M], messages: Iterable[M], key: Callable[[M], str], *, paged: bool) -> str:
    """Fills ``field`` without yielding to the event loop, for the lists that an agent has of its own node and pool. Returns ``next``."""
    page = Page(paged=paged, max_bytes=RAISED_BYTES)
    for message in messages:
        if not page.add(field, key(message), message):
            break
    return page.next


def size_in_list(message: Message | bytes) -> int:
    """Returns the bytes of a message in a repeated field, with its tag and its length."""
    size = len(message) if isinstance(message, bytes) else message.ByteSize()
    return 2 + size.bit_length() // 7 + size


def entries_after[K, R](next_chunk: Callable[[K], Sequence[tuple[K, R]]], after: K) -> Iterator[tuple[K, R]]:
    """Yields all keys and records after the key ``after``. ``next_chunk`` returns a few at a time, so the table may change between its
    calls."""
    while chunk := next_chunk(after):
        yield from chunk
        after = chunk[-1][0]


async def all_pages(fetch_page: Callable[[str], Awaitable[Any]]) -> AsyncIterator[Any]:
    """Yields the responses of ``fetch_page``, which takes the cursor, until the last page."""
    after = ""
    while True:
        response = await fetch_page(after)
        yield response
        if not (after := response.next):
            return
        await TimeSlice().next()  # a page takes some milliseconds, so other tasks must run in between
