"""How old this datacenter's copies of access control are, as far as one server knows. Pure.

A *proof* is a moment at which the copies were equal to a state that the leader of the primary datacenter had confirmed. Only the age of the
last proof decides whether the copies are stale, so every cause is noticed.
"""

from __future__ import annotations

from typing import Final

FRESH_S: Final = 20.0
"""How long a proof holds. A primary datacenter of version 0.4 sends one every 10 s, and an election on either side may delay it."""
FIRST_PROOF_S: Final = 5.0
"""How long a server that has just started may be without any proof. So a normal start logs no trouble."""


class CopyAge:
    """The age of the last proof. Times are of one monotonic clock."""

    def __init__(self, now: float) -> None:
        self._proven_at: float | None = None
        """When the last proof was made. None: this process knows of none."""
        self._stale_at = now + FIRST_PROOF_S
        """From when the copies are stale, unless a proof comes."""

    def proven(self, at: float) -> None:
        """Takes a proof, which may be older than the last one."""
        if self._proven_at is None or at > self._proven_at:
            self._proven_at, self._stale_at = at, at + FRESH_S

    def failed(self, now: float) -> None:
        """Takes a failure of copying. It ends the wait for a first proof, because the stored copies may have any age."""
        if self._proven_at is None:
            self._stale_at = min(self._stale_at, now)

    def age_s(self, now: float) -> float | None:
        """Returns the time since the last proof; None without one."""
        return None if self._proven_at is None else now - self._proven_at

    def is_stale(self, now: float) -> bool:
        return now >= self._stale_at
