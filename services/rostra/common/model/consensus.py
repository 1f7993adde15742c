"""Values of ``ConsensusService``: the replicated log as its clients see it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol, TypeAlias

from msgspec import Struct, field

from rostra.errors import RostraError

DATE_BYTES: Final = 8


class Proposal(Struct, frozen=True):
    """A command to propose. ``only_in_term``: the command is refused in any other term (0: accepted in any term), for work that only the
    leader of that term may do. ``level``: the level of the command (docs/design/versions.md). ``trace``: that of its request."""

    sequence: int
    data: bytes
    timeout_s: float
    only_in_term: int = 0
    level: int = 1
    trace: str = ""


class ProposalResult(Struct, frozen=True):
    """The index of a committed proposal, or the error. Only after ``UnknownOutcome`` may the proposal still be committed."""

    sequence: int
    index: int = 0
    term: int = 0
    error: RostraError | None = None


class RoundResult(Struct, frozen=True):
    """The result of a read round: the index to apply before reading, or the error."""

    round: int
    index: int = 0
    error: RostraError | None = None


class Committed(Struct, frozen=True):
    """The index and the term of a committed proposal. It is on disk at a quorum."""

    index: int
    term: int


class CommittedEntry(Struct, frozen=True):
    """An entry of the log. ``data`` is empty if the entry is not for the state machine. ``date_ns``: the leader's wall clock at
    ``time_ns``, if the entry is a no-op (docs/design/consensus.md#time)."""

    index: int
    term: int
    time_ns: int
    data: bytes
    date_ns: int | None = None

    @classmethod
    def of_no_op(cls, index: int, term: int, time_ns: int, data: bytes) -> CommittedEntry:
        """A leader before version 0.4 states no date: the times of its entries are dates."""
        return cls(index, term, time_ns, b"", int.from_bytes(data) if len(data) == DATE_BYTES else time_ns)


def encode_date(wall_ns: int) -> bytes:
    """The data of a no-op. Older versions store it, and do not read it."""
    return wall_ns.to_bytes(DATE_BYTES) if wall_ns > 0 else b""


TakeEntries: TypeAlias = Callable[[Sequence[CommittedEntry]], bool]
"""Applies committed entries within the call. Returns False, and does nothing, if they are not the next ones, or if the state machine has to
wait for something: it then gets them from its stream."""


class NearLog(Protocol):
    """The log of this process, for calls that need no stream. The first two raise the error if the commands are refused."""

    def propose_if_leader(
        self, commands: Sequence[bytes], *, only_in_term: int = 0, level: int = 1
    ) -> asyncio.Future[list[Committed | RostraError]] | None:
        """Proposes commands, if this server is the leader. The future has the outcome of each."""
        ...

    async def propose(
        self, commands: Sequence[bytes], *, only_in_term: int = 0, level: int = 1, timeout_s: float = ...
    ) -> list[Committed | RostraError]:
        """Proposes commands on any server. Returns the outcome of each."""
        ...

    def fresh_index(self, *, by_quorum: bool) -> int:
        """An index that is not lower than that of any write acknowledged before this call. 0 if other servers must be asked, as they must
        ``by_quorum`` if there are any."""
        ...

    def deliver_by(self, take: TakeEntries) -> None:
        """Delivers entries to the attached state machine of this process by a call, where that is possible."""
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
    """A request of consensus for a snapshot that covers at least ``minimum_index``."""

    minimum_index: int


AttachEvent: TypeAlias = Entries | SnapshotStart | SnapshotData | SnapshotWanted


class Leadership(Struct, frozen=True):
    """The leader, as far as the asked server knows. ``leader`` is a node name, or empty."""

    term: int = 0
    leader: str = ""
    leader_address: str = ""
    is_leader: bool = False
    last_contact_ms: int = 0
    commit_index: int = 0
    needs_no_leader: bool = False
    """Nobody leads, but the server takes reads and writes all the same. Only with the log on etcd."""
    needed_index: int = 0
    """A state that has applied this index is as fresh as ``last_contact_ms`` says. 0: not told, as by consensus up to version 0.11."""
    has_diverged: bool = False
    """The cluster has lost entries that the server has committed, so its state is wrong. No leader is named then."""


class RaftMember(Struct, frozen=True):
    """A member of the configuration. ``match_index`` and ``last_contact_ms`` are None unless the leader was asked.
    ``cannot_write``: the leader knows that the member's disk is full, so that it cannot append to its log. It may be the leader's own."""

    node_id: str
    store_id: str
    node_name: str
    address: str
    voter: bool
    match_index: int | None = None
    last_contact_ms: int | None = None
    cannot_write: bool = False
    unfit: str = ""
    """Why the server is unfit to lead, if it has reported that."""


class Configuration(Struct, frozen=True):
    """The members, the index of the entry with this configuration, and the node ID of the leader if it is known. ``engine``: what keeps the
    log; empty: the built-in Raft. Members of another engine join and leave by themselves. ``level``: that of the cluster."""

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
