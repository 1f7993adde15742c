"""Tracks how old a secondary datacenter's replicated ACL records are, as far as one server knows. The module performs no I/O.

A *proof* is a moment at which these copies equalled a state that the primary datacenter's leader had confirmed. Only the age of the last
proof decides whether the copies are stale, so staleness is detected whatever its cause.
"""

from typing import Final

PROOF_VALIDITY_S: Final = 20.0
"""How long a proof stays valid. An election on either side may delay the next one."""
FIRST_PROOF_GRACE_S: Final = 5.0
"""How long a server that has just started may be without a proof, so that a normal start reports no problem."""


class CopyAge:
    """The age of the last proof. All times are on the same monotonic clock."""

    def __init__(self, now: float) -> None:
        self._proven_at: float | None = None
        """The time of the last proof, or None if this process knows of none."""
        self._stale_at = now + FIRST_PROOF_GRACE_S
        """The time at which the copies become stale, unless a new proof arrives."""

    def record_proof(self, at: float) -> None:
        """Records a proof. One that is older than the last is ignored."""
        if self._proven_at is None or at > self._proven_at:
            self._proven_at, self._stale_at = at, at + PROOF_VALIDITY_S

    def record_failure(self, now: float) -> None:
        """Records a replication failure. Without any proof so far, the copies become stale now, because they may have any age."""
        if self._proven_at is None:
            self._stale_at = min(self._stale_at, now)

    def age_s(self, now: float) -> float | None:
        """Returns the time since the last proof; None without one."""
        return None if self._proven_at is None else now - self._proven_at

    def is_stale(self, now: float) -> bool:
        return now >= self._stale_at
