"""Client of ``CatalogStreamService``: the Watch and Write streams, over which the hub copies topics from a catalog and sends it writes.
Takes and returns domain values.

Each stream is an async context manager. It exchanges ``Hello`` messages (the handshake) at the start, and cancels the call at the end. One
task may send while another receives. Methods raise ``rostra.errors``. After an error the stream cannot be used any more.

Terms in the messages:

- A *log position* ("place" in protobuf) is an index and a *stamp*: the entry's time plus its term, which tells two logs apart.
- A *one-shot read* (``once``) gets the current content of a topic, and no later changes.
- ``Contact`` is the server's heartbeat, which says how fresh its state is. ``Pace`` sets the longest interval between heartbeats.
- ``Keep`` makes the server track a response that the hub has cached; ``mark`` is the hub's number for that response.
- ``visible_set`` identifies what a token may read. *Packed* entries use rostra's own encoding, in the version ``LAYOUT``.

A catalog that is too old is recognized on the stream itself. The gossip tag ``build`` would not cover links, and describes the gossip
process rather than the catalog.
"""

import secrets
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from google.protobuf.message import DecodeError
from grpc import aio
from msgspec import Struct
from msgspec.structs import replace

from rostra.common.access.modes import AccessMode
from rostra.common.loop.time_slices import CHECK_EVERY, in_slices
from rostra.common.model.authors import AGENT, encode_author
from rostra.common.model.changes import Command
from rostra.common.model.commands import EncodedCommand, check_size, encode_command
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.identity import Identity
from rostra.common.model.log_position import LogPosition, Relation
from rostra.common.model.packed_instances import LAYOUT, unpack
from rostra.common.model.proto import topic_to_proto
from rostra.common.model.proto_topics import entry_from_proto
from rostra.common.model.servers import Datacenter
from rostra.common.model.topics import Entry
from rostra.common.role_clients.messages import (
    BarrierRequest,
    BarrierResponse,
    Delta,
    Ended,
    Keep,
    KeptNotice,
    Pace,
    Receipt,
    Resumed,
    SnapshotPart,
    Subscribe,
    Unsubscribe,
    WatchEvent,
    WatchRequest,
    WriteResult,
)
from rostra.common.role_clients.streams import BidiStream, in_groups, milliseconds
from rostra.common.role_clients.token_messages import WatchTokens, token_request, token_states
from rostra.common.rpc.caller import IS_SYNC
from rostra.common.rpc.hello import make_hello, may_be_too_old
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.status import error_from_detail
from rostra.errors import NotServed, Unavailable
from rostra.v1 import catalog_stream_pb2, common_pb2
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.version import too_old_message

_RELATIONS: Final = {each.value: each for each in Relation}
_VERSION_PROBE: Final = catalog_stream_pb2.WatchRequest(
    barrier=catalog_stream_pb2.Barrier(barrier=1, consistency=common_pb2.Consistency.ValueType(99))
)
"""A barrier that every catalog refuses immediately. The Hellos of 0.8 to 0.12 are identical, but the text of this refusal is not."""
_PROBE_ERROR_BEFORE_0_12: Final = "unknown consistency"


class NumberedWrite(Struct, frozen=True):
    """A write with the sequence number and the timeout of one attempt, and the token, address and trace of its request."""

    sequence: int
    write: EncodedCommand
    timeout_s: float
    token: str = ""
    client: str = ""
    trace: str = ""


class WatchProgress(Struct, frozen=True):
    """A progress report for a Watch stream: once the stream has received ``sent`` messages, its topics are complete up to ``index``, and
    its log position is ``position``."""

    sent: int
    index: int
    position: LogPosition


def prepare_write(command: Command, request_id: bytes) -> EncodedCommand:
    """Encodes a command, once for all attempts. Raises ``BadRequest`` if it is too large for a message."""
    encoded = encode_command(command, request_id)
    check_size(encoded)
    # ``IS_SYNC`` is set while the agent syncs its own node to the catalog; the agent is then recorded as the write's author.
    # The command's level stays as it is, because the server encodes the command again.
    return replace(encoded, data=encoded.data + encode_author(AGENT)) if IS_SYNC.get() else encoded


class CatalogStreamClient:
    """Opens Watch and Write streams on a channel, which the caller must close.

    ``role`` and ``access`` are the caller's role and access control mode. With ``datacenter``, the catalog forwards the streams to that
    datacenter. ``runs_local`` is true if the caller's process has the local role.
    """

    def __init__(
        self,
        channel: aio.Channel,
        identity: Identity,
        role: str,
        datacenter: str = "",
        access: AccessMode = AccessMode.UNKNOWN,
        *,
        runs_local: bool = False,
    ) -> None:
        self._stub = CatalogStreamServiceStub(channel)
        self.is_in_process = isinstance(channel, InProcessChannel)
        self._hello = make_hello(identity, role, datacenter=datacenter, access=access)
        self._hello.runs_local = runs_local
        self._is_own_datacenter = not datacenter

    def watch(self, position: LogPosition | None = None, *, receipts: bool = False, may_wait: bool = False) -> WatchStream:
        """Returns a Watch stream. Use it as an async context manager.

        ``position`` is the last log position of earlier streams, which the server compares with its own log. With ``receipts``, the caller
        promises to send a ``Receipt`` for each snapshot part that requests one. With ``may_wait``, a busy server may queue the stream.
        """
        watch_id = secrets.randbits(63) | 1
        opening = catalog_stream_pb2.WatchRequest(
            hello=self._hello, watch_id=watch_id, batches=True, prompt_barriers=True, receipts=receipts, may_wait=may_wait
        )
        opening.datacenters = self._is_own_datacenter
        opening.packed_layout = LAYOUT
        if position is not None:
            opening.place.CopyFrom(catalog_stream_pb2.LogPlace(index=position.index, stamp=position.stamp))
        return WatchStream(self._stub.Watch, opening, watch_id, self._stub.GetBarrier if self.is_in_process else None)

    def write(self, watch_id: int = 0, on_progress: Callable[[WatchProgress], None] | None = None) -> WriteStream:
        """Returns a Write stream. Use it as an async context manager.

        ``watch_id`` names this process's Watch stream to the same catalog, which then reports the index of each write on that stream too.
        It is not used for a catalog in this process. With ``on_progress``, the catalog may instead attach that report to the results; the
        function is called with it before ``receive`` returns them.
        """
        opening = catalog_stream_pb2.WriteRequest(hello=self._hello, watch_id=0 if self.is_in_process else watch_id)
        opening.takes_progress = on_progress is not None
        stream = WriteStream(self._stub.Write, opening)
        stream.on_progress = on_progress
        return stream


class _CatalogStream[Request, Response](BidiStream[Request, Response]):
    """Base of both streams. ``access`` is the catalog's access control mode. ``refusal`` is why the catalog refuses all requests, or empty
    if it serves them."""

    limits_hello = False
    server = Identity("", "", "")
    """The catalog's node, as stated in its Hello."""
    access = AccessMode.UNKNOWN
    refusal = ""

    def _accept(self, message: Any) -> None:
        super()._accept(message)
        self.access, self.refusal = AccessMode(message.hello.access), message.hello.access_refusal
        node = message.hello.node
        self.server = Identity(node.name, node.id, node.datacenter)
        if not self.cluster_id:
            raise Unavailable(f"{self.peer} has no cluster ID yet")


class WatchStream(_CatalogStream[catalog_stream_pb2.WatchRequest, catalog_stream_pb2.WatchResponse]):
    """Sends subscriptions and read barriers, and receives their events.

    For a catalog in this process, ``local_barrier_index`` resolves a barrier by a direct call; for other catalogs, ``get_barrier`` is None.
    ``relation`` says whether the server's log has the log position of the opening request: it has that entry, has not reached it, no longer
    knows it, or is a different log. No event received so far reflects a log entry after ``position``.
    """

    def __init__(self, method: Any, opening: catalog_stream_pb2.WatchRequest, watch_id: int, get_barrier: Any) -> None:
        super().__init__(method, opening)
        self._get_barrier = get_barrier
        self.watch_id = watch_id
        self.is_forwarded = bool(opening.hello.datacenter)
        """Whether the catalog forwards the stream to another datacenter."""
        self._barriers = {
            each: catalog_stream_pb2.GetBarrierRequest(watch_id=watch_id, consistency=common_pb2.Consistency.ValueType(each.value))
            for each in Consistency
        }
        self.received = 0
        """The number of messages received, counting each member of a batch. It is compared with the number that the server has sent."""
        self._unread: deque[catalog_stream_pb2.WatchResponse] = deque()
        self._needs_version_probe = False
        self.relation = Relation.SAME
        self.position = LogPosition()
        self.datacenters: Sequence[Datacenter] = ()
        """The server's latest list of datacenters, which comes with its Hello or a heartbeat (``Contact``). Empty on a forwarded stream."""

    def _accept(self, message: Any) -> None:
        super()._accept(message)
        self._needs_version_probe = may_be_too_old(message.hello)
        # Releases before 0.8 lack the last feature flag. A Hello with a refusal has no flags in any release.
        if self._needs_version_probe and not (message.marks_merged_deltas or self.refusal):
            raise NotServed(too_old_message(f"the {self.peer}"))
        self.relation = _RELATIONS.get(message.relation, Relation.SAME)  # unspecified if the opening had no position
        self._update_datacenters(message)

    async def first_report(self) -> Contact:
        """Returns the server's heartbeat at the start of the stream. Raises ``NotServed`` if the server is older than 0.12. Call it before
        sending anything."""
        if not isinstance(report := await self.receive(), Contact):
            raise Unavailable("the server did not start the stream with a status report")
        if self._needs_version_probe:
            await self.write(_VERSION_PROBE)
            while not isinstance(event := await self.receive(), BarrierResponse):
                report = event if isinstance(event, Contact) else report
            if str(event.error) == _PROBE_ERROR_BEFORE_0_12:
                raise NotServed(too_old_message(f"the {self.peer}"))
        return report

    def _update_datacenters(self, message: catalog_stream_pb2.WatchResponse) -> None:
        if message.HasField("datacenters"):
            self.datacenters = [
                Datacenter(each.name, tuple(each.servers), each.link_id, each.link_state) for each in message.datacenters.known
            ]

    @property
    def is_in_process(self) -> bool:
        """Whether the catalog is in this process."""
        return self._get_barrier is not None

    def local_barrier_index(self, consistency: Consistency) -> int:
        """Returns the index with which an in-process catalog would respond to a barrier.

        Returns 0 if the catalog is in another process, if it must contact other servers first, or if the caller has not yet received
        everything that it sent. The caller must then send a barrier.
        """
        if self._get_barrier is None:
            return 0
        found = self._get_barrier.call_synchronously(self._barriers[consistency])
        return int(found.index) if found is not None and found.sent == self.received else 0

    async def send(self, *requests: WatchRequest) -> None:
        """Sends requests, in as few messages as possible. Waits while the server is slow."""
        messages = [_watch_request(request) for request in requests]
        for group in in_groups(messages) if len(messages) > 1 else ([each] for each in messages):
            message = group[0]
            if len(group) > 1:
                message = catalog_stream_pb2.WatchRequest()
                message.batch.requests.extend(group)
            await self.write(message)

    async def send_tokens(self, request: WatchTokens) -> None:
        """Sends a request to watch tokens."""
        await self.write(token_request(request))

    async def receive(self) -> WatchEvent:
        """Returns the next event. Skips messages that this version does not know."""
        while True:
            message = self._unread.popleft() if self._unread else await self._read_whole()
            if message.HasField("batch"):
                self._unread.extend(message.batch.responses)
                continue
            event = await _watch_event(message)
            if message.HasField("place"):
                self.position = LogPosition(message.place.index, message.place.stamp)
            if isinstance(event, Contact):
                self._update_datacenters(message)
            self.received += 1  # count only after decoding: until then, no view can have the content
            if event is not None:
                return event

    async def _read_whole(self) -> catalog_stream_pb2.WatchResponse:
        """Returns the next message, after joining the fragments of a large message."""
        message = await self.read()
        if not message.HasField("fragment"):
            return message
        pieces = [message.fragment.data]
        while message.fragment.more:
            message = await self.read()
            if not message.HasField("fragment"):
                raise Unavailable(f"{self.peer} sent an incomplete message")
            pieces.append(message.fragment.data)
        try:
            return catalog_stream_pb2.WatchResponse.FromString(b"".join(pieces))
        except DecodeError:
            raise Unavailable(f"{self.peer} sent fragments that cannot be decoded") from None


class WriteStream(_CatalogStream[catalog_stream_pb2.WriteRequest, catalog_stream_pb2.WriteResponse]):
    """Sends batches of writes, and receives results."""

    on_progress: Callable[[WatchProgress], None] | None = None

    async def send(self, writes: Iterable[NumberedWrite]) -> None:
        """Sends one batch. The caller must keep it below the message limit. Waits while the server is slow."""
        request = catalog_stream_pb2.WriteRequest()
        for numbered in writes:
            message = request.batch.writes.add(
                sequence=numbered.sequence, token=numbered.token, client=numbered.client, trace=numbered.trace
            )
            message.header.request_id = numbered.write.request_id
            message.header.timeout_ms = milliseconds(numbered.timeout_s)
            message.command.MergeFromString(numbered.write.data)
        await self.write(request)

    async def receive(self) -> list[WriteResult]:
        """Returns the next results, in any order."""
        message = await self.read()
        if self.on_progress is not None and (progress := message.results.progress).index:
            self.on_progress(WatchProgress(progress.sent, progress.index, LogPosition(progress.place.index, progress.place.stamp)))
        return [
            WriteResult(
                result.sequence,
                result.index,
                error_from_detail(result.error) if result.HasField("error") else None,
                result.watch_told,
            )
            for result in message.results.results
        ]


def _watch_request(request: WatchRequest) -> catalog_stream_pb2.WatchRequest:
    match request:
        case Subscribe():
            message = catalog_stream_pb2.WatchRequest()
            subscribe = message.subscribe  # filled in place, because each constructor would copy its part
            subscribe.subscription, subscribe.token, subscribe.visible_set = request.subscription, request.token, request.visible_set
            subscribe.topic.CopyFrom(topic_to_proto(request.topic))
            subscribe.once, subscribe.may_share, subscribe.max_bytes = request.once, request.may_share, request.max_bytes
            subscribe.mark = request.mark
            if request.resume_index or request.resume_cluster_id:
                subscribe.resume_index, subscribe.resume_cluster_id = request.resume_index, request.resume_cluster_id
            if request.consistency is not Consistency.STALE:
                subscribe.consistency = common_pb2.Consistency.ValueType(request.consistency.value)
            return message
        case Keep():
            keep = catalog_stream_pb2.Keep(mark=request.mark, topic=topic_to_proto(request.topic), index=request.index)
            return catalog_stream_pb2.WatchRequest(keep=keep)
        case Unsubscribe():
            return catalog_stream_pb2.WatchRequest(unsubscribe=catalog_stream_pb2.Unsubscribe(subscription=request.subscription))
        case Receipt():
            return catalog_stream_pb2.WatchRequest(receipt=request.number)
        case Pace():
            return catalog_stream_pb2.WatchRequest(pace=catalog_stream_pb2.Pace(longest_ms=request.longest_ms))
        case BarrierRequest():
            barrier = catalog_stream_pb2.Barrier(
                barrier=request.number,
                consistency=common_pb2.Consistency.ValueType(request.consistency.value),
                timeout_ms=milliseconds(request.timeout_s),
            )
            return catalog_stream_pb2.WatchRequest(barrier=barrier)


async def _watch_event(message: catalog_stream_pb2.WatchResponse) -> WatchEvent | None:
    match message.WhichOneof("content"):
        case "delta":
            delta = message.delta
            entries = await _entries(delta.entries)
            return Delta(delta.subscription, delta.index, entries, delta.hides, tuple(delta.also), delta.merged, delta.stamp)
        case "snapshot":
            part = message.snapshot
            entries = unpack(packed) if (packed := part.packed_instances) else await _entries(part.entries)
            return SnapshotPart(
                part.subscription,
                part.index,
                entries,
                part.more,
                part.visible_set,
                part.hides,
                part.once,
                part.like,
                part.receipt,
                len(packed),
                part.fresh,
                part.stamp,
            )
        case "resumed":
            return Resumed(message.resumed.subscription, message.resumed.index, message.resumed.once, message.resumed.fresh)
        case "ended":
            return Ended(message.ended.subscription, error_from_detail(message.ended.error))
        case "barrier_reached":
            return _barrier_response(message.barrier_reached)
        case "kept":
            return KeptNotice(message.kept.mark, message.kept.changed_index, message.kept.confirmed)
        case "tokens":
            return token_states(message.tokens)
        case "contact":
            return _contact(message.contact)
        case _:
            return None


async def _entries(messages: Sequence[catalog_stream_pb2.TopicEntry]) -> tuple[Entry, ...]:
    if len(messages) <= CHECK_EVERY:
        return tuple(map(entry_from_proto, messages))
    return tuple([entry_from_proto(message) async for message in in_slices(messages)])


def _barrier_response(message: catalog_stream_pb2.BarrierReached) -> BarrierResponse:
    return BarrierResponse(message.barrier, message.index, error_from_detail(message.error) if message.HasField("error") else None)


def _contact(message: catalog_stream_pb2.Contact) -> Contact:
    return Contact(
        known_leader=message.known_leader,
        last_contact_ms=message.last_contact_ms,
        applied_index=message.applied_index,
        leader=message.leader,
        leader_address=message.leader_address,
        caught_up=message.caught_up,
        next_within_ms=message.next_within_ms,
        clock_ms=message.clock_ms,
        barrier_problem=message.hindrance,
        consensus_process=message.consensus_process,
        small_lists=message.small_lists,
    )
