"""Converts Raft messages to protobuf messages and back (proto/rostra/v1/raft.proto). A *level* is a version of the command format. A *read
grant* is a lease that the leader gives to a follower for serving reads."""

from collections.abc import Callable, Sequence
from typing import Final, assert_never

from rostra.consensus.core import messages
from rostra.consensus.core.configuration import check_configuration
from rostra.consensus.core.messages import Message
from rostra.consensus.core.model import Entry, EntryKind, PeerId
from rostra.consensus.service.convert import MAX_COUNT, peer_from_proto
from rostra.errors import BadRequest
from rostra.v1 import raft_pb2

MAX_BATCH_BYTES: Final = 768 * 1024
"""Maximum size of the entries in one message of a stream. A single append has at most 256 KiB, or one entry."""


def message_to_proto(message: Message, into: raft_pb2.RaftMessage | None = None) -> raft_pb2.RaftMessage:
    """Converts a message. ``SnapshotInstalled`` has no protobuf form, since it is never sent."""
    to = raft_pb2.RaftMessage() if into is None else into  # filled in place, because each constructor copies its parts
    to.cluster_id, to.term = message.cluster_id, message.term
    sender, receiver = to.sender, to.receiver
    sender.node_id, sender.store_id = message.sender.node_id, message.sender.store_id
    receiver.node_id, receiver.store_id = message.to.node_id, message.to.store_id
    match message:
        case messages.AppendRequest():
            body = to.append_request
            body.round, body.previous_log_index, body.previous_log_term = message.round, message.previous_index, message.previous_term
            body.commit_index, body.common_level = message.commit_index, message.common_level
            body.clock_ms, body.needed_index = message.clock_ms, message.needed_index
            for entry in message.entries:
                body.entries.add(index=entry.index, term=entry.term, kind=_KIND[entry.kind], time_ns=entry.time_ns, data=entry.data)
            if message.grant is not None:
                body.read_grant.requested_us = int(message.grant.requested * 1e6)
                body.read_grant.length_ms = int(message.grant.length_s * 1000)
        case messages.AppendResponse():
            response = to.append_response
            response.success, response.match_index, response.conflict_term = message.success, message.match_index, message.conflict_term
            response.round, response.vote_promise_ms = message.round, int(message.promise_s * 1000)
            response.command_level, response.grant_requested_us = message.command_level, int(message.grant_requested * 1e6)
            response.cannot_write, response.clock_ms = message.cannot_write, message.clock_ms
        case messages.VoteRequest():
            to.vote_request.CopyFrom(
                raft_pb2.VoteRequest(
                    last_log_index=message.last_index,
                    last_log_term=message.last_term,
                    pre_vote=message.pre_vote,
                    leadership_transfer=message.leadership_transfer,
                    command_level=message.command_level,
                )
            )
        case messages.VoteResponse():
            to.vote_response.CopyFrom(raft_pb2.VoteResponse(granted=message.granted, pre_vote=message.pre_vote, reason=message.reason))
        case messages.TimeoutNow():
            to.timeout_now.SetInParent()
        case messages.ReadIndexQuery():
            to.read_index_query.CopyFrom(raft_pb2.ReadIndexQuery(round=message.context, quorum=message.quorum))
        case messages.ReadIndexReply():
            to.read_index_reply.CopyFrom(raft_pb2.ReadIndexReply(round=message.context, index=message.index, refused=not message.index))
        case messages.SnapshotInstalled():
            raise AssertionError("a finished snapshot is reported within its server only")
        case _:
            assert_never(message)
    return to


def message_from_proto(message: raft_pb2.RaftMessage) -> Message:
    """Raises ``BadRequest`` for an unknown kind of message, and for values that no correct server can send."""
    head = (message.cluster_id, peer_from_proto(message.sender), peer_from_proto(message.receiver), check_count(message.term))
    make = _FROM_PROTO.get(message.WhichOneof("body") or "")
    if make is None:
        raise BadRequest("unknown Raft message type", field="body")
    return make(head, message)


def check_count(number: int) -> int:
    """Returns a term or an index from another server. Raises ``BadRequest`` if it is above ``MAX_COUNT``."""
    if number > MAX_COUNT:
        raise BadRequest(f"{number} is too large for a term or a log index", field="term")
    return number


def size_of(message: Message) -> int:
    """Returns the approximate size of a message in bytes, for limiting the size of a batch."""
    return sum(len(each.data) + 32 for each in message.entries) if isinstance(message, messages.AppendRequest) else 64


# The protobuf contract and the store use the same numbers: no-op 1, command 2, configuration 3.
_KIND: Final = {int(kind): raft_pb2.EntryKind.ValueType(kind) for kind in EntryKind}

type Head = tuple[str, PeerId, PeerId, int]
"""The fields that every message starts with: cluster ID, sender, receiver and term."""


def _append_request(head: Head, message: raft_pb2.RaftMessage) -> Message:
    body = message.append_request
    entries = [Entry(each.index, each.term, int(each.kind), each.time_ns, each.data) for each in body.entries]
    previous_index, previous_term = check_count(body.previous_log_index), check_count(body.previous_log_term)
    _check_entries(entries, previous_index, previous_term, head[-1])
    return messages.AppendRequest(
        *head,
        round=body.round,
        previous_index=previous_index,
        previous_term=previous_term,
        commit_index=check_count(body.commit_index),
        entries=entries,
        grant=_read_grant(body.read_grant) if body.HasField("read_grant") else None,
        common_level=body.common_level,
        clock_ms=check_count(body.clock_ms),
        needed_index=check_count(body.needed_index),
    )


def _read_grant(grant: raft_pb2.ReadGrant) -> messages.ReadGrant:
    return messages.ReadGrant(check_count(grant.requested_us) / 1e6, grant.length_ms / 1000)


def _check_entries(entries: Sequence[Entry], index: int, term: int, last_term: int) -> None:
    """Raises ``BadRequest`` unless the entries follow each other without gaps, and their terms never decrease."""
    for entry in entries:
        index += 1
        if entry.index != index or not term <= entry.term <= last_term or entry.kind not in _KIND:
            raise BadRequest(f"entry {entry.index} of term {entry.term} cannot follow an entry of term {term}", field="entries")
        term = entry.term
        if entry.kind == EntryKind.CONFIGURATION:
            check_configuration(entry.data)


def _append_response(head: Head, message: raft_pb2.RaftMessage) -> Message:
    body = message.append_response
    return messages.AppendResponse(
        *head,
        round=body.round,
        success=body.success,
        match_index=body.match_index,
        conflict_term=body.conflict_term,
        promise_s=body.vote_promise_ms / 1000,
        command_level=body.command_level or 1,
        grant_requested=check_count(body.grant_requested_us) / 1e6,
        cannot_write=body.cannot_write,
        clock_ms=check_count(body.clock_ms),
    )


def _vote_request(head: Head, message: raft_pb2.RaftMessage) -> Message:
    body = message.vote_request
    return messages.VoteRequest(
        *head,
        last_index=body.last_log_index,
        last_term=body.last_log_term,
        pre_vote=body.pre_vote,
        leadership_transfer=body.leadership_transfer,
        command_level=body.command_level,
    )


def _vote_response(head: Head, message: raft_pb2.RaftMessage) -> Message:
    body = message.vote_response
    return messages.VoteResponse(*head, granted=body.granted, pre_vote=body.pre_vote, reason=body.reason)


_FROM_PROTO: Final[dict[str, Callable[[Head, raft_pb2.RaftMessage], Message]]] = {
    "append_request": _append_request,
    "append_response": _append_response,
    "vote_request": _vote_request,
    "vote_response": _vote_response,
    "timeout_now": lambda head, _: messages.TimeoutNow(*head),
    "read_index_query": lambda head, message: messages.ReadIndexQuery(
        *head, context=message.read_index_query.round, quorum=message.read_index_query.quorum
    ),
    "read_index_reply": lambda head, message: messages.ReadIndexReply(
        *head, context=message.read_index_reply.round, index=message.read_index_reply.index
    ),
}
