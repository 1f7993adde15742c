"""Client of ``ConsensusService``, for state machines (catalogs) and proposers. Takes and returns domain values.

A state machine *attaches* to the log to receive the committed entries. Each stream starts with a ``Hello`` (the handshake), which names the
caller's role, node and cluster. A *command level* (``level``) is a version of the command set. A Raft member is identified by its node ID
and its ``store_id``, which is created with its log file. ``unfit`` is the reason why a server is unfit to lead.
"""

import asyncio
import zlib
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import aclosing
from typing import Any, Final

from grpc import aio

from rostra.common.model.consensus import (
    AttachEvent,
    CommittedEntry,
    Configuration,
    ConsensusStatus,
    Entries,
    InProcessLog,
    Leadership,
    Proposal,
    ProposalResult,
    RaftMember,
    RoundResult,
    SnapshotData,
    SnapshotStart,
    SnapshotWanted,
)
from rostra.common.model.consistency import Consistency
from rostra.common.model.identity import Identity
from rostra.common.role_clients.calls import messages_of
from rostra.common.role_clients.catalog import configuration_from_proto
from rostra.common.role_clients.streams import BidiStream, milliseconds
from rostra.common.rpc.hello import check_hello, make_hello
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.status import error_from_detail, error_from_rpc, require_decoded
from rostra.errors import Conflict, RostraError
from rostra.v1 import common_pb2, consensus_pb2, raft_pb2
from rostra.v1.consensus_pb2_grpc import ConsensusServiceStub

# The values are in rostra.common.model.consensus. They can also be imported from here.
__all__ = [
    "AttachEvent",
    "CommittedEntry",
    "Configuration",
    "ConsensusStatus",
    "Entries",
    "Leadership",
    "Proposal",
    "ProposalResult",
    "RaftMember",
    "RoundResult",
    "SnapshotData",
    "SnapshotStart",
    "SnapshotWanted",
    "configuration_from_proto",
]

MAX_CHUNK_BYTES: Final = 256 * 1024
"""Maximum size of one chunk of a snapshot."""


class ConsensusClient:
    """Calls the consensus role over a channel, which the caller must close. Methods raise ``rostra.errors``.

    ``in_process_log`` gives direct access to the log if it is in this process.
    """

    def __init__(
        self,
        channel: aio.Channel,
        identity: Identity | None = None,
        role: str = "client",
        *,
        in_process_log: InProcessLog | None = None,
    ) -> None:
        self.in_process_log = in_process_log
        self._channel = channel
        self._stub = ConsensusServiceStub(channel)
        self._identity = identity or Identity("", "", "")
        self._role = role

    def on_behalf_of(self, identity: Identity, role: str) -> ConsensusClient:
        """Returns a client on the same channel whose Hello names another role and node."""
        return ConsensusClient(self._channel, identity, role, in_process_log=self.in_process_log)

    def propose(self) -> ProposeStream:
        """Returns a stream for proposals. Use it as an async context manager."""
        return ProposeStream(self._stub.Propose, consensus_pb2.ProposeRequest(hello=self._hello()))

    def read_index(self) -> ReadIndexStream:
        """Returns a stream for ReadIndex rounds. Use it as an async context manager."""
        return ReadIndexStream(self._stub.ReadIndex, consensus_pb2.ReadIndexRequest(hello=self._hello()))

    def read_index_in_process(self, consistency: Consistency) -> int:
        """Returns an index that is not lower than that of any write acknowledged before this call. Returns 0 if the server is in another
        process, or must contact other servers first."""
        return 0 if self.in_process_log is None else self.in_process_log.fresh_index(by_quorum=consistency is Consistency.CONSISTENT)

    def attach(
        self, *, cluster_id: str = "", applied_index: int = 0, applied_term: int = 0, primary: bool = False, command_level: int = 1
    ) -> AttachStream:
        """Returns the stream that feeds a state machine. Use it as an async context manager.

        ``cluster_id`` is the state machine's cluster, if it has one. ``applied_index`` and ``applied_term`` identify the last entry that it
        has applied. With ``primary``, it is the server's one state machine that takes snapshots and does the leader's work.
        ``command_level`` is the highest level that it understands.
        """
        opening = consensus_pb2.AttachOpen(
            cluster_id=cluster_id,
            applied_index=applied_index,
            applied_term=applied_term,
            primary=primary,
            command_level=command_level,
        )
        hello = consensus_pb2.AttachRequest(hello=self._hello(cluster_id))
        return AttachStream(self._stub.Attach, hello, consensus_pb2.AttachRequest(open=opening))

    async def watch_leadership(self, on_configuration: Callable[[Configuration], None] | None = None) -> AsyncIterator[Leadership]:
        """Yields the current leader, then each new one, until the caller stops or the server fails. ``on_configuration`` is called
        before each, if the server supports that."""
        request = consensus_pb2.WatchLeadershipRequest(hello=self._hello(), with_configuration=on_configuration is not None)
        async with aclosing(messages_of(self._stub.WatchLeadership, request)) as messages:
            async for message in messages:
                if message.HasField("hello"):
                    check_hello(message.hello)
                elif message.HasField("leadership"):
                    if on_configuration is not None and message.HasField("configuration"):
                        on_configuration(configuration_from_proto(message.configuration))
                    yield _leadership(message.leadership)

    async def get_status(self, timeout_s: float = HOLD_S) -> ConsensusStatus:
        """Returns the status of the server."""
        response = await _call(self._stub.GetStatus, consensus_pb2.ConsensusServiceGetStatusRequest(), timeout_s)
        return ConsensusStatus(
            cluster_id=response.cluster_id,
            node_id=response.id.node_id,
            store_id=response.id.store_id,
            state=response.state,
            leadership=_leadership(response.leadership),
            stats=dict(response.stats),
        )

    async def get_configuration(self, timeout_s: float = HOLD_S, *, from_leader: bool = False) -> Configuration:
        """Returns the Raft members, with their replication progress if the server is the leader. With ``from_leader``, the server queries
        the leader. Raises ``NoLeader``."""
        request = consensus_pb2.GetConfigurationRequest(from_leader=from_leader)
        return configuration_from_proto(await _call(self._stub.GetConfiguration, request, timeout_s))

    async def disputed_failures(self, names: Iterable[str]) -> set[str]:
        """Returns the members among ``names`` whose failure the other servers do not confirm."""
        return set((await _call(self._stub.ConfirmFailures, consensus_pb2.ConfirmFailuresRequest(names=names), HOLD_S)).disputed)

    async def add_learner(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = HOLD_S) -> int:
        """Adds a member without a vote, or changes its address. Returns the index of the configuration that has it. ``only_at_index``,
        unless it is 0, is the index that the current configuration must have."""
        return await self._change(consensus_pb2.MEMBER_CHANGE_ACTION_ADD_LEARNER, member, only_at_index, timeout_s)

    async def promote(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = HOLD_S) -> int:
        """Promotes a learner to a voter. Returns the index of the configuration."""
        return await self._change(consensus_pb2.MEMBER_CHANGE_ACTION_PROMOTE, member, only_at_index, timeout_s)

    async def remove(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = HOLD_S) -> int:
        """Removes a member. Returns the index of the configuration."""
        return await self._change(consensus_pb2.MEMBER_CHANGE_ACTION_REMOVE, member, only_at_index, timeout_s)

    async def transfer_leadership(self, node_id: str = "", timeout_s: float = HOLD_S) -> str:
        """Transfers leadership to that node, or to the voter with the most entries. Returns the name of the new leader's node."""
        request = consensus_pb2.TransferLeadershipRequest(node_id=node_id)
        return str((await _call(self._stub.TransferLeadership, request, timeout_s)).leader)

    async def bootstrap(self, members: Iterable[RaftMember] = (), timeout_s: float = HOLD_S) -> str:
        """Starts a new cluster on an empty store, with these members or with this server alone. Returns the cluster ID."""
        request = consensus_pb2.BootstrapRequest(members=[_member_to_proto(member) for member in members])
        return str((await _call(self._stub.Bootstrap, request, timeout_s)).cluster_id)

    def _hello(self, cluster_id: str = "") -> common_pb2.Hello:
        return make_hello(self._identity, self._role, cluster_id)

    async def _change(
        self, action: consensus_pb2.MemberChangeAction.ValueType, member: RaftMember, only_at_index: int, timeout_s: float
    ) -> int:
        request = consensus_pb2.ChangeMemberRequest(action=action, member=_member_to_proto(member), only_at_index=only_at_index)
        return int((await _call(self._stub.ChangeMember, request, timeout_s)).index)


class ProposeStream(BidiStream[consensus_pb2.ProposeRequest, consensus_pb2.ProposeResponse]):
    """Sends batches of proposals, and receives results in any order."""

    async def send(self, proposals: Iterable[Proposal]) -> None:
        """Sends one batch. The caller must keep it below the message limit."""
        messages = [
            consensus_pb2.Proposal(
                sequence=one.sequence,
                data=one.data,
                timeout_ms=milliseconds(one.timeout_s),
                only_in_term=one.only_in_term,
                level=one.level,
                trace=one.trace,
            )
            for one in proposals
        ]
        await self.write(consensus_pb2.ProposeRequest(batch=consensus_pb2.ProposalBatch(proposals=messages)))

    async def receive(self) -> list[ProposalResult]:
        """Returns the next results."""
        message = await self.read()
        return [ProposalResult(one.sequence, one.index, one.term, _error(one)) for one in message.results.results]


class ReadIndexStream(BidiStream[consensus_pb2.ReadIndexRequest, consensus_pb2.ReadIndexResponse]):
    """Sends ReadIndex rounds, and receives the index that each read must wait for."""

    process_id = ""
    """The ID of the consensus process that responds. Empty unless that process publishes a hint: a read index in shared memory, which other
    processes can use without a round."""

    def _accept(self, message: consensus_pb2.ReadIndexResponse) -> None:
        super()._accept(message)
        self.process_id = message.hello.process_id

    async def send(self, number: int, consistency: Consistency, timeout_s: float) -> None:
        """Starts a round. Its index is valid for every read that started before this call."""
        mode = common_pb2.Consistency.ValueType(consistency.value)
        read_round = consensus_pb2.ReadRound(round=number, consistency=mode, timeout_ms=milliseconds(timeout_s))
        await self.write(consensus_pb2.ReadIndexRequest(round=read_round))

    async def receive(self) -> RoundResult:
        """Returns the result of the next round."""
        result = (await self.read()).result
        return RoundResult(result.round, result.index, _error(result))


class AttachStream(BidiStream[consensus_pb2.AttachRequest, consensus_pb2.AttachResponse]):
    """Receives entries and snapshots, and sends reports and snapshots. Only one task may send."""

    async def report_applied(self, index: int) -> None:
        """Reports that everything up to ``index`` is applied, so that the server sends more entries."""
        await self.write(consensus_pb2.AttachRequest(applied_index=index))

    async def send_pulse(
        self, index: int, *, lacks_gossip: bool, advised_snapshot_index: int, unreached_servers: Iterable[str] = ()
    ) -> None:
        """Reports the applied index like ``report_applied``, and signals that this process is alive. After the first call, the server
        expects one every second.

        ``lacks_gossip`` is whether the caller's gossip role does not respond. ``advised_snapshot_index`` recommends a snapshot up to that
        index, unless it is 0. ``unreached_servers`` has the node IDs of the servers that the caller cannot reach.
        """
        pulse = consensus_pb2.Pulse(
            lacks_gossip=lacks_gossip, advised_snapshot_index=advised_snapshot_index, unreached_servers=unreached_servers
        )
        await self.write(consensus_pb2.AttachRequest(applied_index=index, pulse=pulse))

    async def send_snapshot_start(self, start: SnapshotStart) -> None:
        """Starts sending a snapshot."""
        header = raft_pb2.SnapshotHeader(
            format_version=1,
            cluster_id=start.cluster_id,
            last_index=start.last_index,
            last_term=start.last_term,
            time_ns=start.time_ns,
        )
        await self.write(consensus_pb2.AttachRequest(snapshot=consensus_pb2.SnapshotPart(header=header)))

    async def send_snapshot_data(self, offset: int, data: bytes, *, last: bool) -> None:
        """Sends the next part of the snapshot, at most ``MAX_CHUNK_BYTES``."""
        chunk = raft_pb2.SnapshotChunk(offset=offset, data=data, crc32=zlib.crc32(data), last=last)
        await self.write(consensus_pb2.AttachRequest(snapshot=consensus_pb2.SnapshotPart(chunk=chunk)))

    async def receive(self) -> AttachEvent:
        """Returns the next event. Skips messages that this version does not know."""
        while True:
            message = await self.read()
            match message.WhichOneof("content"):
                case "entries":
                    return _entries(message.entries)
                case "snapshot_wanted":
                    return SnapshotWanted(message.snapshot_wanted.minimum_index)
                case "snapshot":
                    return _snapshot_part(message.snapshot)
                case _:
                    pass  # content of a newer version


def configuration_to_proto(configuration: Configuration) -> consensus_pb2.GetConfigurationResponse:
    """Converts a configuration back to its message."""
    return consensus_pb2.GetConfigurationResponse(
        index=configuration.index,
        configuration=raft_pb2.Configuration(
            cluster_id=configuration.cluster_id,
            members=[_member_to_proto(member) for member in configuration.members],
            level=configuration.level,
        ),
        leader=raft_pb2.PeerId(node_id=configuration.leader_id),
        progress=[
            consensus_pb2.MemberProgress(
                id=raft_pb2.PeerId(node_id=member.node_id, store_id=member.store_id),
                match_index=member.match_index or 0,
                last_contact_ms=member.last_contact_ms,
                cannot_write=member.cannot_write,
            )
            for member in configuration.members
            if member.last_contact_ms is not None
        ],
        engine=configuration.engine,
        unfit={member.node_id: member.unfit for member in configuration.members if member.unfit},
    )


async def _call(method: Any, request: Any, timeout_s: float | None) -> Any:
    try:
        return require_decoded(await method(request, timeout=timeout_s))
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    except (asyncio.InvalidStateError, aio.UsageError) as error:
        raise Conflict(str(error)) from None


def _error(message: Any) -> RostraError | None:
    return error_from_detail(message.error) if message.HasField("error") else None


def _entries(message: consensus_pb2.CommittedEntries) -> Entries:
    entries = [
        CommittedEntry.of_no_op(one.index, one.term, one.time_ns, one.data)
        if one.kind == raft_pb2.ENTRY_KIND_NO_OP
        else CommittedEntry(one.index, one.term, one.time_ns, one.data if one.kind == raft_pb2.ENTRY_KIND_COMMAND else b"")
        for one in message.entries
    ]
    return Entries(entries, message.commit_index)


def _snapshot_part(part: consensus_pb2.SnapshotPart) -> SnapshotStart | SnapshotData:
    if part.HasField("header"):
        header = part.header
        return SnapshotStart(header.cluster_id, header.last_index, header.last_term, header.time_ns)
    if zlib.crc32(part.chunk.data) != part.chunk.crc32:
        raise Conflict(f"the snapshot chunk at offset {part.chunk.offset} does not match its checksum")
    return SnapshotData(part.chunk.data, part.chunk.last)


def _leadership(message: consensus_pb2.Leadership) -> Leadership:
    return Leadership(
        term=message.term,
        leader=message.leader,
        leader_address=message.leader_address,
        needs_no_leader=message.needs_no_leader,
        has_diverged=message.has_diverged,
        is_leader=message.is_leader,
        last_contact_ms=message.last_contact_ms,
        commit_index=message.commit_index,
        needed_index=message.needed_index,
    )


def _member_to_proto(member: RaftMember) -> raft_pb2.RaftMember:
    return raft_pb2.RaftMember(
        id=raft_pb2.PeerId(node_id=member.node_id, store_id=member.store_id),
        node_name=member.node_name,
        address=member.address,
        suffrage=raft_pb2.SUFFRAGE_VOTER if member.voter else raft_pb2.SUFFRAGE_LEARNER,
    )
