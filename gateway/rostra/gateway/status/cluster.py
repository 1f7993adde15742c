"""Describes the health of the servers for the console and ``rostra status``: how many may fail, and why one is unhealthy. Does no I/O.

There are three sources. Only the leader's autopilot knows that a server is healthy, and querying it needs ``operator:read``
(``by_autopilot``). Without its response, the state is unknown: gossip shows that a server is gone, but not that a live one has the log or
could win an election (``by_gossip``). If there is no leader, the servers' consensus role reports who the voters are (``by_consensus``).
Each function returns JSON fields, in which ``can_lose`` is the number of further servers that may fail, and ``needed`` the quorum.
"""

from collections import Counter
from collections.abc import Container, Mapping, Sequence
from typing import Final

from rostra.common.model.autopilot import NOT_A_MEMBER, AutopilotConfiguration, AutopilotServer, AutopilotState
from rostra.common.model.election import Election, Voter
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import DEV_JOIN_TAG, are_on_etcd, server_address
from rostra.common.text.durations import format_duration
from rostra.gateway.api.base.messages import Fields

_GOSSIP_REASONS: Final[Mapping[str, str]] = {
    "failed": "gossip reports it as failed",
    "left": "it has left the cluster",
    "leaving": "it is leaving the cluster",
    "none": NOT_A_MEMBER,
}
_EXPIRED: Final = "its certificate has expired"
_NO_LEADER: Final = "This node sees no cluster leader, so writes fail."
_NO_LEASE: Final = "its consensus role is down or cannot reach etcd"


def by_autopilot(found: AutopilotState, expired: Container[str] = (), gossip_servers: Sequence[Member] = ()) -> Fields:
    """Describes the cluster as its leader sees it. ``expired`` names the servers whose certificate has expired. Autopilot considers them
    healthy while their old connections last, but they cannot take part in an election. ``gossip_servers`` are the servers as gossip knows
    them."""
    leader = next((server for server in found.servers if server.leader), None)
    last_index = leader.last_index if leader is not None else 0  # of autopilot's leader, this is the commit index
    rows = [_autopilot_row(server, last_index, found.configuration, is_expired=server.name in expired) for server in found.servers]
    on_etcd, expected = are_on_etcd(gossip_servers), found.expected_voters(gossip_servers)
    if on_etcd:
        rows += _without_lease(found, gossip_servers)
    # the dev-mode servers that were started with join addresses
    joining_dev = {server.name for server in gossip_servers if DEV_JOIN_TAG in server.tags}
    rows = [{**row, "dev": True} if row["name"] in joining_dev else row for row in rows]
    voters = [row for row in rows if row["voter"]]
    healthy, needed = sum(row["healthy"] for row in voters), _quorum(len(voters), on_etcd=on_etcd)
    can_lose = min(found.failure_tolerance, max(0, healthy - needed))
    # A server is essential if writes fail without it. One that is already unhealthy adds nothing to the quorum.
    rows = [{**row, "essential": row["voter"] and row["healthy"] and not can_lose} for row in rows]
    state = "passing" if found.healthy and all(row["healthy"] for row in rows) and len(voters) >= expected else "warning"
    if healthy < needed:  # "at most": a server notices that its disk is full only when it writes
        state = "critical"
        text = f"Too few servers are healthy: at most {healthy} of {len(voters)}, and {needed} {'is' if needed == 1 else 'are'} needed."
        text += " Writes are failing, or may fail at any moment."
    elif len(voters) == 1:
        text = (
            "Writes fail whenever the only server is down."
            if expected > 1
            else "The cluster has only one server. Writes fail whenever it is down."
        )
    elif can_lose:
        text = f"The cluster of {_count(len(voters))} tolerates {can_lose} failure{'' if can_lose == 1 else 's'}."
    else:
        text = f"{healthy} of {_count(len(voters))} are healthy, and {needed} {'is' if needed == 1 else 'are'} needed."
        text += " The cluster cannot tolerate a failure."
    if len(voters) < expected:
        text += f" The cluster expects {expected} servers, but has {len(voters)}."
    return {
        "state": state,
        "from_leader": True,
        "can_lose": can_lose,
        "needed": needed,
        "voters": len(voters),
        "expected_voters": expected,
        "healthy_voters": healthy,
        "on_etcd": on_etcd,
        "text": text,
        "term": leader.last_term if leader is not None else 0,
        "leader": leader.name if leader is not None else "",
        "commit_index": last_index,
        "reasons": _reasons(rows),
        "servers": rows,
    }


def by_gossip(servers: Sequence[Member], expired: Container[str] = (), *, has_leader: bool, shows_servers: bool) -> Fields:
    """Describes the cluster from gossip alone, without a response from its leader. The numbers that only the leader knows are 0.
    ``shows_servers`` is whether the caller may see the servers."""
    remaining = [server for server in servers if server.status is not MemberStatus.LEFT]
    rows = [_gossip_row(server, is_expired=server.name in expired) for server in remaining] if shows_servers else []
    on_etcd = are_on_etcd(servers)
    reasons, needed = _reasons(rows), _quorum(len(remaining), on_etcd=on_etcd)
    if not has_leader:
        state, text = "critical", _NO_LEADER
        if rows:
            text += f" Alive: {sum(server.status is MemberStatus.ALIVE for server in remaining)} of {_count(len(rows))}. Needed: {needed}."
    else:
        why = "The leader does not respond" if shows_servers else "The token lacks operator:read to query the leader"
        state, text = "warning" if reasons else "unknown", f"{why}, so the failure tolerance is unknown."
    return {
        "state": state,
        "from_leader": False,
        "can_lose": 0,
        "needed": needed,
        "voters": len(remaining),
        "expected_voters": 0,
        "healthy_voters": 0,
        "on_etcd": on_etcd,
        "text": text,
        "term": 0,
        "leader": "",
        "commit_index": 0,
        "reasons": reasons,
        "servers": rows,
    }


def by_consensus(election: Election, expired: Container[str], in_gossip: Sequence[Member], *, shows_servers: bool = True) -> Fields:
    """Describes a cluster without a leader, as its servers see it. The result has the fields of ``by_gossip``, and ``election``. Without
    ``shows_servers``, it only counts the servers and names the missing ones."""
    members = {member.name: member for member in in_gossip}
    voters = sorted(election.voters, key=lambda voter: voter.name)
    rows = [_voter_row(voter, members.get(voter.name), is_expired=voter.name in expired) for voter in voters]
    missing = [voter.name for voter in voters if voter.is_missing]
    if election.has_cluster:
        needed = _quorum(len(rows), on_etcd=False)
        text = f"{_NO_LEADER} Alive: {len(rows) - len(missing)} of {_count(len(rows))}. Needed: {needed}."
    else:
        # The cluster has not been bootstrapped. ``unjoined`` are this node's join addresses that lead to no live server.
        needed, missing = election.expected, list(election.unjoined) if len(rows) < election.expected else []
        found = f"{len(rows)} of {_count(needed)}" if needed else _count(len(rows))
        names = f": {', '.join(row['name'] for row in rows)}" if shows_servers else ""
        text = f"This node has not found a cluster, so writes fail. Found {found}{names}."
    return {
        **by_gossip((), has_leader=False, shows_servers=True),
        "needed": needed,
        "voters": len(rows),
        "expected_voters": election.expected,
        "text": f"{text} Missing: {', '.join(missing)}." if missing else text,
        "reasons": _reasons(rows) if shows_servers else [],
        "servers": rows if shows_servers else [],
        "election": {"has_cluster": election.has_cluster, "missing": missing},
    }


def absent_servers(cluster: Fields) -> list[str]:
    """Returns the names of the servers that gossip knows to be gone. A name that a live server has is never among them."""
    alive = {row["name"] for row in cluster["servers"] if row["serf_status"] == MemberStatus.ALIVE.value}
    gone = (row["name"] for row in cluster["servers"] if row["reason"].startswith(tuple(_GOSSIP_REASONS.values())))
    return [name for name in dict.fromkeys(gone) if name not in alive]


def summary_of(cluster: Fields) -> Fields:
    """Returns the fields for a one-line summary of the cluster."""
    return {"state": cluster["state"], "can_lose": cluster["can_lose"], "servers": cluster["voters"], "text": cluster["text"]}


def member_counts(members: Sequence[Member]) -> Fields:
    """Counts the members in each state."""
    states = Counter(member.status for member in members)
    left = states[MemberStatus.LEFT] + states[MemberStatus.LEAVING]
    return {"alive": states[MemberStatus.ALIVE], "failed": states[MemberStatus.FAILED], "left": left}


def _without_lease(found: AutopilotState, in_gossip: Sequence[Member]) -> list[Fields]:
    """Returns rows for the live servers that autopilot does not list. On etcd, it lists a server only until its lease expires."""
    listed = {server.name for server in found.servers}
    missing = [server for server in in_gossip if server.status is MemberStatus.ALIVE and server.name not in listed]
    return [{**_gossip_row(server, is_expired=False), "reason": _NO_LEASE} for server in missing]


def _reasons(rows: Sequence[Fields]) -> list[str]:
    return [f"{row['name']}: {row['reason']}" for row in rows if row["reason"]]


def _quorum(voters: int, *, on_etcd: bool) -> int:
    """Returns how many servers must be healthy for a write. On etcd, one is enough, because etcd has its own quorum."""
    return 1 if on_etcd else voters // 2 + 1


def _count(servers: int) -> str:
    return f"{servers} server{'' if servers == 1 else 's'}"


def _autopilot_row(server: AutopilotServer, last_index: int, limits: AutopilotConfiguration, *, is_expired: bool) -> Fields:
    """Returns the row for a server that autopilot lists. If the row's ``last_index`` is 0, the leader does not know the server's log, and
    ``behind`` is meaningless."""
    behind = max(0, last_index - server.last_index) if server.last_index else 0
    reason = _EXPIRED if is_expired else "" if server.healthy else server.reason or _reason(server, behind, limits)
    return {
        "id": server.id,
        "name": server.name,
        "address": server.address,
        "leader": server.leader,
        "voter": server.voter,
        "healthy": not reason,
        "serf_status": server.serf_status,
        "version": server.version,
        "last_index": server.last_index,
        "behind": behind,
        "last_contact_ms": server.last_contact_ms,
        "stable_since_ms": server.stable_since_ns // 1_000_000,
        "reason": reason,
    }


def _reason(server: AutopilotServer, behind: int, limits: AutopilotConfiguration) -> str:
    """Returns why autopilot considers the server unhealthy. It has three criteria (``rostra.catalog.cluster.server_health``)."""
    if server.serf_status in _GOSSIP_REASONS:
        return _GOSSIP_REASONS[server.serf_status]
    if server.last_contact_ms is None:
        return "it has not answered the leader yet"
    if behind > limits.max_trailing_logs:
        return f"{behind:,} entries behind (limit {limits.max_trailing_logs:,})"
    return f"no answer to the leader for {format_duration(round(server.last_contact_ms / 1000, 1))}"


def _voter_row(voter: Voter, in_gossip: Member | None, *, is_expired: bool) -> Fields:
    row = _gossip_row(in_gossip or Member(voter.name, "", 0, {"port": "0"}, MemberStatus.FAILED, 0), is_expired=is_expired)
    reason = _EXPIRED if is_expired else voter.problem
    return {**row, "id": voter.id, "address": voter.address, "serf_status": row["serf_status"] if in_gossip else "none", "reason": reason}


def _gossip_row(server: Member, *, is_expired: bool) -> Fields:
    """Returns the row for a server that is known only from gossip. If ``reason`` is empty, its health is unknown."""
    return {
        "id": server.tags.get("id", ""),
        "name": server.name,
        "address": server_address(server),
        "leader": False,
        "voter": True,
        "healthy": False,
        "essential": False,
        "serf_status": server.status.value,
        "version": server.tags.get("build", ""),
        "last_index": 0,
        "behind": 0,
        "last_contact_ms": None,
        "stable_since_ms": 0,
        "reason": _GOSSIP_REASONS.get(server.status.value, _EXPIRED if is_expired else ""),
    }
