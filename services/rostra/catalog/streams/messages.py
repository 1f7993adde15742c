"""Converts between the protobuf messages of the Write and Watch streams and domain types. Also batches and fragments responses.

Each stream starts with a *Hello*, the handshake message. The ``Send…`` classes are the outgoing messages of a Watch stream: parts of a
topic's snapshot, deltas, responses to barriers, and so on. A ``KeptNotice`` confirms or invalidates a response that the client caches under
the number ``mark``. ``visible_set`` identifies what a token may see, ``hides`` says that entries are hidden from it, ``once`` marks the
response to a read without a subscription, and ``like`` names a subscription whose entries the client should copy.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from typing import Any, Final

from rostra.catalog.authorization.token_watches import SendTokens
from rostra.catalog.streams.one_shot_reads import SendPacked
from rostra.catalog.streams.watch_stream import Send, SendContact, SendDelta, SendEnded, SendPart, SendReached, SendResumed
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.changes import Command
from rostra.common.model.commands import command_from_proto
from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import LogPosition
from rostra.common.model.proto import topic_from_proto
from rostra.common.model.topics import KEY_KINDS, MAX_NAME, Topic, TopicKind
from rostra.common.role_clients.messages import KeptNotice
from rostra.common.role_clients.streams import in_groups
from rostra.common.rpc.status import detail_from_error
from rostra.common.telemetry.clock_check import clock_for_clients_ms
from rostra.errors import BadRequest, NoPath
from rostra.v1 import catalog_stream_pb2

MAX_UNFRAGMENTED_BYTES: Final = 2 * 1024 * 1024
"""The maximum size of the entries in one message; gRPC limits a message to 4 MiB. Deltas are always smaller (``topics.publisher``)."""
FRAGMENT_BYTES: Final = 512 * 1024


_CONSISTENCIES: Final = {0: Consistency.DEFAULT, **{each.value: each for each in Consistency}}


async def first_message(requests: Any) -> Any:
    """Returns the first message of a stream. Raises ``BadRequest`` if it is not a Hello."""
    try:
        first = await anext(requests)
    except StopAsyncIteration:
        raise BadRequest("the stream ended before its first message", field="hello") from None
    if first.WhichOneof("content") != "hello":
        raise BadRequest("the first message of a stream must be Hello", field="hello")
    return first


async def unbatched_requests(
    messages: AsyncIterator[catalog_stream_pb2.WatchRequest],
) -> AsyncIterator[tuple[catalog_stream_pb2.WatchRequest, bool]]:
    """Yields each request of a Watch stream, and whether it arrived in a batch."""
    async for message in messages:
        if not message.HasField("batch"):
            yield message, False
            continue
        time_slice = TimeSlice()
        for request in message.batch.requests:
            yield request, True
            if time_slice.is_over():
                await time_slice.next()


def in_batches(messages: Iterable[catalog_stream_pb2.WatchResponse]) -> Iterator[catalog_stream_pb2.WatchResponse]:
    """Combines small responses into batch messages. Fragments are always sent individually."""
    for group in in_groups(messages):
        if len(group) == 1 or group[0].HasField("fragment"):  # only the last fragment is small, and it starts its group
            yield from group
        else:
            message = catalog_stream_pb2.WatchResponse()
            message.batch.responses.extend(group)
            yield message


def detached_copy[M: (catalog_stream_pb2.Write, catalog_stream_pb2.Subscribe)](message: M) -> M:
    """Returns a copy of a message from a batch. A reference to the original would keep the whole batch in memory."""
    copy = type(message)()
    copy.CopyFrom(message)
    return copy


def command_of(write: catalog_stream_pb2.Write) -> tuple[Command, bytes]:
    """Returns the command and the request ID of a write."""
    return command_from_proto(write.command), write.header.request_id or write.command.request_id


def consistency_of(
    request: catalog_stream_pb2.Barrier | catalog_stream_pb2.GetBarrierRequest | catalog_stream_pb2.Subscribe,
) -> Consistency:
    try:
        return _CONSISTENCIES[request.consistency]
    except KeyError:
        raise BadRequest("unknown consistency mode", field="consistency") from None


def check_datacenter(named: str, own: str) -> None:
    """Raises ``NoPath`` if a request on a stream names another datacenter."""
    if named not in ("", own):
        raise NoPath


def topic_of(message: catalog_stream_pb2.Topic) -> Topic:
    """Returns the topic that a message names. Raises ``BadRequest`` if its name is missing, unexpected or too long."""
    topic = topic_from_proto(message)
    needs_name = topic.kind not in (TopicKind.NODES, TopicKind.SERVICES, TopicKind.SESSIONS, TopicKind.QUERIES)
    if needs_name != bool(message.name) and topic.kind not in (TopicKind.KEYS, TopicKind.KEY_NAMES, TopicKind.ACCESS):
        raise BadRequest("topic.name is required" if needs_name else "topic.name must be empty for a list", field="topic.name")
    if len(topic.name) > 2 * MAX_NAME and topic.kind not in KEY_KINDS:  # agents send lower case, which can double the length
        raise BadRequest(f"topic.name is too long (limit: {2 * MAX_NAME} characters)", field="topic.name")
    return topic


def responses_for(
    send: Send | SendTokens,
    position: LogPosition | None,
    stamp_of: Callable[[int], int],
    complete_contact: Callable[[catalog_stream_pb2.WatchResponse], None],
) -> Iterable[catalog_stream_pb2.WatchResponse]:
    """Returns the protobuf message for ``send``, or its fragments if it is too large.

    Even a single entry can be too large: a service can have any number of checks, and a summary has the tags of any number of instances.

    ``position`` is the log position to attach, if any. ``stamp_of`` returns the stamp (time plus term) of the log entry at an index.
    ``complete_contact`` adds further fields to a ``Contact``, the heartbeat that reports the server's freshness.
    """
    response = _response(send, stamp_of)
    if position is not None:
        response.place.index, response.place.stamp = position.index, position.stamp
    if isinstance(send, SendContact):
        complete_contact(response)
    size = len(send.part.entries) if isinstance(send, SendPart) else send.size if isinstance(send, SendTokens) else 0
    if size <= MAX_UNFRAGMENTED_BYTES:
        return (response,)
    data = response.SerializeToString()
    return (
        catalog_stream_pb2.WatchResponse(
            fragment=catalog_stream_pb2.WatchFragment(data=data[start : start + FRAGMENT_BYTES], more=start + FRAGMENT_BYTES < len(data))
        )
        for start in range(0, len(data), FRAGMENT_BYTES)
    )


def _response(send: Send | SendTokens, stamp_of: Callable[[int], int]) -> catalog_stream_pb2.WatchResponse:
    message = catalog_stream_pb2.WatchResponse()
    match send:
        case SendPacked():
            snapshot, part = message.snapshot, send.part
            snapshot.subscription, snapshot.index, snapshot.packed_instances = send.subscription, part.index, part.entries
            snapshot.visible_set, snapshot.hides, snapshot.once, snapshot.fresh = send.visible_set, part.hides, True, send.fresh
        case SendDelta():
            message.delta.subscription, message.delta.index = send.subscription, send.delta.index
            message.delta.hides, message.delta.merged = send.delta.hides, send.delta.is_merged
            message.delta.stamp = stamp_of(send.delta.index)
            if send.also:
                message.delta.also.extend(send.also)
            message.delta.MergeFromString(send.delta.entries)
        case SendPart():
            message.snapshot.subscription, message.snapshot.index = send.subscription, send.part.index
            message.snapshot.more, message.snapshot.visible_set = send.part.more, send.visible_set
            message.snapshot.hides, message.snapshot.like = send.part.hides, send.like
            message.snapshot.once, message.snapshot.receipt, message.snapshot.fresh = send.once, send.receipt, send.fresh
            if not send.once:
                message.snapshot.stamp = stamp_of(send.part.index)
            message.snapshot.MergeFromString(send.part.entries)
        case SendTokens():
            message.tokens.CopyFrom(send.states)
        case SendResumed():
            message.resumed.subscription, message.resumed.index = send.subscription, send.index
            message.resumed.once, message.resumed.fresh = send.once, send.fresh
        case KeptNotice():
            message.kept.mark, message.kept.changed_index, message.kept.confirmed = send.mark, send.changed_index, send.is_confirmed
        case SendEnded():
            message.ended.subscription = send.subscription
            message.ended.error.CopyFrom(detail_from_error(send.error))
        case SendReached():
            message.barrier_reached.barrier, message.barrier_reached.index = send.barrier, send.index
            if send.error is not None:
                message.barrier_reached.error.CopyFrom(detail_from_error(send.error))
        case SendContact(contact):
            message.contact.known_leader, message.contact.last_contact_ms = contact.known_leader, contact.last_contact_ms
            message.contact.applied_index = contact.applied_index
            message.contact.leader, message.contact.leader_address = contact.leader, contact.leader_address
            message.contact.caught_up, message.contact.next_within_ms = contact.caught_up, contact.next_within_ms
            message.contact.clock_ms, message.contact.hindrance = clock_for_clients_ms(), contact.barrier_problem
            message.contact.consensus_process, message.contact.small_lists = contact.consensus_process, contact.small_lists
    return message
