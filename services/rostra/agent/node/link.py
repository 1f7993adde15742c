"""The stream from this process to the gossip process of its node (docs/design/processes.md).

This process periodically reports its state on the stream. It receives the list of the node's processes, the agent's tokens, and *orders*:
commands from another process of the node, such as reload or stop.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Any, Final

from grpc import aio

from rostra.agent.housekeeping import ROUND_INTERVAL_S
from rostra.agent.node.generations import generations_of
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.roster import MAX_SILENT_TICKS
from rostra.common.loop.beats import next_beat
from rostra.common.loop.stream_tasks import StreamTasks, write_all
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.processes import ProcessState
from rostra.common.part import Part
from rostra.common.rpc.status import error_from_rpc, require_decoded
from rostra.errors import Conflict, PermissionDenied, RostraError, Timeout
from rostra.v1.processes_pb2 import NodeProcess, ProcessOrder, ReportRequest, ReportResponse, TokenChange
from rostra.v1.processes_pb2_grpc import ProcessServiceStub

log = logging.getLogger("rostra.agent")

REPORT_INTERVAL_S: Final = 1.0
"""The report interval while the process is not ready. A running process reports at each round of the housekeeping timer."""
RETRY_DELAY_S: Final = 0.25
FIRST_RESPONSE_TIMEOUT_S: Final = 3.0
FINAL_REPORT_TIMEOUT_S: Final = 1.0
MAX_UNSENT: Final = 64


class Link(Part):
    """Maintains the stream, and reconnects after failures. It starts before the roles, so that they have the tokens, and stops last."""

    name = "link"

    def __init__(self, own: OwnProcess, gossip: aio.Channel) -> None:
        self._own = own
        self._stub = ProcessServiceStub(gossip)
        self._listed: Sequence[NodeProcess] = ()
        self._failure: RostraError | None = Timeout()
        """Why the stream last failed, or None while it works."""
        self._silent_s = 0.0
        """The time since the last message from gossip."""
        self._unsent: asyncio.Queue[ReportRequest] = asyncio.Queue(MAX_UNSENT)
        self._reported_tokens: Sequence[TokenChange] = ()
        """The token changes that were last sent on the current stream."""
        self._first_attempt_done = asyncio.Event()
        self._is_stopping = False
        self._task: asyncio.Task[None] | None = None

    def processes(self) -> Sequence[NodeProcess]:
        """Returns the node's processes as gossip last listed them. While gossip does not respond, the state of the others is unknown."""
        if self._failure is None:
            return self._listed
        own = self._own.describe()
        listed = [own if each.id == own.id else _with_unknown_state(each, self._failure) for each in self._listed]
        return listed or [_with_unknown_state(NodeProcess(name="gossip", roles=["gossip"]), self._failure), own]

    async def start(self) -> None:
        for store in self._own.stores.values():
            store.on_claim = partial(asyncio.get_running_loop().call_soon_threadsafe, self._report)
        self._task = asyncio.create_task(self._keep_reporting(), name="reports to gossip")
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._first_attempt_done.wait(), FIRST_RESPONSE_TIMEOUT_S)
        if self._task.done():
            self._task.result()

    async def run(self) -> None:
        assert self._task is not None
        await self._own.started.wait()
        self._report()
        await asyncio.shield(self._task)

    async def stop(self) -> None:
        if self._task is None:
            return
        self._is_stopping = True
        if self._failure is None:
            self._report()
            await asyncio.wait([self._task], timeout=FINAL_REPORT_TIMEOUT_S)
        self._task.cancel()
        await asyncio.wait([self._task])

    async def _keep_reporting(self) -> None:
        while True:
            self._unsent, self._silent_s, self._reported_tokens = asyncio.Queue(MAX_UNSENT), 0.0, ()
            call = self._stub.Report()
            failure: RostraError = Timeout()
            try:
                async with StreamTasks() as tasks:
                    tasks.start(write_all(_queue_items(self._unsent), call), "write reports")
                    await run_until_first_ends(read=self._read(call, tasks), report=self._report_until_silence())
            except aio.AioRpcError as error:
                failure = error_from_rpc(error)
            except RostraError as error:
                failure = error
            finally:
                call.cancel()
            if self._is_stopping:
                return
            is_refused = isinstance(failure, PermissionDenied)
            if is_refused and type(failure) is not type(self._failure):
                log.warning("this process cannot receive node-wide commands", extra={"reason": unreachable_reason(failure)})
            if self._failure is None:
                self._own.on_gossip_lost()
            self._failure = failure
            # Without gossip's list, no process may publish its change counters.
            self._own.publishers.update(())
            self._own.link_failures += 1
            self._first_attempt_done.set()
            if isinstance(failure, Conflict):  # gossip has admitted another process
                raise failure
            await asyncio.sleep(MAX_SILENT_TICKS * REPORT_INTERVAL_S if isinstance(failure, PermissionDenied) else RETRY_DELAY_S)

    async def _report_until_silence(self) -> None:
        """Sends reports periodically. Returns when gossip has been silent for too long."""
        while self._silent_s < MAX_SILENT_TICKS * REPORT_INTERVAL_S:
            period_s = ROUND_INTERVAL_S if self._report().state == ProcessState.RUNNING.value else REPORT_INTERVAL_S
            self._silent_s += period_s
            await next_beat(period_s)

    def _report(self) -> NodeProcess:
        process = self._own.describe()
        if self._is_stopping:
            process.state = ProcessState.STOPPED.value
        report = ReportRequest(process=process, generations=generations_of(self._own.stores))
        # Gossip may have missed a change, or lost its directory. A change without a version may be one that gossip has seen undone.
        tokens = [each for each in self._own.token_changes() if each.version]
        if tokens != self._reported_tokens:
            report.token_changes.extend(tokens)
        with contextlib.suppress(asyncio.QueueFull):  # the next report follows soon
            self._unsent.put_nowait(report)
            self._reported_tokens = tokens
        return process

    async def _read(self, call: Any, tasks: StreamTasks) -> None:
        running: dict[int, asyncio.Task[None]] = {}
        message: ReportResponse
        async for message in call:
            self._silent_s = 0.0
            self._own.gossip_heard_at_s = time.time()
            self._own.merge_tokens(require_decoded(message).token_changes)
            for token in () if message.token_changes else message.tokens:  # an older gossip sends only these
                async for _ in self._own.outcomes(ProcessOrder(token=token)):
                    pass
            if message.processes:
                self._listed, self._failure = message.processes, None
                self._own.publishers.update(self._listed)
                self._first_attempt_done.set()
            elif message.HasField("order"):
                running = {order_id: task for order_id, task in running.items() if not task.done()}
                running[message.order_id] = tasks.start(self._execute_order(message), "order")
            elif message.order_id in running:
                running.pop(message.order_id).cancel()

    async def _execute_order(self, message: ReportResponse) -> None:
        async with contextlib.aclosing(self._own.outcomes(message.order)) as outcomes:
            async for outcome in outcomes:
                await self._unsent.put(ReportRequest(order_id=message.order_id, outcome=outcome))


def unreachable_reason(failure: RostraError) -> str:
    """Explains a failed call of ProcessService."""
    if isinstance(failure, PermissionDenied):
        return "gossip rejected the certificate of this process: the node's certificate is required"
    return "gossip is not responding"


def _with_unknown_state(listed: NodeProcess, failure: RostraError) -> NodeProcess:
    process = NodeProcess()
    process.CopyFrom(listed)
    if "gossip" in process.roles and not isinstance(failure, PermissionDenied):
        process.state, process.reason = ProcessState.DOWN.value, "it is not responding"
    else:
        process.state, process.reason = ProcessState.UNKNOWN.value, unreachable_reason(failure)
    return process


async def _queue_items(queue: asyncio.Queue[ReportRequest]) -> AsyncIterator[ReportRequest]:
    while True:
        yield await queue.get()
