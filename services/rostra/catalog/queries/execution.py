"""Executes prepared queries: finds the healthy instances in this datacenter or, if there are none, in the next datacenter that has some.

A *link* gives read access to another cluster, and can be named like a datacenter. In a paged response, the *page key* (``next``, which the
caller sends back as ``after``) is the datacenter, node and service ID of the last instance. ``meta.may_hide`` says that the token's
permissions may hide instances.

https://developer.hashicorp.com/consul/api-docs/query#failover
"""

import asyncio
import hashlib
import random
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any, Final

from grpc import aio
from msgspec.structs import replace

from rostra.catalog.discovery.instances import instance_message
from rostra.catalog.discovery.reads import Entries
from rostra.catalog.queries.results import by_distance, origin, selects
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.catalog.store.visibility import sees_service
from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide_instances
from rostra.common.loop.time_slices import in_slices, sorted_in_slices
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.check_credentials import masked
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.proto_queries import query_to_proto
from rostra.common.model.queries import MAX_REUSE_S, PreparedQuery, QueryFailover
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.calls import request_header
from rostra.common.rpc.caller import LINK, TOKEN, acting_for
from rostra.common.rpc.hold_time import HOLD_S, call_limit_s
from rostra.common.rpc.pages import NamedPage, Page
from rostra.errors import BadRequest, RostraError, Timeout, Unavailable
from rostra.v1 import catalog_pb2, queries_pb2
from rostra.v1.queries_pb2_grpc import QueryServiceStub

REMOTE_TIMEOUT_S: Final = 1.0
"""How long another datacenter may take to respond."""


class QueryExecution:
    """Executes queries whose templates are filled in. ``rng`` shuffles the instances."""

    def __init__(self, parts: CatalogParts, rng: random.Random) -> None:
        self._access = parts.access
        self._driver = parts.driver
        self._datacenters = parts.datacenters
        self._rng = rng

    async def run(self, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest) -> queries_pb2.ExecuteQueryResponse:
        """Executes the query with its own token, or with the caller's if it has none. The caller must have waited until the state is
        fresh."""
        page = NamedPage(request, f"query/{fold(query.service.service)}", parts=3)
        if request.paged and (request.limit or request.near):
            raise BadRequest('pages are sorted by name, so "paged" cannot be set with "limit" or "near"', field="paged")
        response = queries_pb2.ExecuteQueryResponse(service=query.service.service, dns_ttl=query.dns_ttl, datacenter=self._datacenters.own)
        with acting_for(query.token or TOKEN.get()):
            if not request.paged:
                await self._find(query, request, response)
            elif request.after and self._datacenters.is_remote(page.after[0]):
                await self._continue_in(page.after[0], query, request, response)
            else:
                await self._find_page(page, query, request, response)
            if not (response.instances or response.unchanged or request.after) and query.service.failover != QueryFailover():
                await self._fail_over(query, request, response)
        return response

    async def _find(
        self, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest, response: queries_pb2.ExecuteQueryResponse
    ) -> None:
        """Adds the instances in this datacenter, unless the caller has them already."""
        caller, store = await self._access.caller(), self._driver.state.store
        response.meta.may_hide = may_hide_instances(caller, service=query.service.service)
        version = self._version(query, request, caller)
        if version and version == request.known_version:
            response.version, response.unchanged = version, True
            return
        # the node from which distances are measured; empty if the instances are not sorted by distance
        start = origin(store, request.near or query.service.near, request.agent, request.client)
        found: Iterable[ServiceInstance] = await self._selected(query, caller, store, 0 if start else request.limit)
        if start:
            found = await sorted_in_slices(found, by_distance(start, await self._coordinates(store, start, found)))
            response.sorted = True
        convert = partial(_message, without_outputs=request.without_check_outputs)
        page = Page(paged=False, advice='set "limit", "without_check_outputs" or "paged"')
        await page.fill(response.instances, (("", each) for each in islice(found, min(request.limit, sys.maxsize) or None)), convert)
        async for _ in in_slices(found if start else ()):
            pass  # frees the instances beyond the limit one by one: 100,000 in one step take 0.15 s
        if response.instances:  # without any, the query may fail over
            response.version = version

    def _version(self, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest, caller: Caller) -> bytes:
        """Returns a digest of everything that selects the instances, or empty bytes if a result must not be reused. Distances change
        without a log entry, and so does the validity of a token."""
        expires_in_s = self._access.recheck_in_s()
        is_expiring = expires_in_s is not None and expires_in_s < MAX_REUSE_S
        if is_expiring or request.near or query.service.near or request.limit or request.HasField("forwarded") or LINK.get() is not None:
            return b""
        state = self._driver.state
        indexes = (query.modify_index, state.topics.of(Topic(TopicKind.SERVICE, fold(query.service.service))))
        # The stamp tells entries with the same index apart, as after a rollback of the log.
        inputs = (indexes, state.stamp_of(max(indexes)), query.id, query.service, query.dns_ttl, caller.record_set())
        return hashlib.blake2b(repr(inputs).encode(), digest_size=16).digest()

    async def _find_page(
        self, page: NamedPage, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest, response: queries_pb2.ExecuteQueryResponse
    ) -> None:
        """Adds a page of the instances in this datacenter. Its page keys start with the datacenter."""
        caller, (_, node, service_id) = await self._access.caller(), page.after
        response.meta.may_hide = may_hide_instances(caller, service=query.service.service)
        found = Entries(lambda: self._driver.state.store, page).live_instances(fold(query.service.service), (node, service_id))
        entries = (((self._datacenters.own, *key), each if _is_selected(query, caller, each) else None) for key, each in found)
        await page.fill(response.instances, entries, partial(_message, without_outputs=request.without_check_outputs))
        response.next = page.next

    async def _continue_in(
        self, datacenter: str, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest, response: queries_pb2.ExecuteQueryResponse
    ) -> None:
        """Adds a further page from another datacenter.

        The caller's page key names that datacenter, and the query's token is sent there. It must therefore be one of the query's failover
        datacenters.
        """
        if datacenter not in await self._failover_datacenters(query.service.failover):
            raise BadRequest("after refers to a datacenter that the query no longer uses: restart from the first page", field="after")
        await self._query_remote(datacenter, query, request, response)

    async def _selected(self, query: PreparedQuery, caller: Caller, store: Store, limit: int) -> list[ServiceInstance]:
        """Returns the selected instances in random order: at most ``limit``, or all if ``limit`` is 0."""
        found: list[ServiceInstance] = []
        async for key in in_slices(self._in_random_order(store.instance_keys(fold(query.service.service)))):
            if (instance := store.instance(key)) is not None and _is_selected(query, caller, instance):
                found.append(instance)
                if len(found) == limit:
                    break
        return found

    def _in_random_order(self, keys: list[Key]) -> Iterator[Key]:
        """Removes and yields the keys in random order. Shuffling them first would be one long step, even for a small limit."""
        while keys:
            at = self._rng.randrange(len(keys))
            keys[at], keys[-1] = keys[-1], keys[at]
            yield keys.pop()

    async def _coordinates(self, store: Store, start: str, found: Iterable[ServiceInstance]) -> Mapping[str, Coordinate]:
        """Returns the coordinates of these nodes. If gossip is unavailable, returns only those that clients have set."""
        known: dict[str, Coordinate] = {}
        async for name in in_slices(chain((start,), (instance.node.name for instance in found))):
            if (node := store.nodes.get(fold(name))) is not None and node.coordinate is not None:
                known[name] = node.coordinate
        try:
            return {**known, **await self._datacenters.node_coordinates()}
        except RostraError:
            return known

    async def _fail_over(
        self, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest, response: queries_pb2.ExecuteQueryResponse
    ) -> None:
        """Queries the other datacenters in order until one has instances, or the request has too little time left.

        An unreachable datacenter counts as having none, as in Consul. Any other failure, such as a link that the other cluster has revoked,
        is raised if no instance is found.
        """
        refusal: RostraError | None = None
        clock = asyncio.get_running_loop().time
        end = clock() + (request.header.timeout_ms / 1000 or call_limit_s(HOLD_S)) - REMOTE_TIMEOUT_S
        for datacenter in await self._failover_datacenters(query.service.failover):
            if response.instances or clock() > end:
                break
            try:
                await self._query_remote(datacenter, query, request, response)
            except RostraError as error:
                if not isinstance(error, Unavailable | Timeout) or self._datacenters.is_refused(datacenter):
                    refusal = refusal or error
        if refusal is not None and not response.instances:
            raise refusal

    async def _query_remote(
        self, datacenter: str, query: PreparedQuery, request: queries_pb2.ExecuteQueryRequest, response: queries_pb2.ExecuteQueryResponse
    ) -> None:
        """Adds the instances of another datacenter."""
        response.failovers += 1
        remote_request = queries_pb2.ExecuteQueryRequest(
            header=request_header(datacenter, REMOTE_TIMEOUT_S),
            options=request.options,
            limit=request.limit,
            near=request.near,
            client=request.client,
            forwarded=query_to_proto(replace(query, token="", service=replace(query.service, failover=QueryFailover()))),
            without_check_outputs=request.without_check_outputs,
            paged=request.paged,
            after=request.after,
        )
        found = await self._datacenters.forward_hedged(_execute, remote_request, datacenter, REMOTE_TIMEOUT_S)
        response.datacenter, response.sorted, response.next = found.datacenter, found.sorted, found.next
        response.meta.may_hide |= found.meta.may_hide
        response.instances.extend(found.instances)

    async def _failover_datacenters(self, failover: QueryFailover) -> Sequence[str]:
        """Returns the datacenters to fail over to, in order: the nearest ones, then those that the query lists. Unknown ones are omitted.

        A link to another cluster is used only if the query names it, so that adding one does not redirect existing queries.
        """
        named = dict.fromkeys(map(fold, (*failover.datacenters, *failover.targets)))
        if not failover.nearest_n and all(map(self._datacenters.is_link, named)):  # gossip is not needed, and may hang
            return list(named)
        known = {fold(each.name): each.name for each in await self._datacenters.list() if self._datacenters.is_remote(each.name)}
        nearest = [name for name in known if not self._datacenters.is_link(name)]
        wanted = (*nearest[: failover.nearest_n], *named)
        return [known[name] for name in dict.fromkeys(wanted) if name in known]


def _message(instance: ServiceInstance, *, without_outputs: bool) -> catalog_pb2.ServiceInstance:
    """Converts an instance, always without the credentials of its checks, because the query's token is not that of its reader."""
    return instance_message(masked(instance), without_outputs=without_outputs)


def _is_selected(query: PreparedQuery, caller: Caller, instance: ServiceInstance) -> bool:
    return sees_service(caller, instance.node.name, instance.service.name) and selects(query.service, instance)


def _execute(channel: aio.Channel) -> Any:
    return QueryServiceStub(channel).ExecuteQuery
