"""Lamport clocks (Lamport 1978; docs/design/gossip-wire.md, section 12.2)."""

from typing import Final

LAST_TIME: Final = 2**64 - 1
"""The highest time that fits into 64 bits. No message may exceed it."""

_HIGHEST: Final = LAST_TIME - 1


class LamportClock:
    """Starts at 1. Never exceeds 64 bits, even after a message with a time in the far future."""

    def __init__(self) -> None:
        self.time = 1

    def increment(self) -> int:
        self.time = min(self.time + 1, _HIGHEST)
        return self.time

    def witness(self, time: int) -> None:
        """Moves the clock past ``time``, the time of a received message."""
        if time >= self.time:
            self.time = min(time, _HIGHEST - 1) + 1
