"""Servers as gossip and Raft report them."""

from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.members import Member, MemberStatus
from rostra.common.role_clients.consensus import RaftMember

SETTINGS = AutopilotConfiguration()


def server(node_id: str, status: MemberStatus = MemberStatus.ALIVE, address: str = "") -> Member:
    tags = {"role": "rostra", "dc": "dc1", "id": node_id, "port": "8300"}
    return Member(name=f"name-{node_id}", address=address or f"10.0.0.{node_id}", port=8301, status=status, tags=tags, incarnation=1)


def raft(node_id: str, *, voter: bool = True, contact_ms: int | None = 10, store: str = "first", match: int = 100) -> RaftMember:
    return RaftMember(node_id, store, f"name-{node_id}", f"10.0.0.{node_id}:8300", voter, match_index=match, last_contact_ms=contact_ms)


THREE = [raft("1"), raft("2"), raft("3")]
ALL = [server("1"), server("2"), server("3")]
