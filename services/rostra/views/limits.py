"""The timeouts and size limits of a hub, with their defaults and reasons.

The hub keeps this process's copies (views) of parts of the catalog (topics), and receives their changes from one server.
"""

from typing import Final

from msgspec import Struct

REFUSED_S: Final = 10.0
"""How long a topic is refused after there was no room for it, so that it is not fetched again for each request."""


class HubLimits(Struct, frozen=True):
    """The limits of one hub. Durations are in seconds."""

    timeout_s: float = 0.5
    """How long a server may be silent while a request waits, before the hub tries another. Twice as long if none waits."""

    election_s: float = 4.0
    """How long a server may wait for the leader. Most elections end sooner, and meanwhile no other server is any better."""

    idle_after_s: float = 5.0
    """A hub that no request has used for this time is idle."""

    idle_report_s: float = 10.0
    """Longest interval between two server heartbeats that an idle hub accepts. After a longer time gRPC would send a ping instead."""

    rebalance_s: float = 10.0
    """Processes move to a new server, or to a new leader, within this time."""

    leader_connections: int = 32
    """About this many processes of a fleet connect to the leader, in addition to its normal share. Their default reads and writes take one
    hop less. Each of them may have a barrier and a batch of writes in flight, which cost the leader 0.1 ms of CPU time each."""

    max_topics: int = 4096
    """Maximum number of service discovery topics that no read waits for. The same limit applies separately to all other such topics. The
    least recently used are released."""

    idle_s: float = 600.0
    """A topic is released if it is not read for this time."""

    view_bytes: int = 256 * 1024 * 1024
    """Memory for the views of keys and sessions, and as much for all others. If those in use need more, the largest is refused with
    ``Busy``. Idle ones are released to make room, the least recently used first."""

    cache_bytes: int = 64 * 1024 * 1024
    """Memory for cached responses about services and nodes that are not subscribed. They are served while no server responds."""

    max_pending_writes: int = 4096
    """Maximum number of pending writes. A further one is refused with ``Busy``."""


DEFAULT_LIMITS: Final = HubLimits()
