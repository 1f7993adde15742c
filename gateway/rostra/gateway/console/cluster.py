"""Says in plain words how the servers are: how many may fail, and why one is not well. Pure.

What the leader's autopilot knows needs ``operator:read``. Without that right, or without a leader, gossip says which servers are alive.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from rostra.config.durations import format_duration
from rostra.gateway.console.messages import Fields
from rostra.model.autopilot import AutopilotConfiguration, AutopilotServer, AutopilotState
from rostra.model.members import Member, MemberStatus
from rostra.model.servers import server_address

_IN_GOSSIP: Final[Mapping[str, str]] = {
    "failed": "gossip has lost it",
    "left": "it has left the cluster",
    "leaving": "it is leaving the cluster",
    "none": "gossip does not know it",
}


def by_autopilot(found: AutopilotState) -> Fields:
    """The cluster as its leader sees it."""
    voters = [server for server in found.servers if server.voter]
    leader = next((server for server in found.servers if server.leader), None)
    last_index = leader.last_index if leader is not None else 0  # of autopilot's leader, this is the commit index
    rows = [_server(server, last_index, found.configuration) for server in found.servers]
    return {
        **_verdict(len(voters), sum(server.healthy for server in voters), found.failure_tolerance, is_well=found.healthy),
        "term": leader.last_term if leader is not None else 0,
        "leader": leader.name if leader is not None else "",
        "commit_index": last_index,
        "reasons": [f"{row['name']}: {row['reason']}" for row in rows if row["reason"]],
        "servers": rows,
    }


def by_gossip(servers: Sequence[Member], *, is_led: bool, shows_servers: bool) -> Fields:
    """The cluster as the member list has it. ``is_led``: a leader is known."""
    present = [server for server in servers if server.status is not MemberStatus.LEFT]
    alive = sum(server.status is MemberStatus.ALIVE for server in present)
    rows = [_member(server) for server in present] if shows_servers else []
    verdict = _verdict(len(present), alive, max(0, alive - _quorum(len(present))), is_well=alive == len(present))
    if not is_led:
        text = f"No server leads, so nothing can be written. Alive: {alive} of {_count(len(present))}. Needed: {verdict['needed']}."
        verdict |= {"state": "critical", "can_lose": 0, "text": text}
    return {
        **verdict,
        "term": 0,
        "leader": "",
        "commit_index": 0,
        "reasons": [f"{row['name']}: {row['reason']}" for row in rows if row["reason"]],
        "servers": rows,
    }


def in_short(cluster: Fields) -> Fields:
    """The cluster in a line."""
    return {"state": cluster["state"], "can_lose": cluster["can_lose"], "servers": cluster["voters"], "text": cluster["text"]}


def member_counts(members: Sequence[Member]) -> Fields:
    """How many members are in each state."""
    states = Counter(member.status for member in members)
    left = states[MemberStatus.LEFT] + states[MemberStatus.LEAVING]
    return {"alive": states[MemberStatus.ALIVE], "failed": states[MemberStatus.FAILED], "left": left}


def _verdict(voters: int, healthy: int, can_lose: int, *, is_well: bool) -> Fields:
    """The fields that say how many servers may fail."""
    needed = _quorum(voters)
    if voters == 1:
        text = "There is one server. While it is down, nothing can be written."
    elif can_lose:
        text = f"{can_lose} of {_count(voters)} may fail."
    else:
        text = f"{healthy} of {_count(voters)} are well, and {needed} are needed: none may fail."
    return {
        "state": "passing" if is_well else "warning",
        "can_lose": can_lose,
        "needed": needed,
        "voters": voters,
        "healthy_voters": healthy,
        "text": text,
    }


def _quorum(voters: int) -> int:
    return voters // 2 + 1


def _count(servers: int) -> str:
    return f"{servers} server{'' if servers == 1 else 's'}"


def _server(server: AutopilotServer, last_index: int, limits: AutopilotConfiguration) -> Fields:
    behind = max(0, last_index - server.last_index)
    return {
        "id": server.id,
        "name": server.name,
        "address": server.address,
        "leader": server.leader,
        "voter": server.voter,
        "healthy": server.healthy,
        "serf_status": server.serf_status,
        "version": server.version,
        "last_index": server.last_index,
        "behind": behind,
        "last_contact_ms": server.last_contact_ms,
        "stable_since_ms": server.stable_since_ns // 1_000_000,
        "reason": "" if server.healthy else server.reason or _reason(server, behind, limits),
    }


def _reason(server: AutopilotServer, behind: int, limits: AutopilotConfiguration) -> str:
    """Why autopilot calls the server unhealthy. It has three criteria (``rostra.catalog.server_health``)."""
    if server.serf_status in _IN_GOSSIP:
        return _IN_GOSSIP[server.serf_status]
    if server.last_contact_ms is None:
        return "it has not answered the leader yet"
    if behind > limits.max_trailing_logs:
        return f"{behind:,} entries behind (limit {limits.max_trailing_logs:,})"
    return f"no answer to the leader for {format_duration(round(server.last_contact_ms / 1000, 1))}"


def _member(server: Member) -> Fields:
    """A server of which only gossip is known."""
    is_alive = server.status is MemberStatus.ALIVE
    return {
        "id": server.tags.get("id", ""),
        "name": server.name,
        "address": server_address(server),
        "leader": False,
        "voter": True,
        "healthy": is_alive,
        "serf_status": server.status.value,
        "version": server.tags.get("build", ""),
        "last_index": 0,
        "behind": 0,
        "last_contact_ms": None,
        "stable_since_ms": 0,
        "reason": "" if is_alive else _IN_GOSSIP[server.status.value],
    }
