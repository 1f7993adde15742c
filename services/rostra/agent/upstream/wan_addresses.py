"""Implements ``translate_wan_addrs``: nodes and services of other datacenters get their address tagged ``wan``, if they have one.

Records are translated where they enter this process, in views and in the results of prepared queries. HTTP and DNS thus return the same
addresses.
"""

from typing import Any

from msgspec.structs import replace

from rostra.common.model.wan_addresses import wan_instance
from rostra.common.role_clients.catalog import Result
from rostra.common.role_clients.queries import QueryClient, QueryResult


def translating_queries(own: str) -> type[QueryClient]:
    """Returns a client class that translates the results of prepared queries from datacenters other than ``own``, including failovers."""

    class TranslatingQueries(QueryClient):
        async def execute(self, *arguments: Any, **options: Any) -> Result[QueryResult]:
            result = await super().execute(*arguments, **options)
            if result.value.datacenter.lower() == own.lower():
                return result
            return replace(result, value=replace(result.value, instances=[wan_instance(each) for each in result.value.instances]))

    return TranslatingQueries
