"""Keeps a server from using the log of another cluster that has the same prefix in etcd.

A new server knows only the prefix of its log. So if the log already has running servers, the new server must first have *met* one of them,
that is, seen it in the same gossip pool.

A cluster that starts while all of the other cluster's servers are down takes over the log.
"""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final

from rostra.consensus.etcd.keys import Server
from rostra.consensus.etcd.servers.contacts import Contacts
from rostra.consensus.etcd.servers.pool import Pool

MEET_TIMEOUT_S: Final = 10.0
"""How long to wait for a meeting in gossip. Two servers of the same cluster need less time, once both have joined their pool."""


class ClusterGuard:
    """Decides whether this server (``own``) may use the log, and detects servers of another cluster."""

    def __init__(self, own: Server, pool: Pool, contacts: Contacts) -> None:
        self.foreign_server: Server | None = None
        """A server of another cluster that uses this log. It stays set after that server's lease expires, unless this server uses the log
        too."""
        self.unmet_server: Server | None = None
        """A server of the log that this one has still not met after ``MEET_TIMEOUT_S``, for whatever reason."""
        self._own = own
        self._pool = pool
        self._contacts = contacts
        self._unmet_since: float | None = None
        self._foreign_since: dict[Server, float] = {}

    def has_met(self, servers: Iterable[Server]) -> bool:
        """Whether one of ``servers`` has been in this server's gossip pool, or has seen this server's address in its own pool.

        After a restart without a data directory, only the other servers remember the meeting. Their report does not count after ``rostra
        leave``.
        """
        met = self._pool.pool_state.met
        responses = self._contacts.responses if self._pool.pool_state.stays_out is False else {}
        return any(
            each.node_id in met or (each.process in responses and self._own.address in responses[each.process].met) for each in servers
        )

    @property
    def stays_out(self) -> bool:
        return bool(self._pool.pool_state.stays_out)

    @property
    def may_use_log(self) -> bool:
        """Whether this server may use the log."""
        others = self._contacts.others
        return self.has_met(others) if others else self.foreign_server is None

    async def wait_for_change(self, seconds: float) -> None:
        """Waits until gossip reports a change of a server, at most for ``seconds``."""
        self._pool.changed.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._pool.changed.wait()

    def update(self, *, is_admitted: bool) -> None:
        """Updates ``foreign_server`` and ``unmet_server``. A server that does not respond may be partitioned, and one that is still joining
        may be slow, so neither counts as a server of another cluster."""
        now, others, responses = asyncio.get_running_loop().time(), self._contacts.others, self._contacts.responses
        is_waiting = not is_admitted and not self.may_use_log
        if not is_waiting:
            self._unmet_since = self.foreign_server = None
        elif self._unmet_since is None:
            self._unmet_since = now
        is_overdue = self._unmet_since is not None and now - self._unmet_since >= MEET_TIMEOUT_S
        self.unmet_server = others[0] if others and is_overdue else None
        settled = [
            each
            for each in others
            if each.process in responses and not (responses[each.process].joining or self._pool.pool_state.is_joining)
        ]
        self._foreign_since = {each: self._foreign_since.get(each, now) for each in settled if not self.has_met([each])}
        self.foreign_server = next(
            (each for each, since in self._foreign_since.items() if now - since >= MEET_TIMEOUT_S), self.foreign_server
        )
