"""The messages of Raft (thesis figures 3.1, 3.10, 3.13; section 6.4 for reads, 9.6 for pre-vote).

Each message has the cluster ID, both peers and the sender's term. Messages are immutable, so one list of entries may be shared by the
messages to several peers.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from rostra.consensus.core.model import Entry, PeerId, SnapshotMeta

NO_RESPONSE = 0
"""The round of an append that only announces the commit index. The peer does not answer it."""


class Contradiction(AssertionError):
    """A message contradicts the state of this server, which correct servers never cause. The driver drops the message: a broken server, or
    a program that only claims to be one, must not end other servers. In a simulation, where all servers are correct, this error is a
    broken invariant."""


class Header(msgspec.Struct, frozen=True):
    """The fields that every message has. ``term`` is the sender's term. For a pre-vote it is the term in which it would campaign."""

    cluster_id: str
    sender: PeerId
    to: PeerId
    term: int


class VoteRequest(Header, frozen=True, tag=True):
    """Asks for a vote. With ``pre_vote`` it only asks whether the receiver would give one.

    ``command_level`` is as in ``AppendResponse``, and 0 if the sender does not tell."""

    last_index: int
    last_term: int
    pre_vote: bool = False
    leadership_transfer: bool = False
    command_level: int = 0


class VoteResponse(Header, frozen=True, tag=True):
    """Answers a ``VoteRequest``."""

    granted: bool
    pre_vote: bool = False
    reason: str = ""


class ReadGrant(msgspec.Struct, frozen=True):
    """Lets a follower answer default reads by itself (``grants``) until ``length_s`` after ``requested``, by the follower's clock."""

    requested: float
    length_s: float


class AppendRequest(Header, frozen=True, tag=True):
    """Entries after ``previous_index``. Without entries it is a heartbeat or a probe.

    ``round`` increases with each turn in which the leader sends appends, so that a response identifies the send time that it confirms.
    ``NO_RESPONSE``: the peer does not respond. ``grant``: the peer's read grant; None ends it. ``common_level``: the highest command
    level that every member has told the leader that it understands; 0 if the leader does not know. ``clock_ms``: the servers' wall clock
    (``WallClocks``); 0 if the leader does not tell. ``needed_index``: as ``Core.needed_index``; 0 if the leader does not tell.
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

    ``promise_s``: the sender grants no vote for this long after it received the request. ``command_level``: the newest command level that
    the sender understands. ``grant_requested``: the time of this answer by the sender's clock, if it wants a read grant; otherwise 0.
    ``cannot_write``: the sender's disk is full. ``clock_ms``: its wall clock; 0 if it does not tell.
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
    """Tells the receiver to start an election at once (thesis section 3.10)."""


class ReadIndexQuery(Header, frozen=True, tag=True):
    """A follower asks the leader for a read index, for all reads of one turn."""

    context: int
    quorum: bool


class ReadIndexReply(Header, frozen=True, tag=True):
    """The leader's response. ``index`` is 0 if the leader could not confirm one."""

    context: int
    index: int


Message = VoteRequest | VoteResponse | AppendRequest | AppendResponse | SnapshotInstalled | TimeoutNow | ReadIndexQuery | ReadIndexReply
