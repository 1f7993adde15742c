"""Finds and joins a gossip pool at startup: first through the configured addresses, then through the peers remembered from the last run.
Later, joins the configured addresses again whenever no server is alive.

The configured addresses are tried again only when all servers are dead: a join merges the pools, so a short stall would move every client
to a test copy at a standby address.
"""

import asyncio
import contextlib
import logging
import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, Protocol

from msgspec import Struct

from rostra.errors import Unavailable
from rostra.gossip.joining import FIRST_RETRY_S, ONLY_ITSELF, JoinResult, RetryJoin, describe_failures, join_once, join_with_retries

_log = logging.getLogger("rostra.gossip")

_PARALLEL_JOINS: Final = 8
HEAD_START_S: Final = 1.0
"""How long joining the remembered peers is delayed for the first attempt with the configured addresses. The delay is limited because an
address that does not respond takes 10 s to fail."""
JITTER_PER_MEMBER_S: Final = 0.1
"""Attempts to find a server are spread randomly over this time multiplied by the number of alive members. So a pool of any size makes at
most about 20 attempts a second. The first one that succeeds makes the servers known to all members."""


class DiscoverySettings(Struct, frozen=True):
    """The addresses to join.

    - ``peers``: the members known in the last run.
    - ``start``: tried once. If none of them responds, the pool stops with an error.
    - ``retry``: tried until one responds. Without it, ``peers`` are tried again every ``pause_s`` seconds.
    """

    peers: Sequence[str]
    start: Sequence[str]
    retry: RetryJoin | None
    pause_s: float


class Join(Protocol):
    """Joins the members at the given addresses."""

    async def __call__(self, addresses: Sequence[str], *, ignore_old_events: bool = True) -> list[JoinResult]: ...


class DiscoveryTarget(Protocol):
    """The part of the pool that discovery needs."""

    @property
    def has_others(self) -> bool:
        """Whether this member knows any other member."""

    @property
    def lacks_servers(self) -> bool:
        """Whether this member needs a server, and none is alive."""

    @property
    def alive_count(self) -> int:
        """The number of alive members."""

    def on_join_attempt(self, succeeded: bool) -> None:
        """Records the result of an attempt with the configured addresses."""

    def search_missing_peers(self) -> None:
        """Pings some members of the last run that have not been seen in this one, and joins those that respond under their names."""

    async def wait_for_server_change(self, seconds: float | None) -> bool:
        """Waits until a server appears or disappears. Returns False on timeout."""


class PoolDiscovery:
    """Finds the pool, and its servers."""

    def __init__(
        self,
        pool: str,
        join: Join,
        target: DiscoveryTarget,
        rng: random.Random,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._pool = pool
        self._join = join
        self._target = target
        self._rng = rng
        self._sleep = sleep
        self._first_attempt = asyncio.Event()
        """Set once the configured addresses have been tried for the first time."""
        self._configured_join_succeeded = False

    async def find(self, settings: DiscoverySettings) -> None:
        """Joins the pool. A member that returns after a restart also gets the events that it has missed.

        Raises ``Unavailable`` if no ``start`` address responds, or if the attempts of ``retry`` are used up and no known peer has
        responded.
        """
        is_new = not settings.peers
        if settings.start:
            results = await self._join(settings.start, ignore_old_events=is_new)
            if all(each.error for each in results):
                raise Unavailable(f"failed to join the {self._pool.upper()} pool: {describe_failures(results)}")
            self._record_attempt(succeeded=True)
        rejoining = asyncio.create_task(self._rejoin_known_peers(settings), name=f"gossip {self._pool}: known peers")
        try:
            if settings.retry is not None:
                join = partial(self._join_others, ignore_old_events=is_new)
                await join_with_retries(settings.retry, join, self._pool, self._rng, self._sleep, self._record_attempt)
        except Unavailable:
            if not await rejoining:
                raise
        else:
            if not await rejoining and settings.peers:
                await self._retry_known_peers(settings)
        finally:
            rejoining.cancel()

    async def rejoin_while_no_server(self, settings: DiscoverySettings) -> None:
        """Tries the configured addresses again whenever no server is alive. Runs until cancelled; returns immediately if no addresses are
        configured."""
        addresses = (*settings.start, *(settings.retry.addresses if settings.retry else ()))
        longest_s = settings.retry.interval_s if settings.retry else settings.pause_s
        pause_s = 0.0
        while addresses:
            wait_s = pause_s * self._rng.uniform(0.75, 1.25) + self._rng.uniform(0, JITTER_PER_MEMBER_S * self._target.alive_count)
            if await self._target.wait_for_server_change(wait_s if self._target.lacks_servers else None):
                pause_s = 0.0
            elif self._target.lacks_servers:
                join = partial(self._join, ignore_old_events=not self._target.has_others)
                problems = await join_once(addresses, join, self._pool, self._rng)
                self._target.on_join_attempt(not problems)
                if problems:
                    _log.warning("no server is alive, and the join failed", extra={"pool": self._pool, "error": problems})
                pause_s = min(max(2 * pause_s, FIRST_RETRY_S), longest_s)

    def _record_attempt(self, succeeded: bool) -> None:
        self._configured_join_succeeded |= succeeded
        self._first_attempt.set()
        self._target.on_join_attempt(succeeded)

    async def _rejoin_known_peers(self, settings: DiscoverySettings) -> bool:
        """Rejoins the peers of the last run, and returns whether this member is back in its pool.

        If the configured addresses lead to servers, a remembered address is joined only if the node there still has the remembered name.
        The address may belong to another cluster now, and the two pools would merge.
        """
        if not settings.peers:
            return False
        if settings.retry is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(HEAD_START_S):
                    await self._first_attempt.wait()
        if self._configured_join_succeeded and self._target.has_others and not self._target.lacks_servers:
            self._target.search_missing_peers()
            return True
        return await self._join_known_peers(settings.peers)

    async def _join_known_peers(self, peers: Sequence[str]) -> bool:
        """Tries known peers, a few at a time, until one responds."""
        shuffled = self._rng.sample(peers, len(peers))
        for start in range(0, len(shuffled), _PARALLEL_JOINS):
            if start and self._configured_join_succeeded and not self._target.lacks_servers:
                return True
            results = await self._join_others(shuffled[start : start + _PARALLEL_JOINS], ignore_old_events=False)
            if any(not result.error for result in results):
                _log.info("rejoined known peers", extra={"pool": self._pool})
                return True
        _log.info("failed to rejoin any known peer", extra={"pool": self._pool, "peers": len(peers)})
        return False

    async def _retry_known_peers(self, settings: DiscoverySettings) -> None:
        """Retries the known peers until another member is known: no other addresses are configured, and the network may have failed."""
        while not self._target.has_others:
            await self._sleep(settings.pause_s * self._rng.uniform(0.75, 1.25))
            if not self._target.has_others:
                some = self._rng.sample(settings.peers, min(len(settings.peers), _PARALLEL_JOINS))
                await self._join_others(some, ignore_old_events=False)

    async def _join_others(self, addresses: Sequence[str], *, ignore_old_events: bool = True) -> list[JoinResult]:
        """Joins the addresses. A response from this member's own address counts as an error while no other member is known."""
        results = await self._join(addresses, ignore_old_events=ignore_old_events)
        if self._target.has_others:
            return results
        return [JoinResult(each.address, each.error or ONLY_ITSELF) for each in results]
