"""Connections, and the Watch and Write streams of a modelled server, after ``rostra.catalog.streams.servicer``.

``ReportScheduler`` and ``PendingStreams`` are the real ones. Topics have an index and no entries, and the network takes no time.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import grpc
from grpc import aio
from msgspec.structs import asdict

from rostra.catalog.streams.pending_streams import PendingStreams
from rostra.catalog.streams.reports import ReportRecipient, ReportScheduler
from rostra.catalog.streams.servicer import MAX_WAKES_PER_TURN
from rostra.common.access.modes import AccessMode
from rostra.common.model.consistency import Contact
from rostra.common.model.identity import Identity
from rostra.common.role_clients.messages import BARRIER_CONTACT_S, REPORT_S
from rostra.common.rpc.channels import OPTIONS
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.status import detail_from_error, rpc_from_error
from rostra.errors import Busy, NoLeader
from rostra.v1 import catalog_stream_pb2 as pb

from .cluster import Cluster, RaftNode, Request, now
from .costs import ARRIVAL_S, CONNECTION_S, HANDSHAKE_S, HELLO_S, MESSAGE_S, VIEWS_S, WorkQueue

CONNECT_S: Final = dict(OPTIONS)["grpc.min_reconnect_backoff_ms"] / 1000
KEEPALIVE_S: Final = (dict(OPTIONS)["grpc.keepalive_time_ms"] + dict(OPTIONS)["grpc.keepalive_timeout_ms"]) / 1000
REFUSAL_S: Final = 0.001
CLUSTER_ID: Final = "0c6a3b1e-0000-4000-8000-000000000001"
NO_LEADER: Final = detail_from_error(NoLeader())


class Channel:
    """The part of ``aio.Channel`` that a hub uses. It connects at the first call, and keeps the connection. ``on_views`` is called with
    each stream on which the server has answered a subscription."""

    def __init__(self, server: Server, on_views: Callable[[Call], None]) -> None:
        self.server, self.on_views = server, on_views
        self.calls: dict[Call, None] = {}
        self.is_connected = False
        self._attempt: asyncio.TimerHandle | None = None
        server.channels.append(self)

    def unary_unary(self, path: str, **options: Any) -> None:
        """Only a hub in the server's process makes single calls."""

    def unary_stream(self, path: str, **options: Any) -> None:
        """No hub reads a large list."""

    def stream_stream(self, path: str, **options: Any) -> Callable[[], Call]:
        return partial(self._call, is_watch=path.endswith("/Watch"))

    def reset(self) -> None:
        self.is_connected, self._attempt = False, None
        for call in tuple(self.calls):
            call.fail(aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata(), "failed to connect to all addresses"))

    def _call(self, *, is_watch: bool) -> Call:
        call = Call(self, is_watch)
        if not self.is_connected and self._attempt is None:
            self._attempt = asyncio.get_running_loop().call_later(REFUSAL_S if self.server.is_dead else CONNECT_S, self.reset)
            self.server.threads.add(HANDSHAKE_S * self.server.move_cost, partial(self._connected, self._attempt))
        return call

    def _connected(self, attempt: asyncio.TimerHandle) -> None:
        self.server.queue.add(CONNECTION_S * self.server.move_cost)
        attempt.cancel()
        if attempt is self._attempt:
            self.is_connected, self._attempt = True, None
            for call in self.calls:
                call.flush()


class Call:
    """Both ends of a stream. The hub uses ``write``, ``read`` and ``cancel``; the other attributes are the server's."""

    def __init__(self, channel: Channel, is_watch: bool) -> None:
        channel.calls[self] = None
        self.channel, self.server, self.is_watch = channel, channel.server, is_watch
        self._unsent: list[Any] = []
        self._unread: asyncio.Queue[Any] = asyncio.Queue()
        self.listener = ReportRecipient(partial(self.server.report_soon, self))
        self.entering: asyncio.Task[None] | None = None
        self.is_closed = self.has_views = False
        self.watch_id = self.barriers = self.start_index = 0
        self.names: dict[int, str] = {}

    @property
    def is_open(self) -> bool:
        """As the hub sees it. The server learns of the end through its queue."""
        return self in self.channel.calls

    async def write(self, message: Any) -> None:
        self._unsent.append(message)
        if self.channel.is_connected and self.is_open:
            self.flush()

    async def read(self) -> Any:
        if isinstance(message := await self._unread.get(), BaseException):
            raise message
        return message

    def cancel(self) -> None:
        self.fail(asyncio.CancelledError())

    def flush(self) -> None:
        for message in self._unsent:
            cost_s = ARRIVAL_S * self.server.move_cost if message.HasField("hello") else MESSAGE_S
            self.server.queue.add(cost_s, partial(self.server.take, self, message))
        self._unsent.clear()

    def deliver(self, message: Any) -> None:
        self._unread.put_nowait(message)

    def fail(self, error: BaseException) -> None:
        if self.is_open:
            del self.channel.calls[self]
            self.deliver(error)
            self.server.queue.add(0.0, partial(self.server.close, self))


class Server(RaftNode):
    """``openings`` counts the streams whose arrival it has paid for."""

    def __init__(self, cluster: Cluster, address: str, tasks: asyncio.TaskGroup) -> None:
        super().__init__(cluster, address)
        self.threads = WorkQueue(cluster.weight)
        self.channels: list[Channel] = []
        self.is_dead = False
        self.openings = 0
        self.move_cost = cluster.move_cost
        self._tasks = tasks
        self._hello = make_hello(Identity(address, address, "dc1"), "catalog", CLUSTER_ID, access=AccessMode.OFF)
        self._boot()
        self.on_leader = lambda: self._reports.report_all(self.contact())
        self.on_applied = self._publish

    def _boot(self) -> None:
        self._reports, self._joining_nodes = ReportScheduler(), PendingStreams(self._pause)
        self._watches: dict[int, Call] = {}
        self._due: dict[Call, Contact] = {}
        self._is_reporting = False

    async def _pause(self, seconds: float) -> float:
        """One hub in the line stands for many, so the time of the line runs that much slower."""
        return await self.queue.pause(seconds * self.cluster.weight) / self.cluster.weight

    def slow_down(self, slowness: float) -> None:
        self.queue.scale = self.threads.scale = slowness * self.cluster.weight

    def stop(self) -> None:
        self.queue.stop()
        self.threads.stop()

    def resume(self) -> None:
        self.queue.resume()
        self.threads.resume()

    def kill(self) -> None:
        self.is_dead = True
        self.stop()
        self.reset_connections()

    def reset_connections(self) -> None:
        for channel in self.channels:
            if channel.is_connected:
                channel.reset()

    def restart(self) -> None:
        self.is_dead = False
        self._boot()
        self.threads.resume(forget=True)
        super().restart()
        self._tasks.create_task(self.report())  # the last one waits in the queue that was forgotten

    async def report(self) -> None:
        """The two clocks of ``CatalogRole``."""
        await asyncio.sleep(self.cluster.rng.random())
        while True:
            for _ in range(round(REPORT_S / BARRIER_CONTACT_S)):
                await self.queue.pause(BARRIER_CONTACT_S)
                for call in self._watches.values():
                    if call.barriers:
                        call.listener.report(self.contact())
                        self._send_responses(call)
            self._reports.report_due(self.contact(), now())

    def report_soon(self, call: Call, contact: Contact) -> None:
        """As in the servicer, a few reports are sent in each turn, and other work passes the rest."""
        self._due[call] = contact
        if not self._is_reporting:
            self._is_reporting = True
            self.queue.add(0.0, self._report_some)

    def _report_some(self) -> None:
        for call in list(self._due)[: max(1, round(MAX_WAKES_PER_TURN / self.cluster.weight))]:
            self._send_responses(call)
        self._is_reporting = bool(self._due)
        if self._due:
            self.queue.add(0.0, self._report_some)

    def _send_responses(self, call: Call, *responses: pb.WatchResponse, cost_s: float = MESSAGE_S) -> None:
        """Sends one message, with the report that is due."""
        if (contact := self._due.pop(call, None)) is not None:
            fields = asdict(contact)
            fields["hindrance"] = fields.pop("barrier_problem")  # its name on the wire
            responses += (pb.WatchResponse(contact=fields),)
        if responses and not call.is_closed:
            if self.applied >= call.start_index:
                responses[0].place.index = responses[0].place.stamp = self.applied
            message = responses[0] if len(responses) == 1 else pb.WatchResponse(batch=pb.WatchResponses(responses=responses))
            self.queue.add(cost_s, partial(call.deliver, message))

    def take(self, call: Call, message: Any) -> None:
        if message.HasField("hello"):
            self.openings += 1
            call.watch_id = message.watch_id
            if not call.is_watch:
                self.queue.add(HELLO_S * self.move_cost, partial(call.deliver, pb.WriteResponse(hello=self._hello)))
            elif message.may_wait:
                call.entering = self._tasks.create_task(self._enter(call, message))
            else:
                self._welcome(call, message)
        elif call.is_watch:
            self._take_requests(call, message.batch.requests if message.HasField("batch") else [message])
        else:
            for write in message.batch.writes:
                self.ask(Request(partial(self._written, call, write.sequence), is_write=True), write.header.timeout_ms / 1000)

    def close(self, call: Call) -> None:
        call.is_closed = True
        if call.entering is not None:
            call.entering.cancel()
        if call.is_watch:
            self._watches.pop(call.watch_id, None)
            self._reports.remove(call.listener)

    async def _enter(self, call: Call, opening: pb.WatchRequest) -> None:
        try:
            await self._joining_nodes.enter()
        except Busy as error:
            call.fail(rpc_from_error(error))
        else:
            self._welcome(call, opening)

    def _welcome(self, call: Call, opening: pb.WatchRequest) -> None:
        call.start_index = opening.place.index
        relation = pb.PLACE_RELATION_AHEAD if call.start_index > self.applied else pb.PLACE_RELATION_SAME
        hello = pb.WatchResponse(hello=self._hello, relation=relation)
        self.queue.add(HELLO_S * self.move_cost, partial(call.deliver, hello))
        self._watches[call.watch_id] = call
        self._reports.add(call.listener, self.contact())
        self._send_responses(call, cost_s=0.0)  # measured with the Hello

    def _take_requests(self, call: Call, requests: list[pb.WatchRequest]) -> None:
        responses = [
            self._subscribe(call, each.subscribe) for each in requests if each.HasField("subscribe") and not each.subscribe.consistency
        ]
        if responses:
            self._send_responses(call, *responses, cost_s=MESSAGE_S if call.has_views else VIEWS_S * self.move_cost - MESSAGE_S)
            if not call.has_views:
                call.has_views = True
                self.queue.add(0.0, partial(call.channel.on_views, call))
        for request in requests:
            match request.WhichOneof("content"):
                case "subscribe" if request.subscribe.consistency:
                    self.ask(Request(partial(self._read_fresh, call, request.subscribe)), HOLD_S)
                case "unsubscribe":
                    call.names.pop(request.unsubscribe.subscription, None)
                case "barrier":
                    call.barriers += 1
                    self.ask(Request(partial(self._reached, call, request.barrier.barrier)), request.barrier.timeout_ms / 1000)
                case "pace":
                    self._reports.set_max_interval(call.listener, request.pace.longest_ms, self.contact)
                    self._send_responses(call)

    def _read_fresh(self, call: Call, request: pb.Subscribe, index: int) -> None:
        self._send_responses(call, self._subscribe(call, request, is_fresh=index > 0))

    def _subscribe(self, call: Call, request: pb.Subscribe, *, is_fresh: bool = False) -> pb.WatchResponse:
        if not request.once:
            call.names[request.subscription] = request.topic.name
        index = self.cluster.changed.get(request.topic.name, 1)
        response = {
            "subscription": request.subscription,
            "index": index if index <= self.applied else 1,
            "once": request.once,
            "fresh": is_fresh,
        }
        return pb.WatchResponse(resumed=response) if request.resume_index >= response["index"] else pb.WatchResponse(snapshot=response)

    def _publish(self, before: int) -> None:
        if changed := {name: index for name, index in self.cluster.changed.items() if before < index <= self.applied}:
            for call in self._watches.values():
                for number, name in call.names.items():
                    if name in changed:
                        self._send_responses(call, pb.WatchResponse(delta=pb.TopicDelta(subscription=number, index=changed[name])))

    def _reached(self, call: Call, number: int, index: int) -> None:
        call.barriers -= 1
        reached = pb.BarrierReached(barrier=number, index=index or self.applied, error=None if index else NO_LEADER)
        self._send_responses(call, pb.WatchResponse(barrier_reached=reached))

    def _written(self, call: Call, sequence: int, index: int) -> None:
        watch = self._watches.get(call.watch_id) if index else None
        result = pb.WriteResult(sequence=sequence, index=index, error=None if index else NO_LEADER, watch_told=watch is not None)
        self.queue.add(MESSAGE_S, partial(call.deliver, pb.WriteResponse(results=pb.WriteResults(results=[result]))))
        if watch is not None:
            self._send_responses(watch, pb.WatchResponse(barrier_reached=pb.BarrierReached(index=index)))
