"""Counts the checks in the catalog that no agent executes, for the status report and a metric.

Checks on nodes without an agent are executed by runners: agents that run checks for other nodes. If the datacenter has no runners, only
checks on virtual nodes (those of agentless applications) count, because on other nodes an external tool may write the results.
"""

import math
from collections.abc import Awaitable, Callable
from typing import Final

from prometheus_client import Gauge

from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.console.agentless import count_agentless, export_agentless, reached_limit
from rostra.catalog.core.assignments import Assignments
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.visibility import sees_check
from rostra.common.access.caller import Caller, unrestricted
from rostra.common.access.hiding import may_hide_instances
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.beats import next_beat
from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.runners import NOT_ALLOWED, RUNNER_SERVICE, is_runner
from rostra.common.model.virtual_nodes import LOOPBACK, is_virtual
from rostra.v1.catalog_stream_pb2 import TrackReplicasResponse
from rostra.v1.console_pb2 import CountUnrunChecksResponse

MEASURE_INTERVAL_S: Final = 10.0
ESM_SERVICE: Final = "consul-esm"

_UNRUN: Final = Gauge(
    "rostra_catalog_unrun_checks_count",
    "Checks without a runner, on virtual nodes or if the datacenter uses runners. NaN until the catalog has caught up",
)


class UnrunChecks:
    """Counts the checks that are not executed, and adds the status of agentless services to the response.

    After the last runner has left, the datacenter still counts as using runners until this process exits or consul-esm replaces them.
    ``survey`` returns the leader's information about the connected replicas, the gateway and DNS processes that run without a node.
    consul-esm is HashiCorp's external checker.
    """

    def __init__(
        self, store: Callable[[], Store], limits: AgentlessSettings, survey: Callable[[], Awaitable[TrackReplicasResponse]]
    ) -> None:
        self._limits = limits
        self._survey = survey
        self._store = store
        self._uses_runners = False
        self._scanned: tuple[object, CountUnrunChecksResponse] = None, CountUnrunChecksResponse()
        """The inputs and the result of the last scan, so that an idle server does not repeat it."""

    async def count(self, caller: Caller, *, with_replicas: bool = False) -> CountUnrunChecksResponse:
        """Counts the unexecuted checks that the caller may see, and names the first of them."""
        store, response = self._store(), CountUnrunChecksResponse()
        if any(map(is_runner, store.instances(RUNNER_SERVICE))):
            self._uses_runners = True
        elif store.has_instances(ESM_SERVICE):
            self._uses_runners = False
        agentless = await count_agentless(store, caller)
        if agentless.instances or with_replicas:
            survey = await self._survey()
            response.replicas.extend(survey.connected if with_replicas else ())
            if agentless.instances:
                agentless.gateways = survey.gateways
            if survey.HasField("heartbeats") and (agentless.instances or survey.heartbeats.delay_ms):
                agentless.heartbeats.delay_ms = survey.heartbeats.delay_ms
                agentless.heartbeats.late_replica = survey.heartbeats.late_replica if with_replicas else ""
                agentless.heartbeats.recent_expiries = 0 if may_hide_instances(caller) else survey.heartbeats.recent_expiries
        if agentless.instances or caller.permissions.allows(Resource.OPERATOR, Level.READ):
            agentless.reached_limit = reached_limit(store, self._limits)
        if agentless.ListFields():
            response.agentless.CopyFrom(agentless)
        if self._uses_runners or (agentless.instances and not store.has_instances(ESM_SERVICE)):
            basis = (caller, store.change_marker, self._uses_runners)
            if self._scanned[0] != basis:
                self._scanned = basis, await self._scan(store, caller)
            response.MergeFrom(self._scanned[1])
        return response

    async def _scan(self, store: Store, caller: Caller) -> CountUnrunChecksResponse:
        response, assignments = CountUnrunChecksResponse(), Assignments(store, caller)
        async for check in in_slices(list(store.runner_checks.values()), await start_request()):
            if not sees_check(caller, check, store):
                continue
            node = store.nodes.get(fold(check.node))
            if node is None or not (self._uses_runners or is_virtual(node)) or not (reason := assignments.why_not_run(node, check)):
                continue
            if is_virtual(node) and reason.startswith((LOOPBACK, NOT_ALLOWED)):  # the application's mistake, not the operator's
                response.agentless.refused_checks += 1
                continue
            response.count += 1
            if response.count == 1 or (node.name, check.check_id) < (response.node, response.check_id):
                response.node = node.name
                response.check_id = check.check_id
                response.reason = reason
        return response

    async def measure(self, is_ready: Callable[[], bool]) -> None:
        """Keeps the metrics up to date until cancelled."""
        while True:
            response = await self.count(unrestricted()) if is_ready() else None
            _UNRUN.set(math.nan if response is None else response.count)
            export_agentless(None if response is None else response.agentless)
            await next_beat(MEASURE_INTERVAL_S)
