"""The events that the Raft core emits. Its driver only logs and counts them; no event requires an action."""

from typing import Final

from msgspec import Struct

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import PeerId

QUORUM_LOST: Final = "failed to contact a quorum within the lease timeout"
"""The reason for which a leader steps down if its followers no longer respond."""


class ConfigurationFound(Struct, frozen=True):
    """The configuration that the store held at the start."""

    index: int
    configuration: Configuration


class BecameFollower(Struct, frozen=True):
    """This server entered follower state. ``reason`` is what ended the previous state."""

    term: int
    leader: PeerId | None
    reason: str


class HeartbeatTimedOut(Struct, frozen=True):
    """No message from a leader arrived within the randomised heartbeat timeout: an election starts."""

    last_leader: PeerId | None
    term: int


class AskedToCampaign(Struct, frozen=True):
    """The leader transfers leadership to this server, which starts an election immediately."""

    leader: PeerId
    term: int


class BecameCandidate(Struct, frozen=True):
    """This server entered candidate state. With ``pre_vote`` it only checks whether it would win an election in ``term``."""

    term: int
    pre_vote: bool


class VotesNeeded(Struct, frozen=True):
    """The number of votes that win this election."""

    term: int
    needed: int
    pre_vote: bool


class VoteTallied(Struct, frozen=True):
    """A vote for or against this server arrived."""

    voter: PeerId
    granted: bool
    term: int
    tally: int
    pre_vote: bool
    reason: str = ""


class ElectionWon(Struct, frozen=True):
    """A quorum voted for this server."""

    term: int
    tally: int


class BecameLeader(Struct, frozen=True):
    """This server entered leader state, and appended its no-op at ``no_op_index``."""

    term: int
    no_op_index: int


class TermConfirmed(Struct, frozen=True):
    """The no-op of this leader is committed. From now on it can serve reads and change the membership."""

    term: int
    index: int


class LeaderKnown(Struct, frozen=True):
    """A follower got the first message from the leader of its term."""

    term: int
    leader: PeerId


class LeaderLost(Struct, frozen=True):
    """This server was the leader and has stepped down."""

    term: int
    reason: str


class VoteGiven(Struct, frozen=True):
    """This server gave its vote."""

    term: int
    candidate: PeerId


class ConfigurationChanged(Struct, frozen=True):
    """A configuration took effect. This happens as soon as it is in the log (thesis section 4.1)."""

    index: int
    configuration: Configuration


class LogTruncated(Struct, frozen=True):
    """The leader of a newer term replaced uncommitted entries from ``from_index`` on."""

    from_index: int
    term: int


class SnapshotRestored(Struct, frozen=True):
    """A snapshot of the leader replaced the log, which now starts after it."""

    index: int
    term: int


class TransferStarted(Struct, frozen=True):
    """A leadership transfer started."""

    target: PeerId
    term: int


class TransferEnded(Struct, frozen=True):
    """A leadership transfer failed. This server is still the leader."""

    target: PeerId
    term: int
    reason: str


class PeerStateChanged(Struct, frozen=True):
    """The leader changed how it replicates to a peer: probe, replicate or snapshot."""

    peer: PeerId
    state: str
    next_index: int


Event = (
    ConfigurationFound
    | BecameFollower
    | HeartbeatTimedOut
    | AskedToCampaign
    | BecameCandidate
    | VotesNeeded
    | VoteTallied
    | ElectionWon
    | BecameLeader
    | TermConfirmed
    | LeaderKnown
    | LeaderLost
    | VoteGiven
    | ConfigurationChanged
    | LogTruncated
    | SnapshotRestored
    | TransferStarted
    | TransferEnded
    | PeerStateChanged
)
