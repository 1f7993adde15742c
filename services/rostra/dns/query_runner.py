"""Executes prepared queries for DNS lookups of ``NAME.query``."""

import asyncio
from collections.abc import Callable
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.queries import QueryClient, QuerySource
from rostra.common.rpc.caller import acting_for
from rostra.common.text.durations import parse_duration
from rostra.dns.core.query_results import PreparedQueryResult
from rostra.dns.core.settings import DnsSettings
from rostra.errors import BadRequest, NotFound, RostraError, Timeout

TIMEOUT_S: Final = 4.0
"""Shorter than the 5 s for which resolvers wait."""
EXECUTION_S: Final = 3.5
"""After this time, the servers stop trying other datacenters. Each datacenter that does not respond takes a second."""


class QueryRunner:
    """Executes prepared queries. If stale answers are allowed, concurrent lookups of the same query by the same client share one
    execution."""

    def __init__(self, queries: QueryClient, node: str, token: Callable[[], str] = lambda: "") -> None:
        """``node`` is the agent's node name. ``token`` returns the ACL token that DNS uses."""
        self._queries = queries
        self._node = node
        self._token = token
        self._running: dict[tuple[str, str, str], asyncio.Future[PreparedQueryResult | None]] = {}

    async def run(self, query: str, client: str, settings: DnsSettings, *, may_be_stale: bool) -> PreparedQueryResult | None:
        """Executes a prepared query in the datacenter of ``settings``, and returns its result, or None if there is no such query.

        ``client`` is the address of the DNS client. Unless ``may_be_stale`` is set, the result is as fresh as the leader. Raises
        ``RostraError``.
        """
        key = (settings.datacenter, query, client)
        running = self._running.get(key) if may_be_stale else None
        if running is not None:
            await asyncio.wait((running,))
            if not running.cancelled():
                return running.result()
        return await self._execute_shared(key, may_be_stale)

    async def _execute_shared(self, key: tuple[str, str, str], may_be_stale: bool) -> PreparedQueryResult | None:
        """Executes the query, and shares the result with the lookups that arrive meanwhile."""
        shared = self._running[key] = asyncio.get_running_loop().create_future()
        try:
            await asyncio.sleep(0)  # an in-process catalog may return without yielding, so first let simultaneous lookups join
            found = await self._execute(*key, may_be_stale)
            shared.set_result(found)
        except RostraError as error:
            shared.set_exception(error)
            shared.exception()  # marks the exception as retrieved, in case no other lookup is waiting
            raise
        finally:
            shared.cancel()  # without effect if it is done
            if self._running.get(key) is shared:
                del self._running[key]
        return found

    async def _execute(self, datacenter: str, query: str, client: str, may_be_stale: bool) -> PreparedQueryResult | None:
        options = ReadOptions(Consistency.STALE if may_be_stale else Consistency.DEFAULT)
        origin = QuerySource(self._node, client)
        try:
            with acting_for(self._token()):
                async with asyncio.timeout(TIMEOUT_S):
                    result = await self._queries.of(datacenter).execute(
                        query, options, source=origin, without_outputs=True, allow_parent=True, timeout_s=EXECUTION_S
                    )
        except NotFound, BadRequest:  # the catalog refuses names that no query can have, and the ID of a template
            return None
        except TimeoutError:
            raise Timeout("the prepared query timed out") from None
        found = result.value
        ttl_s = parse_duration(found.dns_ttl) if found.dns_ttl else None
        return PreparedQueryResult(found.service, found.datacenter, found.instances, ttl_s, found.sorted, found.is_parent)
