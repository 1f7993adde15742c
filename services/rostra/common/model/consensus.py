"""The types that clients of ``ConsensusService`` use: proposals, committed entries, snapshots and the status of the replicated log."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol

from msgspec import Struct, field

from rostra.errors import RostraError

DATE_BYTES: Final = 8


class Proposal(Struct, frozen=True):
    """A command to append to the log. The caller chooses ``sequence``, and finds it again in the ``ProposalResult``.

    If ``only_in_term`` is not 0, the command is refused in any other term; this is for work that only the leader of that term may do.
    ``level`` is the command format version that all servers must understand (docs/design/versions.md). ``trace`` is the trace context of
    its request.
    """

    sequence: int
    data: bytes
    timeout_s: float
    only_in_term: int = 0
    level: int = 1
    trace: str = ""


class ProposalResult(Struct, frozen=True):
    """The index of a committed proposal, or the error. After an error, the proposal can still be committed only if the error is
    ``UnknownOutcome``."""

    sequence: int
    index: int = 0
    term: int = 0
    error: RostraError | None = None


class RoundResult(Struct, frozen=True):
    """The result of a read index request: the index to apply before reading, or the error. ``round`` is the number of the request."""

    round: int
    index: int = 0
    error: RostraError | None = None


class Committed(Struct, frozen=True):
    """The index and the term of a committed proposal. It is on disk at a quorum."""

    index: int
    term: int


class CommittedEntry(Struct, frozen=True):
    """An entry of the log. ``data`` is empty if the entry is not for the state machine. ``time_ns`` is the log time, which advances
    monotonically. In a no-op entry, ``date_ns`` is the leader's wall clock at that log time (docs/design/consensus.md#time)."""

    index: int
    term: int
    time_ns: int
    data: bytes
    date_ns: int | None = None

    @classmethod
    def of_no_op(cls, index: int, term: int, time_ns: int, data: bytes) -> CommittedEntry:
        """Decodes a no-op entry. One without a date is from an old log, whose times are wall-clock times."""
        return cls(index, term, time_ns, b"", int.from_bytes(data) if len(data) == DATE_BYTES else time_ns)


def encode_date(wall_ns: int) -> bytes:
    """Encodes the wall clock as the data of a no-op entry."""
    return wall_ns.to_bytes(DATE_BYTES) if wall_ns > 0 else b""


type ApplyEntries = Callable[[Sequence[CommittedEntry]], bool]
"""A callback that applies committed entries synchronously. It returns False and does nothing if they are not the next ones, or if the state
machine has to wait for something. The state machine then gets them from its stream."""


class InProcessLog(Protocol):
    """Direct access to the consensus role in the same process, without a gRPC stream. Both propose methods raise the error if the commands
    are refused."""

    def propose_if_leader(
        self, commands: Sequence[bytes], *, only_in_term: int = 0, level: int = 1
    ) -> asyncio.Future[list[Committed | RostraError]] | None:
        """Proposes commands if this server is the leader, and returns a future with the outcome of each. Returns None otherwise."""
        ...

    async def propose(
        self, commands: Sequence[bytes], *, only_in_term: int = 0, level: int = 1, timeout_s: float = ...
    ) -> list[Committed | RostraError]:
        """Proposes commands on any server. Returns the outcome of each."""
        ...

    def fresh_index(self, *, by_quorum: bool) -> int:
        """Returns an index that is at least that of every write acknowledged before this call. Returns 0 if other servers must be contacted
        first, which with ``by_quorum`` is the case whenever there are any."""
        ...

    def deliver_directly(self, apply: ApplyEntries) -> None:
        """Registers a callback that delivers entries to this process's state machine directly instead of by its stream, whenever
        possible."""
        ...


class Entries(Struct, frozen=True):
    """Committed entries, in order and without gaps."""

    entries: Sequence[CommittedEntry]
    commit_index: int


class SnapshotStart(Struct, frozen=True):
    """The start of a snapshot, which replaces the state of the state machine. Its data follows."""

    cluster_id: str
    last_index: int
    last_term: int
    time_ns: int = 0


class SnapshotData(Struct, frozen=True):
    """A part of the data of a snapshot."""

    data: bytes
    last: bool


class SnapshotWanted(Struct, frozen=True):
    """A request from consensus to the state machine for a snapshot that covers at least ``minimum_index``."""

    minimum_index: int


type AttachEvent = Entries | SnapshotStart | SnapshotData | SnapshotWanted
"""A message of the ``Attach`` stream, on which consensus sends the log to a state machine."""


class Leadership(Struct, frozen=True):
    """The leader, as far as the queried server knows. ``leader`` is a node name, or empty."""

    term: int = 0
    leader: str = ""
    leader_address: str = ""
    is_leader: bool = False
    last_contact_ms: int = 0
    commit_index: int = 0
    needs_no_leader: bool = False
    """Whether the server accepts reads and writes although there is no leader. This happens only with the log on etcd."""
    needed_index: int = 0
    """A state that has applied this index is as fresh as ``last_contact_ms`` says."""
    has_diverged: bool = False
    """Whether the cluster has lost entries that this server has committed, so that its state is wrong. No leader is reported then."""


class RaftMember(Struct, frozen=True):
    """A member of the Raft configuration. ``match_index`` and ``last_contact_ms`` are None unless the leader was queried.

    ``cannot_write`` is true if the leader knows that the member's disk is full, so that it cannot append to its log. The member may be the
    leader itself.
    """

    node_id: str
    store_id: str
    """The ID of the server's Raft log file, which is created with that file."""
    node_name: str
    address: str
    voter: bool
    match_index: int | None = None
    last_contact_ms: int | None = None
    cannot_write: bool = False
    unfit: str = ""
    """Why the server is unfit to lead, if it has reported that."""


class Configuration(Struct, frozen=True):
    """The Raft configuration: the members, the index of its log entry, and the node ID of the leader if it is known.

    ``engine`` names the storage backend of the log, and is empty for the built-in Raft. Members of another backend join and leave
    automatically. ``level`` is the command format version of the cluster.
    """

    index: int
    cluster_id: str
    members: Sequence[RaftMember]
    leader_id: str = ""
    engine: str = ""
    level: int = 1


class ConsensusStatus(Struct, frozen=True):
    """The status of one server. ``cluster_id`` is empty before the cluster is bootstrapped."""

    cluster_id: str
    node_id: str
    store_id: str
    state: str
    leadership: Leadership
    stats: Mapping[str, str] = field(default_factory=dict)
