"""Shares the limited slots for waiting DNS queries fairly among the upstreams: each recursor, each other datacenter, and prepared queries.

An upstream gets another slot only while it holds fewer than are still free. So one upstream that hangs takes half of the slots, and two
take a third each. The rest remain for the names of this datacenter and for the upstreams that respond.
"""

import logging
import math
import time
from collections import Counter
from collections.abc import Generator
from contextlib import contextmanager
from typing import Final

from rostra.errors import Busy

WARNING_INTERVAL_S: Final = 60.0

_log = logging.getLogger("rostra.dns")


class Shares:
    """The slots that each upstream holds. The responders of all datacenters use the same object, also after a reload."""

    def __init__(self) -> None:
        self._held: Counter[str] = Counter()
        self._warned_at: dict[str, float] = {}

    @contextmanager
    def waiting_for(self, upstream: str, slots: int) -> Generator[None]:
        """Holds one of the ``slots`` for a query. Raises ``Busy`` if the upstream already has its share, and logs that once a minute."""
        if self._held[upstream] >= slots - self._held.total():
            self._warn(upstream)
            raise Busy(f"too many pending queries for {upstream}")
        self._held[upstream] += 1
        try:
            yield
        finally:
            self._held[upstream] -= 1

    def _warn(self, upstream: str) -> None:
        now = time.monotonic()
        if now - self._warned_at.get(upstream, -math.inf) >= WARNING_INTERVAL_S:
            self._warned_at[upstream] = now
            facts = {"waiting_for": upstream, "questions": self._held[upstream], "limit": "a share of dns_config.max_pending"}
            _log.warning("too many DNS questions are waiting, so further ones are not passed on", extra=facts)
