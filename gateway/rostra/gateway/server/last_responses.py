"""Caches the last responses of routes that have a ``version`` function, such as the member list. A response is reused while the version
stays the same.

It is reused only within the second of its ``Date`` header. So a service that hangs, and no longer updates its version, is still
noticed.
"""

from typing import Final

from rostra.common.hints import SAVED_READS
from rostra.gateway.http.response import KEEP_ALIVE, LENGTH, DateHeader, Header, HttpResponse, encode_head

MAX_BYTES: Final = 16 << 20
KEY_BYTES: Final = 8192
"""Estimated memory for the URL, the token and the headers of each entry."""


class LastResponses:
    """Encoded responses for keep-alive connections. ``headers`` are added to each."""

    def __init__(self, date: DateHeader, headers: tuple[Header, ...]) -> None:
        self._date = date
        self._headers = headers
        self._responses: dict[object, tuple[object, bytes]] = {}
        self._second = b""
        self._size = 0
        self._hits = 0

    def find(self, key: object, version: object) -> bytes:
        """Returns the response, or empty bytes."""
        if self._date.now() != self._second:
            self.clear()
        known, response = self._responses.get(key, (None, b""))
        if known != version:
            return b""
        self._hits += 1
        return response

    def store(self, key: object, version: object, response: HttpResponse) -> None:
        """Caches a response. ``version`` must have been read before the response was requested."""
        self._size += len(response.body) + KEY_BYTES
        if self._size <= MAX_BYTES:
            start = encode_head(response.status, (*response.headers, *self._headers), self._second, LENGTH % len(response.body), KEEP_ALIVE)
            self._responses[key] = version, start + response.body

    def clear(self) -> None:
        self._responses, self._size, self._second = {}, 0, self._date.now()

    def report(self) -> None:
        """Adds the hits since the last call to the metric."""
        SAVED_READS.labels("response").inc(self._hits)
        self._hits = 0
