"""What consensus knows while a datacenter has no leader."""

from __future__ import annotations

from msgspec import Struct


class Voter(Struct, frozen=True):
    """A server that an election or the bootstrap counts."""

    id: str
    name: str
    address: str
    problem: str = ""
    """Why it is missing, or why its bootstrap waits. Empty if nothing is known against it."""
    is_missing: bool = False


class Election(Struct, frozen=True):
    """The voters of the newest Raft configuration that a server has. Before the bootstrap, the servers that have met."""

    voters: tuple[Voter, ...]
    has_cluster: bool = True
    expected: int = 0
    """The number of servers that the bootstrap waits for; 0: no server has ``bootstrap_expect``."""
    unjoined: tuple[str, ...] = ()
    """Before the bootstrap, this node's join addresses that lead to no live server."""
