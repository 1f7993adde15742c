"""``translate_wan_addrs``: nodes and services of other datacenters have the address with the tag ``wan``, if they have one.

Records are translated where they enter this process, in views and in results of prepared queries. So HTTP and DNS give the same addresses.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from rostra.common.model.wan_addresses import wan_instance
from rostra.common.role_clients.catalog import Result
from rostra.common.role_clients.queries import Found, QueryClient


def translating_queries(own: str) -> type[QueryClient]:
    """Returns a client that translates what a query found in another datacenter than ``own``, also after a failover."""

    class TranslatingQueries(QueryClient):
        async def execute(self, *arguments: Any, **options: Any) -> Result[Found]:
            result = await super().execute(*arguments, **options)
            if result.value.datacenter.lower() == own.lower():
                return result
            return replace(result, value=replace(result.value, instances=[wan_instance(each) for each in result.value.instances]))

    return TranslatingQueries
