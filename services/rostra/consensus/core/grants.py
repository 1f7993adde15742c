"""Read grants: short leases with which a follower serves reads of the default consistency mode locally (after quorum leases, Moraru et al.,
2014).

While a grant may be in force, the leader commits nothing that the follower has not acknowledged. So the follower's disk has every entry
that any client or reader has seen, and the follower can serve a read without a message. Four rules make this safe:

- *The follower stops first.* It counts the grant from the time of its own request, by its own clock. The leader counts from the later time
  at which the request arrived, and divides the length by ``CLOCK_RATE_MARGIN`` (0.9), because the two clocks may run at different rates.
- *No grant outlasts the leader's lease* as it was known when the grant was given. So no other server can be elected before the grant
  expires. A leader that steps down grants no vote before that time either.
- *Each append states the grant in full.* An append without a grant revokes it, and the response confirms the revocation.
- *No grant spans a leadership transfer or a membership change.* A transfer waits until no grant is in force. An append with a change states
  no grant, so the change is committed only when no follower has one.

A *round* is a number that the leader increments each time it sends appends; responses echo it.
"""

import math
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from rostra.consensus.core.lease import CLOCK_RATE_MARGIN
from rostra.consensus.core.messages import NO_RESPONSE, ReadGrant
from rostra.consensus.core.model import PeerId
from rostra.consensus.core.progress import Progress

MAX_COMMIT_DELAY_S: Final = 0.1
"""A follower that delays the commit of an entry for longer than this loses its grant."""
PENALTY_S: Final = 10.0
"""How long such a follower then gets no new grant."""
READ_RATE_WINDOW_S: Final = 0.5
"""The time over which a follower counts its reads."""
HYSTERESIS: Final = 0.4
"""A follower keeps requesting grants until its read rate falls below this fraction of the rate at which it starts to request them."""


class _FollowerGrant(Struct):
    """The leader's record of one follower's grant. Times with ``_at`` are by the leader's clock; ``requested`` is by the follower's."""

    requested: float = 0.0
    """The time of the follower's latest request for a grant, or 0 if it wants none."""
    requested_at: float = -math.inf
    """When that request arrived."""
    grant: ReadGrant | None = None
    expires_at: float = -math.inf
    revoked_in_round: float = math.inf
    """The first round whose appends no longer carry the grant."""
    blocked_index: int = 0
    blocked_since: float = math.inf
    """The entry whose commit waits only because this follower does not have it, and since when."""
    refused_until: float = -math.inf
    """The end of the penalty for delaying a commit."""


class GivenGrants:
    """The grants of one leader in one term."""

    def __init__(self, longest_s: float) -> None:
        self._longest_s = longest_s
        self._given: dict[PeerId, _FollowerGrant] = {}

    def __bool__(self) -> bool:
        """Whether a follower wants a grant, or may have one."""
        return bool(self._given)

    @property
    def renewal_s(self) -> float:
        """The interval at which grants must be renewed. It tolerates the loss of two renewals."""
        return self._longest_s / 3 if self._given else math.inf

    def in_force_until(self) -> float:
        """Returns the time at which the last grant expires."""
        return max((given.expires_at for given in self._given.values()), default=-math.inf)

    def on_response(self, peer: PeerId, requested: float, round_: int, now: float) -> bool:
        """Processes a follower's response to an append of this round. Returns True if it confirms that the grant was revoked before its
        expiry."""
        given = self._given.get(peer)
        if given is None:
            if not requested:
                return False
            given = self._given[peer] = _FollowerGrant()
        if requested > given.requested or not requested or now > given.requested_at + self._longest_s:
            given.requested, given.requested_at = requested, now  # a response that waited for the disk may be older than the last one
        if round_ < given.revoked_in_round or given.expires_at <= now:
            return False
        given.expires_at, given.revoked_in_round = -math.inf, math.inf
        return True

    def renew(self, round_: int, now: float, lease_until: float, followers: Mapping[PeerId, Progress], commit_index: int) -> None:
        """Decides which grants the appends of this round carry. ``lease_until`` is minus infinity if there must be no grants."""
        for peer, given in self._given.items():
            if lease_until <= now or now < given.refused_until:
                if given.grant is not None:
                    given.grant, given.revoked_in_round = None, round_
            elif given.requested and peer in followers and followers[peer].match_index >= commit_index:
                self._extend(given, now, lease_until)
            if given.expires_at <= now:
                given.grant = None

    def forget_expired(self, now: float) -> None:
        """Forgets the followers that have no grant and want none. The caller must first commit the entries that waited for them."""
        for peer, given in list(self._given.items()):
            wanted_until = given.requested_at + self._longest_s if given.requested else -math.inf
            if now >= max(given.expires_at, wanted_until, given.refused_until):
                del self._given[peer]

    def _extend(self, given: _FollowerGrant, now: float, lease_until: float) -> None:
        length_s = min(self._longest_s, (lease_until - given.requested_at) * CLOCK_RATE_MARGIN)
        expires_at = given.requested_at + length_s / CLOCK_RATE_MARGIN
        if expires_at > max(now, given.expires_at):
            given.grant, given.expires_at, given.revoked_in_round = ReadGrant(given.requested, length_s), expires_at, math.inf

    def of(self, peer: PeerId) -> ReadGrant | None:
        """Returns the grant that an append to this follower carries."""
        given = self._given.get(peer)
        return None if given is None else given.grant

    def limit(self, index: int, now: float, progress: Mapping[PeerId, Progress]) -> int:
        """Returns the last index up to ``index`` that every follower with a grant has on its disk. Penalizes a follower that lags too
        long."""
        allowed = index
        for peer, given in self._given.items():
            if given.expires_at <= now:
                continue
            match_index = progress[peer].match_index
            if match_index >= given.blocked_index:
                given.blocked_index, given.blocked_since = (index, now) if match_index < index else (0, math.inf)
            elif now > given.blocked_since + MAX_COMMIT_DELAY_S:
                given.refused_until = now + PENALTY_S
            allowed = min(allowed, match_index)
        return allowed


class HeldGrant:
    """The grant that this server holds as a follower, and whether its read rate makes one worthwhile.

    It requests a grant when it serves at least ``min_read_rate`` reads per second.
    """

    def __init__(self, now: float, min_read_rate: float) -> None:
        self._started_at = now
        self._stated_in = (0, 0)
        """The term and the round of the newest append, which granted or revoked the grant."""
        self._until = -math.inf
        self._min_read_rate = min_read_rate
        self._is_wanted = False
        self._reads = 0
        self._counted_since = now

    def holds(self, now: float) -> bool:
        """Whether this server may serve a read that arrived before ``now``."""
        return now < self._until

    def on_append(self, term: int, round_: int, grant: ReadGrant | None, now: float) -> None:
        """Updates the grant from an append of the leader. Only the newest append counts.

        A grant for a request from before this server's last start is ignored, because the leader may have learned from this server that
        such a grant was revoked.
        """
        if round_ == NO_RESPONSE or (term, round_) < self._stated_in:
            return
        self._stated_in = (term, round_)
        is_valid = grant is not None and self._started_at <= grant.requested <= now
        self._until = grant.requested + grant.length_s if grant is not None and is_valid else -math.inf

    def drop(self) -> None:
        """Drops the grant, because the leader is lost."""
        self._until = -math.inf

    @property
    def until(self) -> float:
        return self._until

    def count_read(self, reads: int = 1) -> None:
        """Counts reads that needed the grant, or else a query to the leader."""
        self._reads += reads

    def request(self, now: float) -> float:
        """Returns the grant request for a response to the leader: the current time, or 0 if a grant is not worthwhile."""
        if now >= self._counted_since + READ_RATE_WINDOW_S:
            min_read_rate = self._min_read_rate * (HYSTERESIS if self._is_wanted else 1.0)
            self._is_wanted = self._reads >= min_read_rate * (now - self._counted_since)
            self._reads, self._counted_since = 0, now
        return now if self._is_wanted else 0.0
