"""Holds this server's etcd lease, and runs its leader elections. The lease keeps the ``server`` key alive, and on the leader the ``leader``
key.

The leader does the periodic work, and the other servers forward their writes to it so that fewer transactions conflict. Safety does not
depend on there being only one leader: its commands name their term, and the log orders the terms. So a server campaigns as soon as the
``leader`` key is gone.

etcd renews a lease even without a valid login. So a server that cannot write must give up its lease itself.

A server is *admitted* (may use the log) once it knows that the log is not another cluster's: it is the first server, or it has *met* one of
the log's servers in gossip. ``own.process`` is a random ID that differs after each start.
"""

import asyncio
import contextlib
import logging
import math
import random
from collections.abc import Callable, Iterable
from typing import Final

from rostra.common.loop.back_off import BackOff
from rostra.consensus.etcd.access import Access
from rostra.consensus.etcd.failures import Forbidden, OutOfSpace
from rostra.consensus.etcd.follow import Follower
from rostra.consensus.etcd.keys import Leader, Server, decode_record, encode_record
from rostra.consensus.etcd.levels import raise_level
from rostra.consensus.etcd.methods import delete, get, is_unchanged, put, transaction
from rostra.consensus.etcd.servers.cluster_guard import ClusterGuard
from rostra.consensus.etcd.write import Writer
from rostra.errors import Conflict, RostraError, TooOld
from rostra.etcd import wire_pb2
from rostra.version import OLDEST_LEVEL

log = logging.getLogger("rostra.consensus")

LEASE_S: Final = 2
"""The shortest lease that etcd grants with its usual settings."""
KEEP_ALIVE_S: Final = LEASE_S / 4
DUPLICATE_ID_LIMIT_S: Final = 10.0
"""How long another process may hold this node's key before that counts as a duplicate node ID. The key of a killed process is deleted when
its lease expires."""

ABSTAIN_S: Final = 3.0
"""A leader that has resigned does not campaign for this long."""
REVOKE_TIMEOUT_S: Final = 0.5
REFUSED_RETRY_S: Final = 1.0
"""Pause after etcd has refused the user. Each login costs etcd a password hash."""


class LeaseHolder:
    """Keeps the lease while ``run`` is running. ``may_campaign`` returns whether this server is currently fit to lead."""

    def __init__(
        self,
        own: Server,
        follower: Follower,
        writer: Writer,
        access: Access,
        cluster_guard: ClusterGuard,
        may_campaign: Callable[[], bool],
        rng: random.Random,
    ) -> None:
        self.own = own
        self._follower = follower
        self._state = follower.state
        self._writer = writer
        self._access = access
        self._cluster_guard = cluster_guard
        self._may_campaign = may_campaign
        self._back_off = BackOff(rng)
        self._lease = 0
        self._held_until = -math.inf
        """The earliest time at which the lease can expire, given its last renewal."""
        self._is_removed = False
        self._problem = ""
        self._abstains_until = -math.inf
        self._changed = asyncio.Event()

    @property
    def leads(self) -> bool:
        """Whether this server is the leader, as far as it can know: its lease may have expired while the last response was in transit."""
        leader = self._state.leader
        return leader is not None and leader.process == self.own.process and asyncio.get_running_loop().time() < self._held_until

    def on_state_changed(self) -> None:
        """Wakes the election task if there is no leader."""
        if self._state.leader is None:
            self._changed.set()

    async def run(self) -> None:
        """Keeps a lease until cancelled. Raises ``Conflict`` if another process runs with this node's ID."""
        try:
            while True:
                try:
                    await self._follower.wait_until_caught_up()
                    await self._wait_until_may_register()
                    self._lease = await self._access.lease_grant(LEASE_S)
                    other_servers = [] if self._is_removed else await self._register()
                    self._problem = self._access.refusal = ""
                    if self._state.is_admitted or not other_servers or self._cluster_guard.has_met(other_servers):
                        self._admit()
                        await self._hold()
                    await self._revoke_lease()
                except Conflict:
                    raise
                except TooOld as error:
                    self._report("waiting for an old server to stop", error)
                    with contextlib.suppress(RostraError):
                        await self._follower.read_to_end(LEASE_S)  # without a lease, nothing else shows whether etcd responds
                except RostraError as error:
                    self._report("failed to obtain a lease from etcd", error)
                    if isinstance(error, OutOfSpace):
                        self._admit()  # the log can still be read
                    elif isinstance(error, Forbidden):
                        await asyncio.sleep(REFUSED_RETRY_S)
                await asyncio.sleep(self._back_off.next_delay_s())
        finally:
            await self._revoke_lease()

    async def _wait_until_may_register(self) -> None:
        """Waits until this server may register, which requires that the log does not belong to another cluster.

        Also admits the server (lets it use the log) if it has met one of the log's servers. If the log has no other server, or has one with
        this node's ID, admission waits for ``_register``. Only that proves that this server is the first one, and not a copy.
        """
        state, guard = self._state, self._cluster_guard
        while not state.is_admitted and not guard.may_use_log:
            await guard.wait_for_change(KEEP_ALIVE_S)
            await self._follower.read_to_end(LEASE_S)  # nothing else shows whether etcd responds
        await raise_level(state, self._access, OLDEST_LEVEL, self.own.level)  # fails beside an old server, and keeps such servers out
        if self.own.node_id not in state.servers and guard.has_met(state.servers.values()):
            self._admit()

    def _admit(self) -> None:
        self._state.is_admitted = True
        self._follower.on_change()

    async def _hold(self) -> None:
        """Renews the lease and campaigns, until the lease expires or must be given up."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._campaign_when_leaderless(), name="etcd: elections")
            await self._renew_lease()
            tasks.cancel()

    def _report(self, message: str, error: RostraError) -> None:
        """Logs a problem once, however often it repeats."""
        if str(error) != self._problem:
            self._problem = str(error)
            log.warning(message, extra={"reason": self._problem})

    async def _register(self) -> list[Server]:
        """Writes the ``server`` key, and returns the other servers that were already registered. After a crash, waits for the key of the
        previous process, which exists until its lease expires."""
        clock, keys = asyncio.get_running_loop().time, self._state.keys
        key, servers = keys.server(self.own.node_id), get(keys.servers_start, keys.servers_end)
        write = put(key, encode_record(self.own), lease=self._lease)
        until, replaced = clock() + DUPLICATE_ID_LIMIT_S, 0
        while True:
            response = await self._access.txn(transaction([is_unchanged(key, replaced)], [servers, write], [servers]))
            kvs = response.responses[0].response_range.kvs
            found, other_servers = [kv for kv in kvs if kv.key == key], _servers_in(kv for kv in kvs if kv.key != key)
            if response.succeeded:
                return other_servers
            if not found:
                replaced = 0
                continue
            other = decode_record(found[0], Server)
            if other.process == self.own.process:
                if found[0].lease == self._lease:
                    return other_servers  # an earlier attempt succeeded, but its response was lost
                replaced = found[0].mod_revision  # the key is bound to an earlier lease, and would expire with it
                continue
            if clock() > until:
                raise Conflict(
                    f"server {other.name} at {other.address} has the same ID as this node, {self.own.node_id}: "
                    "one of the two runs on a copy of the other's data directory. A new server must start with an empty directory"
                )
            await asyncio.sleep(KEEP_ALIVE_S)

    async def _renew_lease(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            started = clock()
            try:
                left_s = await self._access.lease_keep_alive(self._lease, within_s=LEASE_S)
            except RostraError:
                self._follower.on_change()  # this server may no longer be the leader
                await asyncio.sleep(KEEP_ALIVE_S)
                continue  # the lease may still exist: etcd extends leases after its own elections
            if not left_s:
                log.warning("etcd lease expired")
                return
            if reason := self._why_cannot_write():
                log.warning("this server cannot write to etcd: releasing its lease and any leadership", extra={"reason": reason})
                return
            self._held_until = started + left_s
            self._back_off.reset()
            self._follower.on_change()
            await self._check_for_removal()
            if self._is_removed and self.leads and self._state.servers:  # the last server has no successor
                with contextlib.suppress(RostraError):
                    await self.resign()
            await asyncio.sleep(KEEP_ALIVE_S)

    def _why_cannot_write(self) -> str:
        if self._state.is_restored:
            return "etcd no longer has this server's log"
        return self._access.refusal or (
            "etcd renews the lease, but does not respond to key-value requests" if self._access.is_stuck else ""
        )

    async def _check_for_removal(self) -> None:
        """Detects that an operator has removed this server by deleting its key. A removed server keeps running, but does not lead.

        The watch may lag and still show the expiry of an earlier lease, so this method confirms the deletion with etcd.
        """
        if self._is_removed or self.own.node_id in self._state.servers:
            return
        with contextlib.suppress(RostraError):
            request = get(self._state.keys.server(self.own.node_id)).request_range
            if not (await self._access.range(request)).kvs and await self._access.lease_keep_alive(self._lease):
                log.warning("this server was removed from the cluster")
                self._is_removed = True

    async def _campaign_when_leaderless(self) -> None:
        while True:
            self._changed.clear()
            if (
                self._state.leader is None
                and not self._is_removed
                and self._may_campaign()
                and asyncio.get_running_loop().time() >= self._abstains_until
            ):
                try:
                    if await self._writer.campaign(self._leader_record, self._lease):
                        self._problem = ""
                except RostraError as error:
                    self._report("election failed", error)
                    await asyncio.sleep(KEEP_ALIVE_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(KEEP_ALIVE_S):
                    await self._changed.wait()

    def _leader_record(self, term: int) -> bytes:
        own = self.own
        return encode_record(Leader(term, own.node_id, own.process, own.name, own.address))

    async def resign(self) -> None:
        """Gives up leadership, and leaves the next election to the others."""
        self._abstains_until = asyncio.get_running_loop().time() + ABSTAIN_S
        keys = self._state.keys
        if self._state.leader is not None and self._state.leader.process == self.own.process:
            await self._access.txn(transaction([is_unchanged(keys.leader, self._state.leader_revision)], [delete(keys.leader)]))

    async def _revoke_lease(self) -> None:
        """Revokes the lease, so that the other servers need not wait for it to expire. A failure is harmless."""
        self._held_until = -math.inf
        lease, self._lease = self._lease, 0
        if lease:
            with contextlib.suppress(RostraError, TimeoutError):
                async with asyncio.timeout(REVOKE_TIMEOUT_S):
                    await self._access.lease_revoke(lease, within_s=REVOKE_TIMEOUT_S)


def _servers_in(kvs: Iterable[wire_pb2.KeyValue]) -> list[Server]:
    """Decodes the server records. Skips malformed values, which ``Follower`` reports."""
    servers = []
    for kv in kvs:
        with contextlib.suppress(Conflict):
            servers.append(decode_record(kv, Server))
    return servers
