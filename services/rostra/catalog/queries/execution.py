"""Executes prepared queries: finds the healthy instances of this datacenter, else those of the next one that has some.

https://developer.hashicorp.com/consul/api-docs/query#failover
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from grpc import aio
from msgspec.structs import replace

from rostra.catalog.discovery.instances import instance_message
from rostra.catalog.queries.results import origin, selects, sort_by_distance
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.visibility import sees_service
from rostra.common.access.caller import Caller
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.proto_queries import query_to_proto
from rostra.common.model.queries import PreparedQuery, QueryFailover
from rostra.common.role_clients.calls import request_header
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.common.rpc.hold_time import HOLD_S, call_limit_s
from rostra.common.rpc.pages import Page
from rostra.common.rpc.time_slices import in_slices
from rostra.errors import RostraError
from rostra.v1 import queries_pb2
from rostra.v1.queries_pb2_grpc import QueryServiceStub

DATACENTER_S: Final = 1.0
"""How long another datacenter may take to answer."""


class QueryExecution:
    """Executes queries whose templates are filled in. ``rng`` shuffles the instances."""

    def __init__(self, parts: CatalogParts, rng: random.Random) -> None:
        self._access = parts.access
        self._driver = parts.driver
        self._datacenters = parts.datacenters
        self._rng = rng

    async def run(self, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest) -> queries_pb2.ExecuteQueryResponse:
        """Acts for the token of the query, or without one, for the caller. The caller must have waited until the state is fresh."""
        with acting_for(query.token or TOKEN.get()):
            instances, is_sorted = await self._find(query, request)
            answer = queries_pb2.ExecuteQueryResponse(
                service=query.service.service,
                instances=instances,
                dns_ttl=query.dns_ttl,
                datacenter=self._datacenters.own,
                sorted=is_sorted,
            )
            if not answer.instances and query.service.failover != QueryFailover():
                await self._fail_over(query, request, answer)
        return answer

    async def _find(self, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest) -> tuple[Sequence[Any], bool]:
        """The messages of the instances in this datacenter, and whether they are sorted by distance."""
        caller, store = await self._access.caller(), self._driver.state.store
        start = origin(store, request.near or query.service.near, request.agent, request.client)
        found = await self._selected(query, caller, store, 0 if start else request.limit)
        if start:
            found = sort_by_distance(found, start, await self._coordinates(store, start, found))
        messages: list[Any] = []
        convert = partial(instance_message, without_outputs=request.without_check_outputs)
        page = Page(paged=False, advice='set "limit" or "without_check_outputs"')  # a random order cannot be continued
        await page.fill(messages, (("", instance) for instance in found[: request.limit or None]), convert)
        return messages, bool(start)

    async def _selected(self, query: PreparedQuery, caller: Caller, store: Store, limit: int) -> list[ServiceInstance]:
        """The selected instances in random order. ``limit``: most of them; 0: all."""
        keys = store.instance_keys(fold(query.service.service))
        self._rng.shuffle(keys)
        found: list[ServiceInstance] = []
        async for key in in_slices(keys):
            instance = store.instance(key)
            if (
                instance is not None
                and sees_service(caller, instance.node.name, instance.service.name)
                and selects(query.service, instance)
            ):
                found.append(instance)
                if len(found) == limit:
                    break
        return found

    async def _coordinates(self, store: Store, start: str, found: Sequence[ServiceInstance]) -> Mapping[str, Coordinate]:
        """The coordinates of these nodes. Without gossip, only those that clients set."""
        nodes = {name: store.nodes.get(fold(name)) for name in (start, *(instance.node.name for instance in found))}
        known = {name: node.coordinate for name, node in nodes.items() if node is not None and node.coordinate is not None}
        try:
            return {**known, **await self._datacenters.node_coordinates()}
        except RostraError:
            return known

    async def _fail_over(
        self, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest, answer: queries_pb2.ExecuteQueryResponse
    ) -> None:
        """Asks the other datacenters in turn until one has instances. One that does not answer counts as one without any. Stops when the
        time of the request is not enough for another one."""
        clock = asyncio.get_running_loop().time
        end = clock() + (request.header.timeout_ms / 1000 or call_limit_s(HOLD_S)) - DATACENTER_S
        forwarded = query_to_proto(replace(query, token="", service=replace(query.service, failover=QueryFailover())))
        for datacenter in await self._others(query.service.failover):
            if answer.instances or clock() > end:
                return
            answer.failovers += 1
            there = queries_pb2.ExecuteQueryRequest(
                header=request_header(datacenter, DATACENTER_S),
                options=request.options,
                limit=request.limit,
                near=request.near,
                client=request.client,
                forwarded=forwarded,
                without_check_outputs=request.without_check_outputs,
            )
            try:
                found = await self._datacenters.ask_soon(_execute, there, datacenter, DATACENTER_S)
            except RostraError:
                continue
            answer.datacenter, answer.sorted = found.datacenter, found.sorted
            answer.instances.extend(found.instances)

    async def _others(self, failover: QueryFailover) -> Sequence[str]:
        """The datacenters to ask, in order: the nearest, then those in the list. Unknown ones are left out."""
        known = {fold(each.name): each.name for each in await self._datacenters.list() if self._datacenters.is_remote(each.name)}
        wanted = (*list(known)[: failover.nearest_n], *map(fold, (*failover.datacenters, *failover.targets)))
        return [known[name] for name in dict.fromkeys(wanted) if name in known]


def _execute(channel: aio.Channel) -> Any:
    return QueryServiceStub(channel).ExecuteQuery
