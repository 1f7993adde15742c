"""Warns that ``external_checks`` has no effect on a node without the local role (docs/reference/processes.md#a-node-without-local)."""

import asyncio
import logging
from collections.abc import Callable, Sequence

from rostra.agent.housekeeping import next_round
from rostra.agent.vitals import LAG_THRESHOLD_S
from rostra.common.model.processes import ProcessState
from rostra.common.part import Part
from rostra.v1.processes_pb2 import NodeProcess

log = logging.getLogger("rostra.agent")


class NoRunner(Part):
    """Warns once, in a process that has ``external_checks.enabled`` and does not run local. ``listed`` returns the node's processes."""

    name = "no runner"

    def __init__(self, listed: Callable[[], Sequence[NodeProcess]], *, is_replica: bool) -> None:
        self._listed = listed
        self._is_replica = is_replica

    async def run(self) -> None:
        if self._is_replica:
            _warn("a replica has no local role", "set external_checks on an agent, or on a server that runs local")
        elif not await self._has_local():
            advice = "start rostra local with the same external_checks, or restart the gateway with these and -full-gateway"
            _warn("this node has no local role", advice)
        await asyncio.Event().wait()  # a part that returns stops the process

    async def _has_local(self) -> bool:
        """Whether the node has a local role, once gossip lists the processes. One that is down counts, because ``rostra status`` reports
        it."""
        while not any("gossip" in each.roles and each.state != ProcessState.UNKNOWN.value for each in self._listed()):
            await next_round()
        await asyncio.sleep(LAG_THRESHOLD_S)  # the processes of a node start in any order
        return any("local" in each.roles for each in self._listed())


def _warn(reason: str, advice: str) -> None:
    log.warning(
        "external checks are enabled, but not run", extra={"reason": f"only the local role runs them, and {reason}", "advice": advice}
    )
