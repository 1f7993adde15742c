"""Caches the last responses of the routes that have a ``version`` function (docs/design/gateway.md#last-responses).

A response is reused while the route's version and the token's permissions stay the same. It has no age limit of its own: the version of a
service that hangs becomes unknown.
"""

import time
from collections import OrderedDict
from collections.abc import Callable, Container
from typing import Final

from msgspec import Struct

from rostra.common.hints import SAVED_READS
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse

MAX_BYTES: Final = 16 << 20
KEY_BYTES: Final = 4096
"""Estimated memory for the URL, the token, the headers and the version of each entry."""


class CacheMiss(Struct, frozen=True):
    """A request whose response is to be stored, if it was read with the token of ``request``."""

    key: object
    version: object
    current_version: Callable[[], object]
    request: Request
    statuses: Container[int]

    def may_store(self, response: HttpResponse) -> bool:
        """The version must not have changed during the request, because it can return: the same server may lead again."""
        return response.status in self.statuses and self.current_version() == self.version


class LastResponses:
    """The last response to each request. The one that was stored first is dropped first."""

    def __init__(self) -> None:
        self._responses: OrderedDict[object, tuple[object, HttpResponse]] = OrderedDict()
        self._size = 0
        self._hits = 0

    def find(self, key: object, version: object) -> HttpResponse | None:
        entry = self._responses.get(key)
        if entry is None or entry[0] != version or 0 < entry[1].expires_ns <= time.time_ns():
            return None
        self._hits += 1
        return entry[1]

    def store(self, key: object, version: object, response: HttpResponse) -> None:
        """Caches a response. ``version`` must have been read before the response was requested."""
        self._drop(key)
        if _size_of(response) > MAX_BYTES:
            return
        self._responses[key] = version, response
        self._size += _size_of(response)
        while self._size > MAX_BYTES:
            self._drop(next(iter(self._responses)))

    def _drop(self, key: object) -> None:
        if (entry := self._responses.pop(key, None)) is not None:
            self._size -= _size_of(entry[1])

    def clear(self) -> None:
        self._responses, self._size = OrderedDict(), 0

    def report(self) -> None:
        """Adds the hits since the last call to the metric."""
        SAVED_READS.labels("response").inc(self._hits)
        self._hits = 0


def _size_of(response: HttpResponse) -> int:
    return KEY_BYTES + len(response.body)
