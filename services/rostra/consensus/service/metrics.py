"""Raft metrics under Consul's names."""

from collections.abc import Mapping
from typing import Final

from prometheus_client import Histogram

from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind
from rostra.consensus.core import events
from rostra.consensus.core.messages import AppendRequest, Message, VoteRequest
from rostra.consensus.core.model import PeerId
from rostra.consensus.core.progress import Progress

RAFT: Final = ConsulMetrics(
    {
        "raft.apply": (MetricKind.COUNTER, "Commands that this server has appended to the log as leader"),
        "raft.applied_index": (MetricKind.GAUGE, "Index of the last log entry that the state machine has applied"),
        "raft.barrier": (MetricKind.COUNTER, "Times this server committed the first entry of its own term as a new leader"),
        "raft.candidate.electSelf": (MetricKind.SAMPLE, "Milliseconds from the start of an election until it is won"),
        "raft.commitNumLogs": (MetricKind.GAUGE, "Entries that the last advance of the commit index committed"),
        "raft.commitTime": (MetricKind.SAMPLE, "Milliseconds from appending commands to the log to their commit, on the leader"),
        "raft.fsm.enqueue": (MetricKind.SAMPLE, "Milliseconds to read one batch of committed entries for the state machine"),
        "raft.last_index": (MetricKind.GAUGE, "Index of the last Raft log entry"),
        "raft.leader.dispatchLog": (MetricKind.SAMPLE, "Milliseconds to write entries to the leader's disk"),
        "raft.leader.dispatchNumLogs": (MetricKind.GAUGE, "Commands in the last batch that the leader appended to the log"),
        "raft.leader.lastContact": (MetricKind.SAMPLE, "Milliseconds since a quorum responded to the leader, measured twice a second"),
        "raft.leader.oldestLogAge": (
            MetricKind.GAUGE,
            "Milliseconds since the leader's oldest entry was written; 0 before the first snapshot",
        ),
        "raft.peers": (MetricKind.GAUGE, "Servers in the Raft configuration"),
        "raft.replication.appendEntries.logs": (MetricKind.COUNTER, "Entries that the leader has sent to the peer"),
        "raft.replication.appendEntries.rpc": (
            MetricKind.SAMPLE,
            "Milliseconds from sending entries until the peer had them on disk, measured twice a second",
        ),
        "raft.replication.heartbeat": (
            MetricKind.SAMPLE,
            "Milliseconds until the peer acknowledged a heartbeat, measured twice a second",
        ),
        "raft.replication.installSnapshot": (MetricKind.SAMPLE, "Milliseconds to send the peer a snapshot"),
        "raft.rpc.appendEntries": (MetricKind.SAMPLE, "Milliseconds to process an append from the leader, including heartbeats"),
        "raft.rpc.appendEntries.processLogs": (MetricKind.SAMPLE, "Milliseconds to process an append with entries from the leader"),
        "raft.rpc.appendEntries.storeLogs": (MetricKind.SAMPLE, "Milliseconds to write entries to a follower's disk"),
        "raft.rpc.installSnapshot": (MetricKind.SAMPLE, "Milliseconds to receive a snapshot"),
        "raft.rpc.processHeartbeat": (MetricKind.SAMPLE, "Milliseconds to process a heartbeat"),
        "raft.rpc.requestVote": (MetricKind.SAMPLE, "Milliseconds to process a vote request"),
        "raft.snapshot.persist": (MetricKind.SAMPLE, "Milliseconds to write a snapshot of this server's state machine"),
        "raft.snapshot.takeSnapshot": (
            MetricKind.SAMPLE,
            "Milliseconds from requesting a snapshot from the state machine until it is on disk",
        ),
        "raft.state.candidate": (MetricKind.COUNTER, "Times this server has started an election"),
        "raft.state.follower": (MetricKind.COUNTER, "Times this server has become a follower"),
        "raft.state.leader": (MetricKind.COUNTER, "Times this server has become leader"),
        "raft.transition.heartbeat_timeout": (MetricKind.COUNTER, "Times the heartbeat timeout passed without a message from a leader"),
        "raft.transition.leader_lease_timeout": (MetricKind.COUNTER, "Times this server gave up leadership because no quorum responded"),
        "raft.verify_leader": (MetricKind.COUNTER, "Read rounds that a quorum had to confirm"),
        "server.isLeader": (MetricKind.GAUGE, "1 on the leader, 0 on other servers"),
    },
    labels={
        f"raft.replication.{name}": ("peer_id",) for name in ("appendEntries.logs", "appendEntries.rpc", "heartbeat", "installSnapshot")
    },
)

HEARTBEAT_DELAY: Final = Histogram(
    "rostra_consensus_heartbeat_delay_seconds",
    "Delay between the time when a heartbeat was due and the time when the leader sent it",
    buckets=(0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1),
)


def observe_step(message: Message, seconds: float) -> None:
    """Records how long the core took to process a message from another server."""
    match message:
        case AppendRequest():
            RAFT.observe("raft.rpc.appendEntries", seconds)
            RAFT.observe("raft.rpc.appendEntries.processLogs" if message.entries else "raft.rpc.processHeartbeat", seconds)
        case VoteRequest():
            RAFT.observe("raft.rpc.requestVote", seconds)
        case _:
            pass


class Replication:
    """Metrics of the replication to each peer. ``record`` is called at regular intervals."""

    def __init__(self) -> None:
        self._counted: dict[Progress, int] = {}
        """Each peer's ``entries_sent`` at the last ``record``."""

    def record(self, peers: Mapping[PeerId, Progress]) -> None:
        """Records the current progress of the peers. ``peers`` is empty if this server does not lead."""
        counted, self._counted = self._counted, {}
        for peer, progress in peers.items():
            peer_id = peer.node_id
            self._counted[progress] = progress.entries_sent
            RAFT.count("raft.replication.appendEntries.logs", progress.entries_sent - counted.get(progress, 0), peer_id=peer_id)
            if progress.append_took_s is not None:
                RAFT.observe("raft.replication.appendEntries.rpc", progress.append_took_s, peer_id=peer_id)
            if progress.heartbeat_took_s is not None:
                RAFT.observe("raft.replication.heartbeat", progress.heartbeat_took_s, peer_id=peer_id)
            progress.append_took_s = progress.heartbeat_took_s = None


class Elections:
    """Measures how long the elections take that this server wins."""

    def __init__(self) -> None:
        self._campaign_started_at: float | None = None

    def record(self, event: events.Event, now: float) -> None:
        """Records an event of the core that happened at ``now``."""
        match event:
            case events.BecameCandidate(pre_vote=False):
                self._campaign_started_at = now
            case events.ElectionWon() if self._campaign_started_at is not None:
                RAFT.observe("raft.candidate.electSelf", now - self._campaign_started_at)
            case events.BecameFollower() | events.BecameLeader():
                self._campaign_started_at = None
            case _:
                pass


def count_event(event: events.Event) -> None:
    """Counts an event of the core."""
    match event:
        case events.BecameLeader():
            RAFT.count("raft.state.leader")
        case events.BecameCandidate(pre_vote=False):
            RAFT.count("raft.state.candidate")
        case events.TermConfirmed():
            RAFT.count("raft.barrier")
        case events.BecameFollower():
            RAFT.count("raft.state.follower")
        case events.HeartbeatTimedOut():
            RAFT.count("raft.transition.heartbeat_timeout")
        case events.LeaderLost() if event.reason == events.QUORUM_LOST:
            RAFT.count("raft.transition.leader_lease_timeout")
        case _:
            pass
