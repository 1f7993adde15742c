"""Decides how long a rotation of the cluster secrets waits for a client (docs/design/admission.md#secret-rotation). No I/O.

Each step of a rotation has an *epoch*, which every live node (a *follower*) must confirm. The old secret stays valid meanwhile, so a client
that takes too long is *skipped*: treated as offline.
"""

from collections.abc import Callable, Sequence
from typing import Final

from rostra.common.role_clients.secrets import Follower

BASE_WAIT_S: Final = 60.0
"""The time that a step waits for a client: four times the longest pause after a failed report."""
PER_FOLLOWER_S: Final = 0.03
"""The extra wait per follower. Clients spread their reports by 0.01 s per member, and pause for up to twice that after a failure."""


class SlowClients:
    """The leader's list of the clients that it skips. Times are in seconds on a monotonic clock."""

    def __init__(self) -> None:
        self.skipped: dict[str, int] = {}
        """For each skipped client, the epoch that it did not confirm in time. No later step waits for it until it has confirmed that."""
        self._epoch = 0
        self._since: dict[str, float] = {}
        """When the current step first waited for each client. The time stays while the client is away, so that returning gains nothing."""

    def reset(self) -> None:
        """Clears the state. Called while this server is not the leader."""
        self.skipped.clear()
        self._since.clear()

    def update(self, epoch: int, followers: Sequence[Follower], reported_epoch: Callable[[str], int | None], now: float) -> list[str]:
        """Updates ``skipped``, and returns the newly skipped clients. ``reported_epoch`` returns the epoch in a node's record, or None."""
        behind = {each.name: each for each in followers if not each.has_all}
        if epoch != self._epoch or any(each.is_server for each in behind.values()):  # clients may fail because of that server
            self._epoch = epoch
            self._since.clear()
        before, up_to_date = self.skipped, {each.name for each in followers} - behind.keys()
        self.skipped = {
            name: missed
            for name, missed in before.items()
            if name not in up_to_date and (last := reported_epoch(name)) is not None and last < missed
        }
        limit_s = BASE_WAIT_S + PER_FOLLOWER_S * len(followers)
        for name, each in behind.items():
            waited_s = now - self._since.setdefault(name, now)
            if not each.is_server and waited_s > limit_s:
                self.skipped.setdefault(name, epoch)
        return [name for name in self.skipped if name not in before]
