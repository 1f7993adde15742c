"""Determines for autopilot whether each server is healthy, and since when, from the leader's view of Raft and gossip. Pure.

A server is healthy only if both Raft and gossip show it as working, and it does not report itself as unfit to lead
(docs/design/consensus.md#servers-that-are-unfit-to-lead). An unknown state counts as unhealthy.
"""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.autopilot import NOT_A_MEMBER, REJOINED, AutopilotConfiguration, AutopilotServer, AutopilotState
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.processes import down_roles
from rostra.common.model.troubles import troubles_in
from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.common.text.durations import format_duration

UNKNOWN: Final = "none"
STALLED_S: Final = 3.0
"""A server that lacks committed entries must store one within this time to stay healthy. Its disk may hang."""

_GOSSIP_PROBLEMS: Final = {
    MemberStatus.ALIVE: "",
    MemberStatus.FAILED: "gossip reports it as failed",
    MemberStatus.LEAVING: "it is leaving the cluster",
    MemberStatus.LEFT: "it has left the cluster",
}


class Observation(Struct, frozen=True):
    """The inputs for one health report.

    ``servers`` are the servers in gossip, by node ID, or None if gossip is not responding. A healthy server may be silent for
    ``heartbeat_s``. ``now_ns`` is wall-clock time, and ``now`` is monotonic time.
    """

    configuration: Configuration
    servers: Mapping[str, Member] | None
    term: int
    last_index: int
    heartbeat_s: float
    now_ns: int
    now: float


class _PreviousState(Struct):
    """One server's state at the last report. ``behind_since`` is since when it has lacked committed entries without storing one."""

    healthy: bool | None = None
    since_ns: int = 0
    last_index: int = 0
    behind_since: float | None = None


class ServerHealth:
    """Remembers since when each server has been healthy or unhealthy."""

    def __init__(self) -> None:
        self._previous: dict[tuple[str, str], _PreviousState] = {}

    def report(self, observation: Observation, settings: AutopilotConfiguration) -> AutopilotState:
        """Returns the health of the servers in the Raft configuration, sorted by name."""
        members = sorted(observation.configuration.members, key=lambda member: (member.node_name, member.store_id))
        servers = [self._server(member, observation, settings) for member in members]
        self._previous = {key: self._previous[key] for key in ((member.node_id, member.store_id) for member in members)}
        voters = [server for server in servers if server.voter]
        quorum = 1 if observation.configuration.engine else len(voters) // 2 + 1  # another engine (etcd) has its own quorum
        healthy = sum(server.healthy for server in voters)
        return AutopilotState(settings, servers, max(0, healthy - quorum))

    def forget(self) -> None:
        """Clears the history. Call it on a follower, because only the leader can determine the servers' health."""
        self._previous.clear()

    def _server(self, member: RaftMember, observation: Observation, settings: AutopilotConfiguration) -> AutopilotServer:
        gossip = None if observation.servers is None else observation.servers.get(member.node_id)
        leads = member.node_id == observation.configuration.leader_id
        last_index = observation.last_index if leads else member.match_index or 0
        # A new leader measures silence only from its election. Only an acknowledged entry proves that the server has responded.
        contact_ms = 0 if leads else member.last_contact_ms if last_index else None
        previous = self._previous.setdefault((member.node_id, member.store_id), _PreviousState())
        if last_index != previous.last_index or last_index >= observation.last_index:
            previous.last_index, previous.behind_since = last_index, None
        if last_index < observation.last_index and previous.behind_since is None:
            previous.behind_since = observation.now
        reason = _gossip_problem(member.node_name, gossip, observation) or _raft_problem(
            member, contact_ms, previous, observation, settings
        )
        # ``member.unfit`` is the server's own explanation, or empty. Append it unless the reason already covers it.
        if member.unfit not in reason and not member.cannot_write:
            reason = f"{reason}; {member.unfit}" if reason else member.unfit
        if previous.healthy is not (not reason):
            previous.healthy, previous.since_ns = not reason, observation.now_ns
        return AutopilotServer(
            id=member.node_id,
            name=member.node_name,
            address=member.address,
            serf_status=gossip.status.value if gossip is not None else UNKNOWN,
            version=gossip.tags.get("build", "") if gossip is not None else "",
            leader=leads,
            voter=member.voter,
            last_contact_ms=contact_ms,
            last_term=0 if contact_ms is None else observation.term,
            last_index=last_index,
            healthy=not reason,
            stable_since_ns=previous.since_ns,
            reason=reason,
        )


def _gossip_problem(name: str, server: Member | None, observation: Observation) -> str:
    """Returns why the server is unhealthy according to gossip, or an empty string."""
    if observation.servers is None:
        return "the leader's gossip role is not responding"
    if server is None:
        has_successor = any(each.name == name and each.status is MemberStatus.ALIVE for each in observation.servers.values())
        return REJOINED if has_successor else NOT_A_MEMBER
    if reason := _GOSSIP_PROBLEMS[server.status]:
        return reason
    if "catalog" in down_roles(server.tags):
        return "its catalog role is not running"
    if "consensus" in down_roles(server.tags):
        return "its consensus role is not running, or cannot reach its gossip role"
    # Troubles are the persistent problems that a server announces in its gossip tags.
    kinds = {each.kind for each in troubles_in(server.tags)}
    if "not_applying" in kinds:
        return "it is not storing or applying Raft log entries"
    return "reads through the server's announced port are failing" if "unreachable" in kinds else ""


def _raft_problem(
    member: RaftMember, contact_ms: int | None, previous: _PreviousState, observation: Observation, settings: AutopilotConfiguration
) -> str:
    """Returns why the leader cannot rely on the server to store the next entry, or an empty string."""
    behind = observation.last_index - previous.last_index
    if member.cannot_write:
        return "its disk is full"
    if contact_ms is None:
        return "it has not answered the leader yet"
    if contact_ms > (settings.last_contact_threshold_s + observation.heartbeat_s) * 1000:
        return f"no answer to the leader for {format_duration(round(contact_ms / 1000, 1))}"
    if behind > settings.max_trailing_logs:
        return f"{behind:,} entries behind (limit {settings.max_trailing_logs:,})"
    if previous.behind_since is not None and observation.now - previous.behind_since > STALLED_S:
        return "it is responding, but not storing new Raft log entries"
    return ""
