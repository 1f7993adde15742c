"""Back-off with jitter: clients that lost the same server at the same moment must not all reconnect simultaneously."""

import random
from typing import Final

MIN_S: Final = 0.010
MAX_S: Final = 0.500


class BackOff:
    """Delays between attempts. The first is at most 20 ms. The limit doubles with each attempt, up to 500 ms."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._limit_s = MIN_S

    def next_delay_s(self) -> float:
        """Returns the delay before the next attempt."""
        self._limit_s = min(MAX_S, self._limit_s * 2)
        return self._rng.uniform(MIN_S, self._limit_s)

    def reset(self) -> None:
        """Starts again with the shortest delay. Call it after a success."""
        self._limit_s = MIN_S

    @property
    def fresh(self) -> bool:
        """Whether the last attempt was a success."""
        return self._limit_s == MIN_S
