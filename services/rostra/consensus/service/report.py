"""Formats Raft's state for operators: the log messages for the Raft core's events, and the ``raft`` values of ``rostra info`` under
Consul's names."""

import logging
import math

from msgspec.structs import asdict

from rostra.consensus.core import events
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import PeerId, Suffrage
from rostra.consensus.core.raft import Core, Role

_MESSAGES: dict[type[events.Event], tuple[int, str]] = {
    events.ConfigurationFound: (logging.INFO, "initial configuration"),
    events.BecameFollower: (logging.INFO, "entering follower state"),
    events.HeartbeatTimedOut: (logging.WARNING, "heartbeat timeout reached, starting election"),
    events.AskedToCampaign: (logging.INFO, "received leadership transfer request"),
    events.BecameCandidate: (logging.INFO, "entering candidate state"),
    events.VotesNeeded: (logging.DEBUG, "votes needed"),
    events.VoteTallied: (logging.DEBUG, "vote tallied"),
    events.ElectionWon: (logging.INFO, "election won"),
    events.BecameLeader: (logging.INFO, "entering leader state"),
    events.TermConfirmed: (logging.DEBUG, "first entry of the term committed"),
    events.LeaderKnown: (logging.INFO, "leader found"),
    events.LeaderLost: (logging.WARNING, "leadership lost"),
    events.VoteGiven: (logging.DEBUG, "vote granted"),
    events.ConfigurationChanged: (logging.INFO, "configuration changed"),
    events.LogTruncated: (logging.WARNING, "uncommitted entries replaced"),
    events.SnapshotRestored: (logging.INFO, "log restored from snapshot"),
    events.TransferStarted: (logging.INFO, "transferring leadership"),
    events.TransferEnded: (logging.WARNING, "leadership transfer aborted"),
    events.PeerStateChanged: (logging.DEBUG, "replication state changed"),
}


def log_event(log: logging.Logger, event: events.Event, configuration: Configuration) -> None:
    """Writes one line: a constant message, with the event's data as fields."""
    level, message = _MESSAGES[type(event)]
    if isinstance(event, events.HeartbeatTimedOut) and event.last_leader is None:  # every cluster does this at its start
        level = logging.INFO
    if not log.isEnabledFor(level):
        return
    if isinstance(event, events.BecameCandidate | events.VotesNeeded | events.VoteTallied) and event.pre_vote:
        message += " (pre-vote)"
    fields = {name: _plain(value, configuration) for name, value in asdict(event).items()}
    fields.pop("pre_vote", None)
    log.log(level, message, extra=fields)


def _plain(value: object, configuration: Configuration) -> object:
    if isinstance(value, PeerId):
        return name_of(value, configuration)
    if isinstance(value, Configuration):
        return describe_configuration(value)
    return value


def name_of(peer: PeerId | None, configuration: Configuration) -> str:
    """Returns the node name of a member, or its node ID if the configuration has no name for it. Returns an empty string for None."""
    if peer is None:
        return ""
    member = configuration.by_id.get(peer)
    return member.node_name if member is not None and member.node_name else peer.node_id


def describe_configuration(configuration: Configuration) -> str:
    """A configuration on one line, in Consul's format."""
    members = (
        f"{{Suffrage:{'Voter' if m.suffrage is Suffrage.VOTER else 'Nonvoter'} ID:{m.id.node_id} Address:{m.address}}}"
        for m in configuration.members
    )
    return f"[{' '.join(members)}]"


def state_of(core: Core) -> str:
    """The state in one word: leader, follower, candidate, learner or unconfigured."""
    if core.id not in core.configuration.by_id:
        return "unconfigured"
    if core.id not in core.configuration.voters:
        return "learner"
    return "candidate" if core.role is Role.PRE_CANDIDATE else core.role.value


def stats_of(core: Core, applied_index: int, now: float) -> dict[str, str]:
    """The ``raft`` block of ``rostra info``."""
    snapshot, voters = core.snapshot, core.configuration.voters
    return {
        "applied_index": str(applied_index),
        "commit_index": str(core.commit_index),
        "fsm_pending": str(max(0, core.deliverable_index - max(applied_index, core.log.base_index))),
        "last_contact": _last_contact(core, now),
        "last_log_index": str(core.log.last_index),
        "last_log_term": str(core.log.last_term),
        "last_snapshot_index": str(snapshot.index if snapshot is not None else 0),
        "last_snapshot_term": str(snapshot.term if snapshot is not None else 0),
        "latest_configuration": describe_configuration(core.configuration),
        "latest_configuration_index": str(core.history.latest_index),
        "num_peers": str(len(voters - {core.id})),
        "read_grant": str(int(core.has_read_grant(now))),
        "state": state_of(core).capitalize(),
        "term": str(core.term),
    }


def _last_contact(core: Core, now: float) -> str:
    if core.role is Role.LEADER:
        return "0"
    return "never" if core.leader_contact_at == -math.inf else f"{(now - core.leader_contact_at) * 1000:.3f}ms"
