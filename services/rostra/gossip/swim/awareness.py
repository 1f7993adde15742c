"""Local health (Lifeguard, LHA-Probe): a member that performs badly itself gives other members more time before it suspects them."""


class Awareness:
    """A health score from 0 (healthy) to ``maximum - 1``."""

    def __init__(self, maximum: int) -> None:
        self._highest = maximum - 1
        self.score = 0

    def adjust(self, delta: int) -> None:
        self.score = min(max(self.score + delta, 0), self._highest)

    def scale(self, seconds: float) -> float:
        return seconds * (self.score + 1)
