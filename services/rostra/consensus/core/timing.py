"""The timeouts of the protocol, and how ``raft_multiplier`` scales them."""

from typing import Final

from msgspec import Struct


class Timing(Struct, frozen=True):
    """Timeouts in seconds of the caller's monotonic clock.

    - ``heartbeat_timeout_s``: the minimum election timeout of the thesis. A follower starts an election after a random time between one and
      two timeouts without a message from a leader. It grants no vote before one timeout has passed.
    - ``election_timeout_s``: the maximum duration of an election, and of a leadership transfer.
    - ``lease_timeout_s``: a leader steps down if no quorum has responded to it for this long.
    """

    heartbeat_timeout_s: float = 0.5
    election_timeout_s: float = 0.5
    lease_timeout_s: float = 0.5
    heartbeat_interval_s: float = 0.1

    def __post_init__(self) -> None:
        assert 0 < self.heartbeat_interval_s < self.lease_timeout_s <= self.heartbeat_timeout_s
        assert self.heartbeat_interval_s * 2 <= self.heartbeat_timeout_s


READ_FALLBACK_S: Final = 0.02
"""A read round, which confirms the leadership for waiting reads, first goes only to as many peers as a quorum needs. After this time
without their responses, it goes to all peers."""
LEARNER_TIMEOUT_S: Final = 5.0
"""A server without a vote forgets a leader that is silent for this long. It is the heartbeat timeout of the highest ``raft_multiplier``,
because a dev agent's own timeout is no longer than the heartbeat interval of a server with default settings."""
MAX_DELAY_S: Final = 0.02
"""``Options.max_delay_s`` of a server. Watches at a follower can be this much later."""


def scaled_timing(multiplier: int) -> Timing:
    """Returns the timeouts for a ``raft_multiplier`` (1 to 10; Consul's default is 5).

    Consul's heartbeat timeout is 1 s times the multiplier. rostra's is half of that, since a follower waits up to twice the timeout before
    it starts an election, and a killed leader must be replaced within 1.5 s at a multiplier of 1.
    """
    return Timing(0.5 * multiplier, 0.5 * multiplier, 0.5 * multiplier, 0.1 * multiplier)


DEVELOPMENT_TIMING = Timing(heartbeat_timeout_s=0.035, election_timeout_s=0.052, lease_timeout_s=0.020, heartbeat_interval_s=0.007)
"""Consul's values for ``-dev``, for tests of a single server. A dev agent does not use them, because other servers may join it."""
