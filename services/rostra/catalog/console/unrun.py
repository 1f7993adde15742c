"""Counts the checks that nobody runs. Without runners, only virtual nodes count: on other nodes, a program may write the results."""

from __future__ import annotations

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
from rostra.common.access.levels import Level, Resource
from rostra.common.beats import next_beat
from rostra.common.model.catalog import Check
from rostra.common.model.check_kinds import CHECK_KINDS, NO_DEFINITION
from rostra.common.model.runners import NOT_ALLOWED, RUNNER_SERVICE, is_runner
from rostra.common.model.virtual_nodes import LOOPBACK, VIRTUAL_END, VIRTUAL_PREFIX, is_virtual
from rostra.common.rpc.time_slices import begin_request, in_slices
from rostra.v1.catalog_stream_pb2 import TrackReplicasResponse
from rostra.v1.console_pb2 import CountUnrunChecksResponse

MEASURE_S: Final = 10.0
ESM_SERVICE: Final = "consul-esm"

_UNRUN: Final = Gauge(
    "rostra_catalog_unrun_checks_count",
    "Checks without a runner, on virtual nodes or if the datacenter uses runners. NaN until the catalog has caught up",
)


class UnrunChecks:
    """Remembers that there were runners after the last one has left, until this process exits or consul-esm replaces them."""

    def __init__(
        self, store: Callable[[], Store], limits: AgentlessSettings, survey: Callable[[], Awaitable[TrackReplicasResponse]]
    ) -> None:
        self._limits = limits
        self._survey = survey
        self._store = store
        self._uses_runners = False

    async def count(self, caller: Caller, *, with_replicas: bool = False) -> CountUnrunChecksResponse:
        """Counts those that the caller may see, and names the first."""
        store, answer = self._store(), CountUnrunChecksResponse()
        if any(map(is_runner, store.instances(RUNNER_SERVICE))):
            self._uses_runners = True
        elif store.has_instances(ESM_SERVICE):
            self._uses_runners = False
        agentless = await count_agentless(store, caller)
        if agentless.instances or with_replicas:
            survey = await self._survey()
            answer.replicas.extend(survey.connected if with_replicas else ())
            if agentless.instances:
                agentless.gateways = survey.gateways
        if agentless.instances or caller.permissions.allows(Resource.OPERATOR, Level.READ):
            agentless.reached_limit = reached_limit(store, self._limits)
        if agentless.ListFields():
            answer.agentless.CopyFrom(agentless)
        if self._uses_runners:
            checks = store.checks.values()
        elif agentless.instances and not store.has_instances(ESM_SERVICE):
            checks = store.checks.between((VIRTUAL_PREFIX, ""), (VIRTUAL_END, ""))
        else:
            return answer
        assignments = Assignments(store, caller)
        async for check in in_slices(checks, await begin_request()):
            if not (_needs_runner(check) and sees_check(caller, check)):
                continue
            node = store.nodes.get(fold(check.node))
            if node is None or not (self._uses_runners or is_virtual(node)) or not (reason := assignments.why_not_run(node, check)):
                continue
            if is_virtual(node) and reason.startswith((LOOPBACK, NOT_ALLOWED)):  # the application's mistake, not the operator's
                answer.agentless.refused_checks += 1
                continue
            answer.count += 1
            if answer.count == 1 or (node.name, check.check_id) < (answer.node, answer.check_id):
                answer.node = node.name
                answer.check_id = check.check_id
                answer.reason = reason
        return answer

    async def measure(self, is_ready: Callable[[], bool]) -> None:
        """Keeps the metric up to date. Runs until it is cancelled."""
        while True:
            answer = await self.count(unrestricted()) if is_ready() else None
            _UNRUN.set(math.nan if answer is None else answer.count)
            export_agentless(None if answer is None else answer.agentless)
            await next_beat(MEASURE_S)


def _needs_runner(check: Check) -> bool:
    """False without a definition, and for a TTL: the program that registered such a check writes its status."""
    definition = check.definition
    return definition is not NO_DEFINITION and any(getattr(definition, kind.field) for kind in CHECK_KINDS if kind.type != "ttl")
