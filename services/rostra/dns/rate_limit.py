"""Limits the response rate by source network, so that queries with a forged source address cannot flood the real owner of that address.

Each /24 (IPv6: /56) has a token bucket that holds one second's worth of responses. Half of the queries that exceed it are dropped; the
other half get an empty response with the truncation flag (TC). A real client in that network then retries over TCP, where the source cannot
be forged.
"""

import enum
import socket
from typing import Final

MAX_NETWORKS: Final = 65_536
"""Maximum number of buckets. When it is reached, all buckets are dropped and start full again."""


class RateLimitAction(enum.Enum):
    """What to do with a query. ``SLIP`` means to send an empty response with TC."""

    ANSWER = "answer"
    SLIP = "slip"
    DROP = "drop"


class RateLimit:
    """Allows ``per_second`` answers to each network."""

    def __init__(self, per_second: int) -> None:
        self._per_second = per_second
        self._buckets: dict[str, tuple[float, float]] = {}
        self._slipped = False

    def decide(self, client: str, now: float) -> RateLimitAction:
        network = network_of(client)
        if len(self._buckets) >= MAX_NETWORKS:
            self._buckets.clear()
        tokens, since = self._buckets.get(network, (float(self._per_second), now))
        tokens = min(float(self._per_second), tokens + (now - since) * self._per_second)
        if tokens >= 1:
            self._buckets[network] = (tokens - 1, now)
            return RateLimitAction.ANSWER
        self._buckets[network] = (tokens, now)
        self._slipped = not self._slipped
        return RateLimitAction.SLIP if self._slipped else RateLimitAction.DROP


def network_of(client: str) -> str:
    """Returns the /24 of an IPv4 address or the /56 of an IPv6 address, as text."""
    if ":" not in client:
        return client.rpartition(".")[0]
    packed = socket.inet_pton(socket.AF_INET6, client.partition("%")[0])
    return packed[:7].hex()
