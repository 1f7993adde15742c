"""Runs commands on all processes of a node: reload, set a token, and collect statistics, metrics or logs.

A command is sent as an *order* to the gossip process, which relays it to the others. Each command either reaches every process, or names
those that it missed. An *outcome* is one process's result. ``own`` is this process, and a *trouble* is a persistent problem that a process
reports.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from grpc import aio
from msgspec import Struct, field

from rostra.agent.node.link import unreachable_reason
from rostra.agent.node.metrics import metrics_of
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.relay import DEFAULT_ORDER_TIMEOUT_S, ORDER_TIMEOUTS_S
from rostra.agent.node.roster import troubles_of
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.loop.time_slices import take_turn
from rostra.common.model.processes import Disk, NodeProcess, ProcessState
from rostra.common.role_clients.calls import messages_of
from rostra.common.telemetry.consul_names import OtherMetrics
from rostra.common.telemetry.logs import LEVELS
from rostra.errors import RostraError
from rostra.v1 import processes_pb2, processes_pb2_grpc
from rostra.v1.agent_pb2 import SetTokenRequest, StreamLogsRequest, StreamLogsResponse
from rostra.v1.processes_pb2 import OrderOutcome, ProcessOrder, RelayRequest
lazy from rostra.common.access.caller import Caller

log = logging.getLogger("rostra.agent")

RETRY_DELAY_S: Final = 1.0
"""The pause before the other processes' logs are requested again. It is also added to an order's timeout, for the relay."""
_STATES: Final = {state.value: state for state in ProcessState}


class OrderOutcomes(Struct):
    """The results of an order, by process name: ``done`` has the outcomes, and ``missed`` the reason for each process without one."""

    done: dict[str, OrderOutcome] = field(default_factory=dict)
    missed: dict[str, str] = field(default_factory=dict)

    @property
    def missed_text(self) -> str:
        return "; ".join(f"{name} ({reason})" for name, reason in self.missed.items())


class Node:
    """All processes of this node, as seen from this one. ``listed`` returns the current process list.

    ``gossip`` is None in a process that belongs to no node, and in a DNS worker, which its parent manages.
    """

    def __init__(self, own: OwnProcess, listed: Callable[[], Sequence[processes_pb2.NodeProcess]], gossip: aio.Channel | None) -> None:
        self.own = own
        self.listed = listed
        self._stub = None if gossip is None else processes_pb2_grpc.ProcessServiceStub(gossip)
        self._setting_token = asyncio.Lock()

    def processes(self) -> Sequence[NodeProcess]:
        return [
            NodeProcess(
                each.name,
                tuple(each.roles),
                _STATES.get(each.state, ProcessState.UNKNOWN),
                each.version,
                each.address,
                each.host,
                each.pid,
                each.reason,
                troubles_of(each),
                _disk(each.disk) if each.HasField("disk") else None,
            )
            for each in self.listed()
        ]

    async def reload_others(self, applied: Sequence[str], needs_restart: Sequence[str]) -> tuple[Sequence[str], Sequence[str]]:
        """Reloads the other processes, and merges their keys with those from this process's reload. Returns (applied, needs restart)."""
        outcomes = await self.order(ProcessOrder(reload=True))
        if outcomes.missed:
            raise RostraError(f"failed to reload these processes of the node: {outcomes.missed_text}")
        for outcome in outcomes.done.values():
            applied, needs_restart = [*applied, *outcome.reload.applied], [*needs_restart, *outcome.reload.needs_restart]
        return list(dict.fromkeys(applied)), [key for key in dict.fromkeys(needs_restart) if key not in applied]

    async def set_token(self, slot: str, secret: str) -> None:
        """Sets an agent token in all processes. This process validates and stores it before the others receive it."""
        assert self.own.tokens is not None
        async with self._setting_token:
            running = [role for each in self.listed() if each.state == ProcessState.RUNNING.value for role in each.roles]
            version = await self.own.tokens.set(slot, secret, running)
            outcomes = await self.order(ProcessOrder(token=SetTokenRequest(type=slot, secret=secret), token_version=version))
        if outcomes.missed:
            raise RostraError(f"failed to set the token in these processes of the node: {outcomes.missed_text}")

    async def add_stats(self, groups: dict[str, dict[str, str]]) -> None:
        """Adds the other processes' statistics to ``groups``. If a group conflicts with an existing one, the process name is appended."""
        outcomes = await self.order(ProcessOrder(stats=True))
        for name, outcome in sorted(outcomes.done.items()):
            for group, numbers in outcome.stats.items():
                known = groups.get(group, {})
                differs = any(known.get(key, value) != value for key, value in numbers.values.items())
                groups.setdefault(f"{group}.{name}" if differs else group, {}).update(numbers.values)
        if outcomes.missed:
            groups["missed"] = outcomes.missed

    async def metrics(self, *, without_buckets: bool = False) -> OtherMetrics:
        """Returns the metrics of the other processes. The buckets of histograms are a quarter of their series."""
        outcomes = await self.order(ProcessOrder(metrics=True, without_buckets=without_buckets))
        await take_turn("metrics of the node")  # the responses for many scrapes may arrive together
        return metrics_of(outcomes.done, [each for each in self.listed() if each.id != self.own.id])

    async def logs(self, level: str, *, as_json: bool) -> AsyncGenerator[Sequence[StreamLogsResponse]]:
        """Yields the new log lines of all processes. If a process cannot be reached, this one logs a line that names it."""
        order = ProcessOrder(logs=StreamLogsRequest(level=level, json=as_json))
        lines: asyncio.Queue[Sequence[StreamLogsResponse]] = asyncio.Queue(1)
        warn_missed = partial(log.log, max(logging.WARNING, LEVELS[level]), "monitor cannot stream the log of a process")

        async def read_own() -> None:
            async with contextlib.aclosing(self.own.outcomes(order)) as outcomes:
                async for outcome in outcomes:
                    await lines.put(outcome.lines)

        async def read_others() -> None:
            warned: Mapping[str, str] = {}
            while True:
                try:
                    async with contextlib.aclosing(self._relayed(order, None)) as responses:
                        async for response in responses:
                            warned = {}
                            if response.outcome.error:
                                warn_missed(extra={"missed": response.process, "reason": response.outcome.error})
                            await lines.put(response.outcome.lines)
                except RostraError as error:
                    missed = self._all_missed(error)
                    for name in missed.keys() - warned.keys():
                        warn_missed(extra={"missed": name, "reason": missed[name]})
                    warned = missed
                await asyncio.sleep(RETRY_DELAY_S)

        async with StreamTasks() as tasks:
            tasks.start(read_own(), "own log")
            if self._stub is not None:
                tasks.start(read_others(), "logs of the other processes")
            while True:
                yield await lines.get()

    async def order(self, order: ProcessOrder) -> OrderOutcomes:
        """Sends an order to all other processes, and waits for their outcomes."""
        outcomes = OrderOutcomes()
        if self._stub is None:
            return outcomes
        try:
            async for response in self._relayed(
                order, (ORDER_TIMEOUTS_S.get(order.WhichOneof("kind") or "") or DEFAULT_ORDER_TIMEOUT_S) + RETRY_DELAY_S
            ):
                if response.outcome.error:
                    outcomes.missed[response.process] = response.outcome.error
                else:
                    outcomes.done[response.process] = response.outcome
        except RostraError as error:
            outcomes.missed = {name: reason for name, reason in self._all_missed(error).items() if name not in outcomes.done}
        return outcomes

    def _relayed(self, order: ProcessOrder, timeout_s: float | None) -> AsyncGenerator[Any]:
        assert self._stub is not None
        return messages_of(partial(self._stub.Relay, timeout=timeout_s), RelayRequest(caller_id=self.own.id, order=order))

    def _all_missed(self, error: RostraError) -> dict[str, str]:
        return {each.name: unreachable_reason(error) for each in self.listed() if each.id != self.own.id}


def _disk(disk: processes_pb2.ProcessDisk) -> Disk:
    return Disk(disk.path, disk.total_bytes, disk.free_bytes, disk.total_inodes, disk.free_inodes)


class NodeServicer(processes_pb2_grpc.NodeServiceServicer):
    """Implements NodeService. ``caller`` returns the permissions of the current request, or None if ACLs are disabled."""

    def __init__(self, node: Node, name: str, caller: Callable[[], Awaitable[Caller | None]]) -> None:
        self._node = node
        self._name = name
        self._caller = caller

    async def ListProcesses(self, request: processes_pb2.ListProcessesRequest, context: Any) -> processes_pb2.ListProcessesResponse:  # noqa: N802
        if (caller := await self._caller()) is not None:
            caller.require(Resource.AGENT, Level.READ, self._name)
        return processes_pb2.ListProcessesResponse(processes=self._node.listed())
