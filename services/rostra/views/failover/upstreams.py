"""The catalogs (*upstreams*) from which a process may receive its copy of the catalog data. The process's hub chooses one of them."""

from collections.abc import Callable, Sequence
from typing import Protocol

from grpc import aio
from msgspec import Struct


class Upstream(Struct, frozen=True):
    """A catalog. ``address`` identifies it, also in logs. The source of the upstream owns the channel. ``check_cluster`` receives the
    cluster ID that a catalog of this datacenter announces, and raises if this node does not belong to that cluster."""

    address: str
    channel: aio.Channel
    check_cluster: Callable[[str], None] = lambda cluster_id: None


class Upstreams(Protocol):
    """Source of candidates: the servers in the gossip member list, a fixed list, or the catalog of the same process.

    The hub polls it regularly, so changes need no notification. A working stream is kept even if its server is no longer listed, because
    gossip can be wrong about a server that responds.
    """

    def candidates(self) -> Sequence[Upstream]:
        """Returns the catalogs that are known now, in a stable order. It is called often and must be cheap."""
        ...

    def searched_addresses(self) -> Sequence[str]:
        """Returns the addresses where servers were searched, for the error if there is none. Empty if nothing has to be searched."""
        ...

    def population(self) -> int:
        """Returns roughly how many processes choose among these catalogs; 0: unknown."""
        ...


class FixedUpstreams:
    """A fixed list, for addresses from a flag and for the in-process channel."""

    def __init__(self, upstreams: Sequence[Upstream]) -> None:
        self._upstreams = tuple(upstreams)

    def candidates(self) -> Sequence[Upstream]:
        return self._upstreams

    def searched_addresses(self) -> Sequence[str]:
        return ()

    def population(self) -> int:
        return 0
