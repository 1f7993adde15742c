"""Connects a follower to the current leader, for requests that only the leader can serve."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Final

from grpc import aio

from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.catalog.federation.datacenters import ConnectToServer
from rostra.common.model.identity import Identity
from rostra.common.rpc.leader_calls import LeaderCalls
from rostra.errors import NoLeader, NotConnected, NotLeader, NotReady, NotServed, RostraError, Timeout, Unavailable

RETRY_INTERVAL_S: Final = 0.05


class LeaderChannel:
    """Opens a channel to the current leader, and keeps it until the leader changes."""

    def __init__(self, identity: Identity, leadership: LeadershipWatch, connect: ConnectToServer, hold_s: float) -> None:
        self._hold_s = hold_s
        self._datacenter = identity.datacenter
        self._leadership = leadership
        self._connect = connect
        self._leader: tuple[str, aio.Channel] | None = None
        self._calls = LeaderCalls[str]()
        leadership.listen(self._on_leadership_change)

    @property
    def is_here(self) -> bool:
        """Whether this server is the leader."""
        return self._leadership.current.is_leader

    async def get(self) -> aio.Channel:
        """Returns the channel to the leader. Raises ``NoLeader`` if none is known."""
        address = self._leadership.current.leader_address
        if not address:
            raise NoLeader
        if self._leader is not None and self._leader[0] == address:
            return self._leader[1]
        # The channel is replaced before the first await, so that concurrent callers share the new one.
        former, channel = self._leader, self._connect(address, self._datacenter)
        self._leader = (address, channel)
        if former is not None:
            await former[1].close()
        return channel

    def until_replaced(self) -> AbstractAsyncContextManager[None]:
        """Returns a context for a call to the leader that is safe to repeat. It raises ``Unavailable`` as soon as another server leads."""
        return self._calls.until_replaced(self._leadership.current.leader)

    async def run_on_leader[T](
        self, run_locally: Callable[[], Awaitable[T]], forward: Callable[[aio.Channel], Awaitable[T]], timeout_s: float | None = None
    ) -> T:
        """Calls ``run_locally`` if this server is the leader, otherwise ``forward`` with a channel to the leader.

        During an election, or if the leader does not respond in time, retries for ``timeout_s``, whose default and maximum is ``hold_s``.
        An attempt ends early when another server becomes leader. The request must be idempotent.
        """
        until = asyncio.get_running_loop().time() + (self._hold_s if timeout_s is None else min(timeout_s, self._hold_s))
        while True:
            try:
                if self.is_here:
                    return await run_locally()
                async with self.until_replaced():
                    return await forward(await self.get())
            except (Unavailable, Timeout) as error:
                if asyncio.get_running_loop().time() >= until:
                    raise self._as_seen_by_clients(error) from None
            await asyncio.sleep(RETRY_INTERVAL_S)

    async def close(self) -> None:
        if self._leader is not None:
            leader, self._leader = self._leader, None
            await leader[1].close()

    def _on_leadership_change(self) -> None:
        if leader := self._leadership.current.leader:  # until the election ends, the former leader may still respond
            self._calls.on_leader(leader)

    def _as_seen_by_clients(self, error: RostraError) -> RostraError:
        if not isinstance(error, NotLeader | NotReady | NotConnected):
            return error
        leader = self._leadership.current.leader
        return NotServed(f"the leader {leader} is currently not serving requests: {error}") if leader else NoLeader()
