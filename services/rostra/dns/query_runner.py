"""Executes the prepared queries that questions ask for."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.queries import Asker, QueryClient
from rostra.common.rpc.caller import acting_for
from rostra.common.text.durations import parse_duration
from rostra.dns.core.found_queries import FoundQuery
from rostra.dns.core.settings import DnsSettings
from rostra.errors import BadRequest, NotFound, RostraError, Timeout

TIMEOUT_S: Final = 4.0
"""Resolvers wait 5 s."""
EXECUTION_S: Final = 3.5
"""The servers stop asking other datacenters when this time is over. One that does not answer takes a second."""


class QueryRunner:
    """Executes queries. Questions of one client that wait for the same query share an execution, if answers may be stale."""

    def __init__(self, queries: QueryClient, node: str, token: Callable[[], str] = lambda: "") -> None:
        """``node`` is that of the agent. ``token`` returns the token that questions act for."""
        self._queries = queries
        self._node = node
        self._token = token
        self._running: dict[tuple[str, str, str], asyncio.Future[FoundQuery | None]] = {}

    async def run(self, query: str, client: str, settings: DnsSettings, *, may_be_stale: bool) -> FoundQuery | None:
        """Returns what a query of the settings' datacenter found; None if there is no such query. ``client`` is the address that asks.
        Without ``may_be_stale``, the catalog is as fresh as its leader. Raises ``RostraError``."""
        key = (settings.datacenter, query, client)
        running = self._running.get(key) if may_be_stale else None
        if running is not None:
            await asyncio.wait((running,))
            if not running.cancelled():
                return running.result()
        return await self._lead(key, may_be_stale)

    async def _lead(self, key: tuple[str, str, str], may_be_stale: bool) -> FoundQuery | None:
        """Executes the query, also for the questions that come until it is done."""
        shared = self._running[key] = asyncio.get_running_loop().create_future()
        try:
            await asyncio.sleep(0)  # a catalog in this process may answer without waiting: first take the questions that came together
            found = await self._execute(*key, may_be_stale)
            shared.set_result(found)
        except RostraError as error:
            shared.set_exception(error)
            shared.exception()  # nobody may wait for it
            raise
        finally:
            shared.cancel()  # without effect if it is done
            if self._running.get(key) is shared:
                del self._running[key]
        return found

    async def _execute(self, datacenter: str, query: str, client: str, may_be_stale: bool) -> FoundQuery | None:
        options = ReadOptions(Consistency.STALE if may_be_stale else Consistency.DEFAULT)
        asker = Asker(self._node, client)
        try:
            with acting_for(self._token()):
                async with asyncio.timeout(TIMEOUT_S):
                    result = await self._queries.of(datacenter).execute(
                        query, options, asker=asker, without_outputs=True, timeout_s=EXECUTION_S
                    )
        except (NotFound, BadRequest):  # the catalog refuses names that no query can have, and the ID of a template
            return None
        except TimeoutError:
            raise Timeout("the prepared query took too long") from None
        found = result.value
        ttl_s = parse_duration(found.dns_ttl) if found.dns_ttl else None
        return FoundQuery(found.service, found.datacenter, found.instances, ttl_s, found.sorted)
