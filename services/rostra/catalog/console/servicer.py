"""Implements ConsoleService, which gives the web console its overview, health lists, recent changes, locks and search.

Every read can be a blocking query, and returns only what the caller's token may see.

A request's *window* is its filter, order and page. An *agentless* instance belongs to an application that has no agent; it is stored on a
*virtual node*, and registered through a *gateway replica*, a gateway process without an agent. A *runner* is an agent that runs checks for
other nodes. An *unrun* check is one that nothing executes.
"""

import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Any, Final

from rostra.catalog.admission.heartbeats import LEADER_TIMEOUT_S, Heartbeats
from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.console.change_lists import ChangeList, has_keys
from rostra.catalog.console.finder import Finder
from rostra.catalog.console.history import ServiceHistory
from rostra.catalog.console.impact import impact_of
from rostra.catalog.console.locks import LockList
from rostra.catalog.console.messages import (
    check_to_proto,
    counts_to_proto,
    hit_to_proto,
    impact_to_proto,
    instance_to_proto,
    lock_to_proto,
    node_to_proto,
    problem_to_proto,
    service_counts_to_proto,
    service_to_proto,
    summary_to_proto,
    tags_to_proto,
    window_from_proto,
)
from rostra.catalog.console.overview import MAX_PROBLEMS, Problems, gone_services, healthy_since_ms
from rostra.catalog.console.row_cache import RowCache
from rostra.catalog.console.rows import NodeRow, Row, ServiceRow
from rostra.catalog.console.scans import has_too_many_keys, instances, search
from rostra.catalog.console.unrun_checks import UnrunChecks
from rostra.catalog.console.window import Selected, Selection, row_limit
from rostra.catalog.core.assignments import Assignments, is_owned_by_session
from rostra.catalog.discovery import reads as queries
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.store import fold
from rostra.catalog.store.visibility import lists_key, sees_node, sees_session
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.members import Member
from rostra.common.model.runners import RUNNER_SERVICE, RUNNERS
from rostra.common.model.topics import (
    ANY_CHECKS,
    NODES,
    QUERIES_TOPIC,
    SERVICES,
    SERVICES_WITH_INSTANCES,
    SESSIONS_TOPIC,
    Topic,
    TopicKind,
    keys_topic,
)
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.long_calls import wait_s
from rostra.errors import BadRequest, RostraError
from rostra.v1 import common_pb2, console_pb2, console_pb2_grpc
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_UNKNOWN
from rostra.v1.console_pb2_grpc import ConsoleServiceStub

HEALTH: Final = (NODES, SERVICES, SERVICES_WITH_INSTANCES, ANY_CHECKS)
"""One of these topics changes whenever the health of a service or node does."""
CHANGES: Final = (*HEALTH, keys_topic(b""))
"""One of these topics changes whenever there is something new to show. Blocking queries wait on these topics because their index is the
same on all servers, whereas each server has its own list of recent changes."""
KEYS_DELAY_MS: Final = 2000
"""Key writes wake the overview only after this time. Otherwise each open console would scan all nodes four times a second."""
LATEST_CHANGES: Final = 5
MAX_RESPONSE_BYTES: Final = 2 * 1024 * 1024
"""Maximum size of the rows in a response. A response that reaches it has fewer rows than requested."""
MAX_TAGS: Final = 100
MAX_COUNTS: Final = 20_000


class ConsoleServicer(Servicer, console_pb2_grpc.ConsoleServiceServicer):
    """Serves ConsoleService. ``members`` returns the members of the LAN pool by name, for the versions of their agents."""

    def __init__(
        self, parts: CatalogParts, members: Callable[[], Mapping[str, Member]], heartbeats: Heartbeats, limits: AgentlessSettings
    ) -> None:
        super().__init__(parts)
        self._row_cache = RowCache(lambda: self._state, members)
        self._heartbeats = heartbeats
        self.unrun = UnrunChecks(lambda: self._state.store, limits, heartbeats.survey)

    def sweep(self, now: float) -> None:
        """Frees the cached rows that have not been requested recently."""
        self._row_cache.sweep(now)

    @in_any_datacenter(ConsoleServiceStub)
    async def GetOverview(self, request: console_pb2.GetOverviewRequest, context: Any) -> console_pb2.GetOverviewResponse:
        meta, caller = await self._read(request.header, await self._wait_for_health(request), CHANGES)
        rows, problems = self._row_cache.of(caller, time.monotonic()), Problems()
        services = await rows.services()
        async for service in in_slices(_service_rows(services, separate_maintenance=request.separate_maintenance), await start_request()):
            problems.add_service(service)
        async for node in in_slices(await rows.nodes(), await start_request()):
            problems.add_node(node)
        state = self._state
        overview = problems.overview(state.store, rows.services_on)
        gone = gone_services(state.changes, {row.key for row in services}, caller, now_ms())
        # A page of changes never splits a log entry, so a limit of exactly five could return fewer than five.
        latest = console_pb2.ListChangesRequest(limit=4 * LATEST_CHANGES, before_index=state.applied_index + 1)
        return console_pb2.GetOverviewResponse(
            meta=meta,
            now_ms=now_ms(),
            services=counts_to_proto(overview.services),
            nodes=counts_to_proto(overview.nodes),
            problems=map(problem_to_proto, overview.problems),
            problem_count=overview.problem_count,
            gone=map(problem_to_proto, gone[:MAX_PROBLEMS]),
            gone_count=len(gone),
            maintenance=map(problem_to_proto, overview.maintenance),
            changes=(await self._changes(latest, caller, keys_once=True)).rows[:LATEST_CHANGES],
            well_since_ms=healthy_since_ms(state.changes, caller, now_ms()) if overview.is_healthy and not gone else 0,
            hides_keys=_hides_keys(caller),
        )

    @in_any_datacenter(ConsoleServiceStub)
    async def ListServiceHealth(self, request: console_pb2.ListServiceHealthRequest, context: Any) -> console_pb2.ListServiceHealthResponse:
        if request.counts_limit > MAX_COUNTS:
            raise BadRequest(f"{request.counts_limit} rows were requested; the maximum is {MAX_COUNTS}", field="counts_limit")
        selection: Selection[Any] = Selection(window_from_proto(request.window), request.counts_limit)
        meta, caller = await self._read(request.header, request.read, HEALTH)
        services = await self._row_cache.of(caller, time.monotonic()).services()
        selected = await _select(selection, _service_rows(services, separate_maintenance=request.separate_maintenance))
        rows, selected = await _messages(selected, service_counts_to_proto if request.counts_limit else service_to_proto)
        return console_pb2.ListServiceHealthResponse(summary=summary_to_proto(selected, meta, now_ms()), rows=rows)

    @in_any_datacenter(ConsoleServiceStub)
    async def ListNodeHealth(self, request: console_pb2.ListNodeHealthRequest, context: Any) -> console_pb2.ListNodeHealthResponse:
        selection: Selection[Any] = Selection(window_from_proto(request.window))
        meta, caller = await self._read(request.header, request.read, HEALTH)
        health_rows = self._row_cache.of(caller, time.monotonic())
        nodes = await health_rows.nodes()
        if request.node:
            nodes = [row for row in nodes if row.key == fold(request.node)]

        def convert(row: NodeRow) -> console_pb2.NodeHealth:
            return node_to_proto(row, len(health_rows.services_on(row.key)), len(health_rows.checks_on(row.key)))

        rows, selected = await _messages(await _select(selection, nodes), convert)
        return console_pb2.ListNodeHealthResponse(summary=summary_to_proto(selected, meta, now_ms()), rows=rows)

    @in_any_datacenter(ConsoleServiceStub)
    async def ListInstances(self, request: console_pb2.ListInstancesRequest, context: Any) -> console_pb2.ListInstancesResponse:
        if not (request.service or request.node):
            raise BadRequest("a service or a node is required", field="service")
        selection: Selection[Any] = Selection(window_from_proto(request.window))
        service, node, service_id = fold(request.service), fold(request.node), fold(request.id)
        topic = Topic(TopicKind.SERVICE, service) if service else Topic(TopicKind.NODE, node)
        topics = (topic, RUNNERS) if self._state.store.has_instances(RUNNER_SERVICE) else (topic,)
        meta, caller = await self._read(request.header, request.read, topics)
        store, tags = self._state.store, Counter[str]()
        assignments, node_checks, of_program = Assignments(store, caller), [], False
        if (stored_node := store.nodes.get(node)) is not None and sees_node(caller, stored_node.name):
            node_checks = [check_to_proto(check, assignments.of(stored_node, check)) for check in store.checks_of(node, "")]
            # Whether the node belongs to an application ("program") that registered over a stream, and lasts as long as its session.
            of_program = is_owned_by_session(store, stored_node)
        health_rows = self._row_cache.of(caller, time.monotonic())
        async for row in instances(store, caller, health_rows, service=service, node=node, service_id=service_id):
            tags.update(row.tags)
            selection.add(row)
        rows, selected = await _messages(selection.result(), partial(instance_to_proto, assignments=assignments))
        is_agentless = bool(rows and service_id) and node in store.virtual.nodes
        return console_pb2.ListInstancesResponse(
            gateways=await self._gateways(request) if is_agentless else common_pb2.GATEWAY_PRESENCE_UNSPECIFIED,
            summary=summary_to_proto(selected, meta, now_ms()),
            rows=rows,
            tags=tags_to_proto(tags, MAX_TAGS),
            node_checks=node_checks,
            of_program=of_program,
        )

    @in_any_datacenter(ConsoleServiceStub)
    async def ListChanges(self, request: console_pb2.ListChangesRequest, context: Any) -> console_pb2.ListChangesResponse:
        row_limit(request.limit)
        if request.kind not in console_pb2.ChangeKind.values():
            raise BadRequest(f"unknown kind {request.kind}", field="kind")
        meta, caller = await self._read(request.header, request.read, CHANGES)
        response = await self._changes(request, caller)
        response.meta.CopyFrom(meta)
        response.hides_keys = has_keys(request) and _hides_keys(caller)
        return response

    @in_any_datacenter(ConsoleServiceStub)
    async def GetServiceHistory(self, request: console_pb2.GetServiceHistoryRequest, context: Any) -> console_pb2.GetServiceHistoryResponse:
        if not request.service:
            raise BadRequest("a service is required", field="service")
        meta, caller = await self._read(request.header, request.read, (Topic(TopicKind.SERVICE, fold(request.service)),))
        history = ServiceHistory(self._state, request, caller, now_ms())
        async for _ in in_slices(history.scan(), await start_request()):
            pass
        response = history.response()
        response.leaderless.extend(history.leaderless(self._leadership.lost_at_ns, has_leader=meta.known_leader))
        response.meta.CopyFrom(meta)
        return response

    @in_any_datacenter(ConsoleServiceStub)
    async def GetNodeImpact(self, request: console_pb2.GetNodeImpactRequest, context: Any) -> console_pb2.GetNodeImpactResponse:
        if not request.node:
            raise BadRequest("a node is required", field="node")
        meta, caller = await self._read(request.header, request.read, HEALTH)
        rows, node = self._row_cache.of(caller, time.monotonic()), fold(request.node)
        scan = instances(self._state.store, caller, rows, service=fold(request.service), node=node, service_id=fold(request.id))
        on_node = [row async for row in scan]
        impacts = impact_of(on_node, await rows.services({fold(row.instance.service.name) for row in on_node}))
        is_failed = (found := rows.node(node)) is not None and found.failed
        return console_pb2.GetNodeImpactResponse(meta=meta, services=map(impact_to_proto, impacts), failed=is_failed)

    @in_any_datacenter(ConsoleServiceStub)
    async def CountUnrunChecks(self, request: console_pb2.CountUnrunChecksRequest, context: Any) -> console_pb2.CountUnrunChecksResponse:
        meta, caller = await self._read(request.header, request.read, (*HEALTH, SESSIONS_TOPIC))
        response = await self.unrun.count(caller, with_replicas=caller.permissions.allows(Resource.OPERATOR, Level.READ))
        if (response.agentless.gateways == GATEWAY_PRESENCE_UNKNOWN or self._heartbeats.is_refused) and not self._leader.is_here:
            # with ACLs but no certificates, the leader refuses this server's own query, so forward the caller's request with its token
            with suppress(RostraError):
                response = await self._call_leader("CountUnrunChecks", request)
        response.meta.CopyFrom(meta)
        return response

    @in_any_datacenter(ConsoleServiceStub)
    async def ListLocks(self, request: console_pb2.ListLocksRequest, context: Any) -> console_pb2.ListLocksResponse:
        locks = LockList(request.query, request.after, request.limit)
        meta, caller = await self._read(request.header, request.read, (SESSIONS_TOPIC, keys_topic(b"")))
        store = self._state.store
        async for key in in_slices(store.keys.locks.between(b"", None), await start_request()):
            if lists_key(caller, key):
                locks.add(store, key, lambda session: sees_session(caller, session, store))
        locked_since = self._state.changes.locked_since()
        return console_pb2.ListLocksResponse(
            meta=meta,
            now_ms=now_ms(),
            rows=[lock_to_proto(lock, locked_since.get(lock.record.key, 0)) for lock in locks.rows],
            total=locks.total,
            next=locks.next,
            hides_keys=_hides_keys(caller),
        )

    @in_any_datacenter(ConsoleServiceStub)
    async def Find(self, request: console_pb2.FindRequest, context: Any) -> console_pb2.FindResponse:
        finder = Finder(request.query, request.limit, separate_maintenance=request.separate_maintenance)
        meta, caller = await self._read(request.header, request.read, (*CHANGES, QUERIES_TOPIC))
        hits = await search(finder, self._state.store, caller, self._row_cache.of(caller, time.monotonic()), partial(lists_key, caller))
        hides = _hides_keys(caller)
        too_many = not hides and has_too_many_keys(self._state.store)
        return console_pb2.FindResponse(meta=meta, hits=map(hit_to_proto, hits), hides_keys=hides, too_many_keys=too_many)

    async def _changes(
        self, request: console_pb2.ListChangesRequest, caller: Caller, *, keys_once: bool = False
    ) -> console_pb2.ListChangesResponse:
        tokens = self._state.store.access.tokens
        changes = ChangeList(
            self._state.changes, request, caller, now_ms(), lambda accessor_id: tokens.get(fold(accessor_id)), keys_once=keys_once
        )
        async for _ in in_slices(changes.scan(), await start_request()):
            pass
        return changes.response()

    async def _gateways(self, request: console_pb2.ListInstancesRequest) -> common_pb2.GatewayPresence.ValueType:
        """Returns whether a gateway replica is connected, querying the leader if necessary.

        While that is unknown, the agents that run checks for virtual nodes remove no agentless instance.
        """
        gateways = (await self._heartbeats.survey()).gateways
        if gateways == GATEWAY_PRESENCE_UNKNOWN and not self._leader.is_here:
            with suppress(RostraError):  # with the caller's token, as in CountUnrunChecks
                instance = console_pb2.ListInstancesRequest(node=request.node, id=request.id)
                response: console_pb2.ListInstancesResponse = await self._call_leader("ListInstances", instance)
                return response.gateways or gateways
        return gateways

    async def _call_leader(self, method: str, request: Any) -> Any:
        async with self._leader.until_replaced():
            stub = ConsoleServiceStub(await self._leader.get())
            return await response_of(getattr(stub, method)(request, timeout=LEADER_TIMEOUT_S / 2))

    async def _wait_for_health(self, request: console_pb2.GetOverviewRequest) -> common_pb2.ReadOptions:
        """During the first ``KEYS_DELAY_MS`` of a blocking query, waits only for a health change. Returns the options for the remaining
        wait."""
        options = copy(request.read)
        if 0 < options.wait_index <= self._state.applied_index:
            wait_ms = round(wait_s(options) * 1000)
            options.wait_ms = min(wait_ms, KEYS_DELAY_MS)
            await self._read(request.header, options, HEALTH)
            options.wait_ms = max(1, wait_ms - KEYS_DELAY_MS)
        return options

    async def _read(
        self, header: common_pb2.RequestHeader, options: common_pb2.ReadOptions, topics: Sequence[Topic]
    ) -> tuple[common_pb2.ReadMeta, Caller]:
        """Waits until the state is fresh enough and, for a blocking query, until one of the topics has changed.

        Returns the response's metadata and the caller. Data read afterwards may be newer than that index, so the next blocking query may
        return once without a change.
        """
        if options.filter:
            raise BadRequest("console lists do not support filter expressions: use the window field", field="filter")
        meta = await self._reads.wait_for_change(
            options, timeout_s(header), lambda: topics, lambda: queries.last_change(self._state, topics)
        )
        return meta, await self._access.caller()


def _hides_keys(caller: Caller) -> bool:
    return not caller.allows_all(Resource.KEY, caller.list_level, "")


def _service_rows(rows: Iterable[ServiceRow], *, separate_maintenance: bool) -> Iterable[ServiceRow]:
    return map(ServiceRow.with_separate_maintenance, rows) if separate_maintenance else rows


async def _select[R: Row](selection: Selection[R], rows: Iterable[R]) -> Selected[R]:
    async for row in in_slices(rows, await start_request()):
        selection.add(row)
    return selection.result()


async def _messages[R: Row](selected: Selected[R], convert: Callable[[R], Any]) -> tuple[list[Any], Selected[R]]:
    """Converts as many of the selected rows as fit into a response. Returns the messages, and the selection cut to match."""
    messages: list[Any] = []
    size = 0
    async for row in in_slices(selected.rows, await start_request()):
        messages.append(convert(row))
        size += messages[-1].ByteSize()
        if size >= MAX_RESPONSE_BYTES:
            break
    return messages, selected.first(len(messages))


def now_ms() -> int:
    """Returns this server's time, against which the console computes ages such as "5 minutes ago"."""
    return time.time_ns() // 1_000_000
