"""Keeps a server out of the log of another cluster (docs/design/etcd.md#one-prefix-one-cluster).

The prefix is all that a new server knows of its log. So if the log has living servers, the new one must have met one of them in gossip.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final

from rostra.consensus.etcd.keys import Server
from rostra.consensus.etcd.servers.contacts import Contacts
from rostra.consensus.etcd.servers.pool import Pool

STRANGE_S: Final = 10.0
"""Two servers of one cluster need less to meet, once both have joined their pool."""


class Entrance:
    """``own``: this server."""

    def __init__(self, own: Server, pool: Pool, contacts: Contacts) -> None:
        self.stranger: Server | None = None
        """A server of another cluster that uses this log. It stays after the end of its lease, unless this server is in the log too."""
        self.awaited: Server | None = None
        """A server that this one has waited for in vain for ``STRANGE_S``, whatever the reason."""
        self._own = own
        self._pool = pool
        self._contacts = contacts
        self._unmet_since: float | None = None
        self._strange_since: dict[Server, float] = {}

    def has_met(self, servers: Iterable[Server]) -> bool:
        """Whether one of them was in the pool of this server, or had this server's address in its own. After a restart without a data
        directory, only the others remember that. Their memory does not count after ``rostra leave``."""
        met = self._pool.sight.met
        responses = self._contacts.responses if self._pool.sight.stays_out is False else {}
        return any(
            each.node_id in met or (each.process in responses and self._own.address in responses[each.process].met) for each in servers
        )

    @property
    def stays_out(self) -> bool:
        return bool(self._pool.sight.stays_out)

    @property
    def is_open(self) -> bool:
        """Whether this server may use the log."""
        others = self._contacts.others
        return self.has_met(others) if others else self.stranger is None

    async def changes_within(self, seconds: float) -> None:
        """Returns when gossip has news of a server, or after that time."""
        self._pool.changed.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._pool.changed.wait()

    def look(self, *, is_inside: bool) -> None:
        """Updates ``stranger`` and ``awaited``. A server that does not answer may be behind a partition, and one that is joining may be
        slow. Neither is a stranger."""
        now, others, responses = asyncio.get_running_loop().time(), self._contacts.others, self._contacts.responses
        is_waiting = not is_inside and not self.is_open
        if not is_waiting:
            self._unmet_since = self.stranger = None
        elif self._unmet_since is None:
            self._unmet_since = now
        is_overdue = self._unmet_since is not None and now - self._unmet_since >= STRANGE_S
        self.awaited = others[0] if others and is_overdue else None
        settled = [
            each for each in others if each.process in responses and not (responses[each.process].joining or self._pool.sight.is_joining)
        ]
        self._strange_since = {each: self._strange_since.get(each, now) for each in settled if not self.has_met([each])}
        self.stranger = next((each for each, since in self._strange_since.items() if now - since >= STRANGE_S), self.stranger)
