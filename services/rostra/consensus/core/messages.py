"""The messages of Raft (thesis figures 3.1, 3.10, 3.13; section 6.4 for reads, 9.6 for pre-vote).

Each message has the cluster ID, both peers and the sender's term. Messages are immutable, so one list of entries may be shared by the
messages to several peers.
"""

from collections.abc import Sequence

import msgspec

from rostra.consensus.core.model import Entry, PeerId, SnapshotMeta

NO_RESPONSE = 0
"""The round of an append that only announces the commit index. The peer does not respond to it."""


class Contradiction(AssertionError):
    """A message contradicts the state of this server, which correct servers never cause.

    The driver drops the message, because a broken server, or an application that only claims to be one, must not crash other servers. In a
    simulation, where all servers are correct, this error is a broken invariant.
    """


class Header(msgspec.Struct, frozen=True):
    """The fields that every message has. ``term`` is the sender's term. For a pre-vote it is the term in which it would campaign."""

    cluster_id: str
    sender: PeerId
    to: PeerId
    term: int


class VoteRequest(Header, frozen=True, tag=True):
    """Requests a vote. With ``pre_vote``, it only checks whether the receiver would grant one.

    ``command_level`` is the newest version of the command set that the sender understands, or 0 if the sender does not report it.
    """

    last_index: int
    last_term: int
    pre_vote: bool = False
    leadership_transfer: bool = False
    command_level: int = 0


class VoteResponse(Header, frozen=True, tag=True):
    """The response to a ``VoteRequest``."""

    granted: bool
    pre_vote: bool = False
    reason: str = ""


class ReadGrant(msgspec.Struct, frozen=True):
    """Lets a follower serve default reads locally (``grants``) until ``length_s`` after ``requested``, by the follower's clock."""

    requested: float
    length_s: float


class AppendRequest(Header, frozen=True, tag=True):
    """The entries after ``previous_index``. Without entries it is a heartbeat or a probe.

    - ``round`` increases each time the leader sends appends, so that a response identifies the send time that it confirms. With
      ``NO_RESPONSE``, the peer does not respond.
    - ``grant`` is the peer's read grant; None revokes it.
    - ``common_level`` is the highest command level (version of the command set) that every member has reported to understand.
    - ``clock_ms`` is the median of the servers' wall clocks (``WallClocks``).
    - ``needed_index`` is an upper bound of the cluster's commit index, even if the peer does not have that entry yet
      (``Core.needed_index``).

    Each of the last three is 0 if the leader does not know or send it.
    """

    round: int
    previous_index: int
    previous_term: int
    commit_index: int
    entries: Sequence[Entry] = ()
    grant: ReadGrant | None = None
    common_level: int = 0
    clock_ms: int = 0
    needed_index: int = 0


class AppendResponse(Header, frozen=True, tag=True):
    """On success, everything up to ``match_index`` is on the sender's disk and equal to the leader's log.

    On conflict, ``match_index`` is the first index of the conflicting term, and ``conflict_term`` is that term. If the sender's log is too
    short, they are the index after its last entry, and 0 (end of thesis section 3.5).

    - ``promise_s``: the sender grants no vote for this long after it received the request.
    - ``command_level``: the newest command level that the sender understands.
    - ``grant_requested``: the time of this response by the sender's clock if it wants a read grant, or else 0.
    - ``cannot_write``: whether the sender's disk is full.
    - ``clock_ms``: the sender's wall clock, or 0 if it does not report it.
    """

    round: int
    success: bool
    match_index: int
    conflict_term: int = 0
    promise_s: float = 0.0
    command_level: int = 1
    grant_requested: float = 0.0
    cannot_write: bool = False
    clock_ms: int = 0


class SnapshotInstalled(Header, frozen=True, tag=True):
    """The leader's snapshot is complete and on this server's disk. The receiving driver makes this message; it is never sent."""

    meta: SnapshotMeta


class TimeoutNow(Header, frozen=True, tag=True):
    """Makes the receiver start an election immediately (thesis section 3.10)."""


class ReadIndexQuery(Header, frozen=True, tag=True):
    """A follower's request for a read index, shared by all reads of one iteration of its driver (the loop that does the I/O). The reply
    repeats ``context``. With ``quorum``, the leader must confirm its leadership with a quorum, and may not rely on its lease."""

    context: int
    quorum: bool


class ReadIndexReply(Header, frozen=True, tag=True):
    """The leader's response. ``index`` is 0 if the leader could not confirm one."""

    context: int
    index: int


type Message = (
    VoteRequest | VoteResponse | AppendRequest | AppendResponse | SnapshotInstalled | TimeoutNow | ReadIndexQuery | ReadIndexReply
)
