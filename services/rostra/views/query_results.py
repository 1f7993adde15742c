"""Reuses the results of prepared queries, for DNS and the HTTP API (docs/design/dns.md#prepared-queries).

A server gives a result a *version* if nothing but the log determines it. The next execution sends that version, and the server only
confirms it if the result is the same. While this host has the leader and nothing is committed, even that request is saved.

Results that are empty, sorted by distance, limited, or from a failover or a link have no version, and are computed each time. A new unknown
name always costs a request, because the names and IDs of queries are not public.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.consistency import Consistency
from rostra.common.model.queries import MAX_REUSE_S
from rostra.common.role_clients.catalog import ReadOptions, Result
from rostra.common.role_clients.queries import QueryClient, QueryResult
from rostra.common.rpc.caller import acting_for
from rostra.errors import NotFound

MAX_BYTES: Final = 32 << 20
"""The estimated memory of all results. The least recently used are dropped first."""
ENTRY_BYTES: Final = 2048
"""The memory of a result besides its instances and its key. Each instance takes as much again, besides its texts."""
IDLE_S: Final = 60.0
"""A result is dropped after it has been unused for between once and twice this time."""


class QueryKey(Struct, frozen=True, gc=False):
    """Identifies the executions that can share a result. ``datacenter`` is empty for this one, and ``query`` is an ID or a name."""

    datacenter: str
    query: str
    token: str


class KnownResult[T](Struct, frozen=True):
    """The last result of a query. ``result`` is None if there is no such query."""

    result: Result[T] | None
    version: bytes
    size: int
    mark: object
    """The value of ``catalog_version`` before the last request."""
    requested_at: float


class QueryResults[T]:
    """Executes prepared queries, and keeps what ``convert`` makes of their results.

    ``catalog_version`` returns a value that changes with each commit, or None unless the catalog is on this host and has every
    acknowledged write.
    """

    def __init__(self, queries: QueryClient, convert: Callable[[QueryResult], Awaitable[T]], catalog_version: Callable[[], object]) -> None:
        self._queries = queries
        self._convert = convert
        self._catalog_version = catalog_version
        self._known: OrderedDict[QueryKey, KnownResult[T]] = OrderedDict()
        self._size = 0
        self._sweep: asyncio.TimerHandle | None = None

    def __contains__(self, key: QueryKey) -> bool:
        return key in self._known

    def peek(self, key: QueryKey) -> KnownResult[T] | None:
        """Returns the last result if it is known without a request that it reflects every acknowledged write."""
        known = self._known.get(key)
        if known is None or known.mark is None or known.mark != self._catalog_version():
            return None
        return known if asyncio.get_running_loop().time() < known.requested_at + MAX_REUSE_S else None

    async def execute(self, key: QueryKey, consistency: Consistency, **options: Any) -> Result[T]:
        """Returns the result of ``QueryClient.execute``, which gets ``options``. The order of a reused result is the same each time, so
        the caller must shuffle it unless it is sorted. Raises ``NotFound`` for an unknown query."""
        # The stored result has all instances, in no particular order.
        may_reuse = not (options.get("limit") or options.get("near"))
        if may_reuse and consistency is not Consistency.CONSISTENT and (current := self.peek(key)) is not None:
            if current.result is None:
                raise NotFound("Query not found")
            return current.result
        last = self._known.get(key) if may_reuse else None
        mark = self._catalog_version() if may_reuse and not key.datacenter else None
        if mark is not None and consistency is Consistency.STALE:
            consistency = Consistency.DEFAULT  # costs this catalog nothing, and no retry at a server that lags can miss a commit
        requested_at, key_size = asyncio.get_running_loop().time(), ENTRY_BYTES + 4 * (len(key.query) + len(key.token))
        try:
            with acting_for(key.token):
                response = await self._queries.of(key.datacenter).execute(
                    key.query, ReadOptions(consistency), known_version=last.version if last else b"", **options
                )
        except NotFound:
            self._store(key, None if mark is None else KnownResult(None, b"", key_size, mark, requested_at))
            raise
        found = response.value
        if found.is_unchanged and last is not None and last.result is not None:
            value, size = last.result.value, last.size
        else:
            value, size = await self._convert(found), key_size + ENTRY_BYTES * len(found.instances) + 4 * found.message_bytes
        result: Result[Any] = replace(response, value=value)
        if may_reuse:
            self._store(key, KnownResult(result, found.version, size, mark, requested_at) if found.version else None)
        return result

    def _store(self, key: QueryKey, known: KnownResult[T] | None) -> None:
        """Replaces or removes the result of a query. A result in use is stored again at least every ``MAX_REUSE_S``."""
        self._drop(key)
        if known is None or known.size > MAX_BYTES // 2:
            return
        self._known[key] = known
        self._size += known.size
        while self._size > MAX_BYTES:
            self._drop(next(iter(self._known)))
        self._sweep = self._sweep or asyncio.get_running_loop().call_later(IDLE_S, self._drop_idle)

    def _drop(self, key: QueryKey) -> None:
        if (known := self._known.pop(key, None)) is not None:
            self._size -= known.size

    def _drop_idle(self) -> None:
        loop = asyncio.get_running_loop()
        unused_since = loop.time() - IDLE_S
        for key in [key for key, known in self._known.items() if known.requested_at <= unused_since]:
            self._drop(key)
        self._sweep = loop.call_later(IDLE_S, self._drop_idle) if self._known else None
