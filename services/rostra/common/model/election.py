"""The diagnosis that the consensus role provides while a datacenter has no leader: which voters exist, and which are missing."""

from msgspec import Struct


class Voter(Struct, frozen=True):
    """A server that counts toward an election or the bootstrap."""

    id: str
    name: str
    address: str
    problem: str = ""
    """The reason why the server is missing, or why its bootstrap is waiting. Empty if no problem is known."""
    is_missing: bool = False


class Election(Struct, frozen=True):
    """The voters in the newest Raft configuration that a server has. Before the bootstrap, these are the servers that have found each
    other."""

    voters: tuple[Voter, ...]
    has_cluster: bool = True
    expected: int = 0
    """The number of servers that the bootstrap waits for, or 0 if no server has ``bootstrap_expect``."""
    unjoined: tuple[str, ...] = ()
    """Before the bootstrap, this node's join addresses that lead to no live server."""
