"""The content of a gossip pool's peers file."""

import msgspec


class KnownPeers(msgspec.Struct, frozen=True):
    """What a member remembers of its pool across restarts.

    - ``addresses``: host:port of the members that were last seen alive.
    - ``member_time``, ``event_time``, ``query_time``: the Lamport clocks, so that old events are not delivered again.
    - ``has_left``: this member left gracefully, so it rejoins these peers only if the configuration says so.
    - ``members``: host:port of the alive and the failed members by name, because the catalog does not store their ports.
    - ``cluster``: the ID of the cluster that this member belongs to.
    - ``stays_out``: like ``has_left``, but it lasts for any number of runs, until this member joins a pool.
    """

    addresses: tuple[str, ...] = ()
    member_time: int = 0
    event_time: int = 0
    query_time: int = 0
    has_left: bool = False
    members: dict[str, str] = msgspec.field(default_factory=dict)
    cluster: str = ""
    stays_out: bool = False
    keeps_cluster: bool = False
    """The server has left the pool, but is still a member of Raft, so ``pinned_cluster`` still applies."""
    has_met_other_machines: bool = False
    """An earlier run knew a member on another machine. That member may have left only for a while."""

    @property
    def knows_other_machines(self) -> bool:
        addresses = (*self.addresses, *self.members.values())
        return self.has_met_other_machines or any(not address.startswith(("127.", "[::1]")) for address in addresses)

    @property
    def pinned_cluster(self) -> str:
        """The only cluster ID that a server whose roles run on several hosts accepts, or an empty string if it accepts any."""
        return "" if self.has_left and not self.keeps_cluster else self.cluster


class PeersFile(msgspec.Struct):
    format: int
    peers: KnownPeers
