"""Executes prepared queries for DNS lookups of ``NAME.query``."""

import asyncio
from collections.abc import Callable
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.queries import QueryClient, QueryResult, QuerySource
from rostra.common.text.durations import parse_duration
from rostra.dns.absent_queries import AbsentQueries
from rostra.dns.core.query_results import NO_QUERIES, PreparedQueryResult, PreparedQueryResults
from rostra.errors import BadRequest, NotFound, RostraError, Timeout
from rostra.views.access.callers import TokenPermissions
from rostra.views.query_results import QueryKey, QueryResults

TIMEOUT_S: Final = 4.0
"""Shorter than the 5 s for which resolvers wait."""
EXECUTION_S: Final = 3.5
"""After this time, the servers stop trying other datacenters. Each datacenter that does not respond takes a second."""


class QueryRunner:
    """Executes prepared queries. If stale answers are allowed, concurrent lookups of the same query by the same client share one
    execution. In all methods, ``datacenter`` is empty for the agent's own."""

    def __init__(
        self,
        queries: QueryClient,
        node: str,
        token: Callable[[], str] = lambda: "",
        catalog_version: Callable[[], object] = lambda: None,
        permissions: Callable[[], TokenPermissions | None] = lambda: None,
    ) -> None:
        """``node`` is the agent's node name. ``token`` returns the ACL token that DNS uses, and ``permissions`` what it may do.
        ``catalog_version`` is for ``QueryResults``."""
        self._results = QueryResults(queries, _for_dns, catalog_version)
        self._absent = AbsentQueries(queries, permissions, catalog_version)
        self._node = node
        self._token = token
        self._running: dict[tuple[QueryKey, str], asyncio.Future[PreparedQueryResult | None]] = {}

    def peek(self, datacenter: str, query: str) -> PreparedQueryResults:
        """Returns the result of the query if it is known to be current, otherwise no results."""
        known = self._results.peek(QueryKey(datacenter, query, self._token()))
        if known is None:
            return {query: None} if not datacenter and self._absent.is_absent(query) else NO_QUERIES
        return {query: None if known.result is None else known.result.value}

    async def run(self, datacenter: str, query: str, client: str, *, may_be_stale: bool) -> PreparedQueryResult | None:
        """Executes a prepared query, and returns its result, or None if there is no such query.

        ``client`` is the address of the DNS client. Unless ``may_be_stale`` is set, the result is as fresh as the leader. Raises
        ``RostraError``.
        """
        key = QueryKey(datacenter, query, self._token())
        running = self._running.get((key, client)) if may_be_stale else None
        if running is not None:
            await asyncio.wait((running,))
            if not running.cancelled():
                return running.result()
        return await self._execute_shared(key, client, may_be_stale)

    async def _execute_shared(self, key: QueryKey, client: str, may_be_stale: bool) -> PreparedQueryResult | None:
        """Executes the query, and shares the result with the lookups that arrive meanwhile."""
        shared = self._running[key, client] = asyncio.get_running_loop().create_future()

        def stop_sharing() -> None:
            if self._running.get((key, client)) is shared:
                del self._running[key, client]

        try:
            await asyncio.sleep(0)  # an in-process catalog may return without yielding, so first let simultaneous lookups join
            if key in self._results:  # a later lookup may follow a write, and its own confirmation is cheap
                stop_sharing()
            found = await self._execute(key, client, may_be_stale)
            shared.set_result(found)
        except RostraError as error:
            shared.set_exception(error)
            shared.exception()  # marks the exception as retrieved, in case no other lookup is waiting
            raise
        finally:
            shared.cancel()  # without effect if it is done
            stop_sharing()
        return found

    async def _execute(self, key: QueryKey, client: str, may_be_stale: bool) -> PreparedQueryResult | None:
        consistency, origin = Consistency.STALE if may_be_stale else Consistency.DEFAULT, QuerySource(self._node, client)
        try:
            async with asyncio.timeout(TIMEOUT_S):
                result = await self._results.execute(
                    key, consistency, source=origin, without_outputs=True, allow_parent=True, timeout_s=EXECUTION_S
                )
        except NotFound, BadRequest:  # the catalog refuses names that no query can have, and the ID of a template
            if not key.datacenter:
                await self._absent.count_miss(key.token)
            return None
        except TimeoutError:
            raise Timeout("the prepared query timed out") from None
        return result.value


async def _for_dns(found: QueryResult) -> PreparedQueryResult:
    ttl_s = parse_duration(found.dns_ttl) if found.dns_ttl else None
    return PreparedQueryResult(found.service, found.datacenter, found.instances, ttl_s, found.sorted, found.is_parent)
