"""Converts consensus values to protobuf messages and back. Only the servicers and the peer transport use this module."""

import re
from collections.abc import Iterable, Mapping

from rostra.common.model.consensus import CommittedEntry
from rostra.consensus.core.configuration import Configuration, check_configuration, decode_configuration
from rostra.consensus.core.model import Entry, EntryKind, Member, PeerId, SnapshotMeta, Suffrage
from rostra.consensus.service.stalls import Stalls
from rostra.consensus.service.view import Leadership
from rostra.errors import BadRequest
from rostra.v1 import consensus_pb2, raft_pb2

SNAPSHOT_FORMAT = 1
MAX_COUNT = 2**62
"""The highest term or index that is accepted from another server. No cluster ever reaches it, and higher numbers could overflow."""
_SNAPSHOT_ID = re.compile(r"[0-9A-Za-z-]{1,64}")


def peer_to_proto(peer: PeerId) -> raft_pb2.PeerId:
    return raft_pb2.PeerId(node_id=peer.node_id, store_id=peer.store_id)


def peer_from_proto(message: raft_pb2.PeerId) -> PeerId:
    return PeerId(message.node_id, message.store_id)


def member_to_proto(member: Member) -> raft_pb2.RaftMember:
    suffrage = raft_pb2.SUFFRAGE_VOTER if member.suffrage is Suffrage.VOTER else raft_pb2.SUFFRAGE_LEARNER
    return raft_pb2.RaftMember(id=peer_to_proto(member.id), node_name=member.node_name, address=member.address, suffrage=suffrage)


def member_from_proto(message: raft_pb2.RaftMember) -> Member:
    suffrage = Suffrage.VOTER if message.suffrage == raft_pb2.SUFFRAGE_VOTER else Suffrage.LEARNER
    return Member(peer_from_proto(message.id), suffrage, message.node_name, message.address)


def configuration_to_proto(configuration: Configuration) -> raft_pb2.Configuration:
    return raft_pb2.Configuration(
        cluster_id=configuration.cluster_id,
        members=[member_to_proto(member) for member in configuration.members],
        level=configuration.level,
    )


def committed(entries: Iterable[Entry]) -> list[CommittedEntry]:
    """Converts entries for delivery to an in-process state machine."""
    return [
        CommittedEntry(entry.index, entry.term, entry.time_ns, entry.data) if entry.kind == EntryKind.COMMAND else _without_command(entry)
        for entry in entries
    ]


def _without_command(entry: Entry) -> CommittedEntry:
    if entry.kind == EntryKind.NO_OP:
        return CommittedEntry.of_no_op(entry.index, entry.term, entry.time_ns, entry.data)
    return CommittedEntry(entry.index, entry.term, entry.time_ns, b"")


def entries_to_proto(entries: Iterable[Entry]) -> list[raft_pb2.LogEntry]:
    """Converts entries for a state machine. Configuration entries are sent without data, since a state machine does not need them."""
    return [
        raft_pb2.LogEntry(
            index=entry.index,
            term=entry.term,
            kind=_KINDS[entry.kind],
            time_ns=entry.time_ns,
            data=b"" if entry.kind == EntryKind.CONFIGURATION else entry.data,
        )
        for entry in entries
    ]


_KINDS: Mapping[int, raft_pb2.EntryKind.ValueType] = {
    EntryKind.NO_OP: raft_pb2.ENTRY_KIND_NO_OP,
    EntryKind.COMMAND: raft_pb2.ENTRY_KIND_COMMAND,
    EntryKind.CONFIGURATION: raft_pb2.ENTRY_KIND_CONFIGURATION,
}


def snapshot_header(meta: SnapshotMeta | None, cluster_id: str) -> raft_pb2.SnapshotHeader:
    """Returns the header of a snapshot. For None, returns the header of an empty snapshot, which makes the state machine start empty."""
    if meta is None:
        return raft_pb2.SnapshotHeader(format_version=SNAPSHOT_FORMAT, cluster_id=cluster_id)
    return raft_pb2.SnapshotHeader(
        format_version=SNAPSHOT_FORMAT,
        cluster_id=meta.cluster_id,
        last_index=meta.index,
        last_term=meta.term,
        configuration=configuration_to_proto(decode_configuration(meta.configuration)),
        configuration_index=meta.configuration_index,
        time_ns=meta.time_ns,
        snapshot_id=meta.snapshot_id,
    )


def leadership_to_proto(leadership: Leadership, *, last_contact_s: float, commit_index: int) -> consensus_pb2.Leadership:
    return consensus_pb2.Leadership(
        term=leadership.term,
        leader=leadership.leader_name,
        leader_address=leadership.leader_address,
        is_leader=leadership.is_leader,
        last_contact_ms=min(round(last_contact_s * 1000), 2**63) if last_contact_s != float("inf") else 2**63,
        commit_index=commit_index,
        needs_no_leader=leadership.needs_no_leader,
        has_diverged=leadership.has_diverged,
    )


def configuration_from_proto(message: raft_pb2.Configuration) -> Configuration:
    members = sorted((member_from_proto(member) for member in message.members), key=lambda member: member.id)
    return Configuration(message.cluster_id, tuple(members), message.level or 1)


def snapshot_meta_from_proto(header: raft_pb2.SnapshotHeader) -> SnapshotMeta:
    """Raises ``BadRequest`` if no server can have saved such a snapshot. The snapshot ID becomes part of a file name."""
    if _SNAPSHOT_ID.fullmatch(header.snapshot_id) is None:
        raise BadRequest("snapshot_id must consist of 1 to 64 letters, digits and hyphens", field="header.snapshot_id")
    if not 0 < header.configuration_index <= header.last_index <= MAX_COUNT or not 0 < header.last_term <= MAX_COUNT:
        raise BadRequest(f"a snapshot cannot end at entry {header.last_index} of term {header.last_term}", field="header.last_index")
    configuration = configuration_from_proto(header.configuration).encode()
    check_configuration(configuration)
    return SnapshotMeta(
        snapshot_id=header.snapshot_id,
        cluster_id=header.cluster_id,
        index=header.last_index,
        term=header.last_term,
        time_ns=header.time_ns,
        configuration=configuration,
        configuration_index=header.configuration_index,
    )


def progress_to_proto(stalls: Stalls) -> consensus_pb2.ServerProgress:
    """Describes this server's progress, so that a stalled leader can decide whether this server would be a good successor.

    ``hindrance`` describes its current fault. ``unfit`` is set once the fault has lasted long enough to count as a stall.
    """
    fault = stalls.fault
    return consensus_pb2.ServerProgress(
        hindrance="" if fault is None else fault.text,
        unfit="" if stalls.stalled is None else stalls.stalled.text,
        longest_wait_ms=round(stalls.longest_s * 1000),
        cannot_write=fault is not None and fault.stops_writes,
    )
