"""Implements ``?cached`` for reads that only a server can serve (https://developer.hashicorp.com/consul/api-docs/features/caching).

Consul repeats its first result for days. Here each request goes to a server, and gets the last result only if no server responds.
"""

import asyncio
import math
import re
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.loop.timeouts import timeout_in_steps
from rostra.common.model.consistency import Contact
from rostra.errors import Busy, NotServed, RostraError, Timeout, Unavailable
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import Header
from rostra.views.access.callers import TokenPermissions

MAX_BYTES: Final = 16 << 20
ENTRY_BYTES: Final = 1024
"""Estimated memory for a cached result, excluding its body and its key."""
RECONNECT_S: Final = 0.5
"""Time to find another server, before the last result is returned."""

_MAX_AGE: Final = re.compile(r"\b(max-age|stale-if-error)=(\d{1,12})")


class RenderedResult(Struct, frozen=True):
    """The JSON of a read. ``contact`` says how fresh the server was, and ``may_hide`` whether the token's rules could have omitted an
    entry."""

    body: bytes
    contact: Contact
    may_hide: bool = False

    @property
    def cache_headers(self) -> tuple[Header, ...]:
        return (b"X-Cache", b"HIT"), (b"Age", b"%d" % (self.contact.last_contact_ms // 1000))


class _CacheEntry(Struct, frozen=True):
    result: RenderedResult
    received_at: float
    permissions: TokenPermissions
    """The token's permissions when the result was received. Compared by identity: a change of permissions creates a new object."""
    size: int


class LastResults:
    """The last result of each request and token. The least recently used one is dropped first."""

    def __init__(self, backends: Backends) -> None:
        self._backends = backends
        self._entries: OrderedDict[tuple[str, ...], _CacheEntry] = OrderedDict()
        self._size = 0
        self._is_outage = False
        """Whether a request has already waited ``RECONNECT_S`` for a server without success, and no server has been reached since."""

    async def read(self, request: Request, name: tuple[str, ...], fetch: Callable[[], Awaitable[RenderedResult]]) -> RenderedResult:
        """Returns the result of ``fetch``, or the last result for ``name`` if no server responds. Raises the error of ``fetch`` if there is
        no last result that the request accepts. If a server rejects the request, the last result is dropped too."""
        key = (request.secret, *name)
        try:
            async with timeout_in_steps(self._timeout_steps_s(key, request)):
                result = await fetch()
        except (Unavailable, Timeout, TimeoutError) as error:
            if (last := self._last(key, request)) is not None:
                return last
            if isinstance(error, TimeoutError):  # the result was dropped in the meantime
                raise NotServed("no server answers this agent") from None
            raise
        except RostraError as error:
            if not isinstance(error, Busy):
                self._drop(key)
            raise
        self._store(key, result, request.permissions)
        return result

    def _timeout_steps_s(self, key: tuple[str, ...], request: Request) -> Iterator[float]:
        """Yields the steps of the request's timeout; the request times out when they run out. They continue while this process has a
        server, or has no last result to fall back to. Otherwise the request waits ``RECONNECT_S`` for a server, or not at all during a
        known outage."""
        while True:
            if not self._backends.unreachable_reason():
                self._is_outage = False
            elif self._last(key, request) is not None:
                if not self._is_outage:
                    yield RECONNECT_S
                    if not self._backends.unreachable_reason():
                        continue
                self._is_outage = True
                yield 0.0
                return
            yield RECONNECT_S

    def _last(self, key: tuple[str, ...], request: Request) -> RenderedResult | None:
        """Returns the last result with its current age. Returns None if there is none, if the token's permissions have changed, or if it is
        too old for the request."""
        entry = self._entries.get(key)
        if entry is None or entry.permissions is not request.permissions:
            return None
        age_ms = entry.result.contact.last_contact_ms + round((asyncio.get_running_loop().time() - entry.received_at) * 1000)
        if age_ms >= _accepted_age_s(request) * 1000:
            return None
        self._entries.move_to_end(key)
        return replace(entry.result, contact=Contact(known_leader=False, last_contact_ms=age_ms))

    def _store(self, key: tuple[str, ...], result: RenderedResult, permissions: TokenPermissions) -> None:
        self._drop(key)
        size = ENTRY_BYTES + len(result.body) + sum(len(each.encode()) for each in key)
        if size > MAX_BYTES:
            return
        self._entries[key] = _CacheEntry(result, asyncio.get_running_loop().time(), permissions, size)
        self._size += size
        while self._size > MAX_BYTES:
            self._drop(next(iter(self._entries)))

    def _drop(self, key: tuple[str, ...]) -> None:
        if (entry := self._entries.pop(key, None)) is not None:
            self._size -= entry.size


def _accepted_age_s(request: Request) -> float:
    """Returns the age in seconds from which ``Cache-Control`` prefers an error to a cached result. ``stale-if-error`` only extends an
    existing limit."""
    directives = request.headers.get("cache-control", "").lower()
    limits = {name: int(seconds) for name, seconds in _MAX_AGE.findall(directives)}
    is_limited = "max-age" in limits or "no-cache" in directives or "must-revalidate" in directives
    return max(limits.values(), default=0) if is_limited else math.inf
