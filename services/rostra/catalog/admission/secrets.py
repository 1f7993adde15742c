"""Keeps the cluster secrets (CA and gossip keys) in the replicated log, and drives their rotation
(docs/design/admission.md#secret-rotation).

Each version of the secrets has a number, its *epoch*. A server announces a new epoch in a gossip tag. Nodes then fetch the secrets from the
admission port, and confirm the epoch in their periodic *reports*. The leader takes the next step of a rotation once all *followers* have
confirmed the current epoch. Here that word means the voters and the live members, not Raft followers.

An *authority* is a CA. A *trouble* is a persistent problem that ``rostra status`` shows.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from msgspec import Struct
from msgspec.structs import replace
from prometheus_client import Gauge

from rostra.catalog.admission.slow_clients import SlowClients
from rostra.catalog.admission.steps import followers_of, gossip_step, next_step
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.serving.parts import CatalogParts
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.access import SetSecrets
from rostra.common.model.admission import EPOCH_TAG, ClusterSecrets
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.common.role_clients.secrets import Follower
from rostra.common.telemetry import troubles
from rostra.errors import NotReady, RostraError

log = logging.getLogger("rostra.catalog")

POLL_INTERVAL_S: Final = 0.25
"""The pause between attempts while work remains. It grows by this amount for every thousand members."""
STUCK_AFTER_S: Final = 120.0
"""A step that takes longer than this is reported in ``rostra status``. 5,000 clients spread their reports over 50 s."""
STUCK_TROUBLE: Final = "change_waits"

_EPOCH: Final = Gauge("rostra_secrets_epoch", "Epoch of the gossip keys and the CA in the Raft log; 0 if they are not stored yet")
_WAITING: Final = Gauge("rostra_secrets_waiting_nodes", "On the leader, the nodes that do not have the current secrets yet")


class SecretsSettings(Struct, frozen=True):
    """``with_new_authority`` performs the first step of a CA rotation. ``read_files`` reads the secrets from this server's files."""

    with_new_authority: Callable[[ClusterSecrets], ClusterSecrets]
    read_files: Callable[[], ClusterSecrets]


class SecretsKeeper:
    """Maintains the secrets on one server, and rotates them if it is the leader. When idle, it waits for the log or leader to change."""

    def __init__(
        self, parts: CatalogParts, members: MemberTracker, consensus: ConsensusClient, gossip: GossipClient, settings: SecretsSettings
    ) -> None:
        self.settings = settings
        self.in_files: ClusterSecrets | None = None
        """The secrets in this server's files, reread as long as the log has none. None if they could not be read."""
        with suppress(RostraError):
            self.in_files = settings.read_files()
        self._parts = parts
        self._members = members
        self._consensus = consensus
        self._gossip = gossip
        self._changed = asyncio.Event()
        self._announced_epoch = 0
        """The epoch that this server last put into its gossip tag."""
        self._finished_epoch = 0
        """The epoch that all followers have, if no rotation is in progress."""
        self._step_since = (0, 0.0)
        """The epoch of the current step, and when the wait for it started."""
        self._slow_clients = SlowClients()
        self._lost: ClusterSecrets | None = None
        """The secrets that the log has lost, until they are stored again."""

    @property
    def current(self) -> ClusterSecrets | None:
        return self._parts.driver.state.store.access.cluster_secrets

    async def followers(self) -> list[Follower]:
        """Returns the followers with their current state. Raises ``NotReady`` if gossip is unavailable or the log has no secrets."""
        voters = [each.node_name for each in (await self._consensus.get_configuration()).members if each.voter]
        if not self._members.is_current or (secrets := self.current) is None:
            raise NotReady("the leader cannot reach its gossip role")
        found = followers_of(self._parts.driver.state.store, self._members.members, voters)
        for name in self._slow_clients.update(secrets.epoch, found, self._reported_epoch, time.monotonic()):
            log.warning(
                "client has not fetched the new secrets, continuing as if it were offline", extra={"node": name, "epoch": secrets.epoch}
            )
        if not all(each.has_keys for each in found):  # for example a client that has returned since
            self._finished_epoch = 0
            self._changed.set()
        return found

    def split(self, followers: Sequence[Follower]) -> tuple[list[Follower], list[Follower]]:
        """Splits the result of ``followers`` into the nodes that a rotation waits for, and the clients that it skips as too slow.

        A skipped client lacks the new gossip key, so gossip soon marks it failed and it is no longer a follower. It is listed anyway.
        """
        skipped, by_name = self._slow_clients.skipped, {each.name: each for each in followers}
        awaited = [each for each in followers if each.is_server or each.name not in skipped]
        others = (by_name.get(name) or Follower(name, is_alive=False, epoch=self._reported_epoch(name) or 0) for name in sorted(skipped))
        return awaited, [each for each in others if not each.is_server]

    def _reported_epoch(self, name: str) -> int | None:
        record = self._parts.driver.state.store.access.member(name)
        return None if record is None else record.membership.epoch if record.membership else 0

    async def write(self, secrets: ClusterSecrets) -> int:
        """Stores ``secrets`` under the next epoch, and returns the log index. Raises ``Conflict`` if another write came first."""
        index = await self._parts.writes.write(SetSecrets(replace(secrets, epoch=secrets.epoch + 1)))
        steps = {"gossip_step": gossip_step(secrets), "authority_step": int(secrets.trusts_former)}
        log.info("cluster secrets stored", extra={"epoch": secrets.epoch + 1, **steps})
        return index

    async def run(self) -> None:
        """Runs until cancelled."""
        unsubscribe = self._parts.leadership.listen(self._changed.set)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._follow_log(), name="catalog: changes of the secrets")
                await self._work()
        finally:
            unsubscribe()
            troubles.clear(STUCK_TROUBLE)

    async def _follow_log(self) -> None:
        while True:
            await self._parts.driver.publications.changed((ACCESS_TOPIC,))
            self._changed.set()

    async def _work(self) -> None:
        while True:
            self._changed.clear()
            pause_s = POLL_INTERVAL_S * (1 + len(self._members.members) // 1000)
            try:
                if await self._step():
                    with suppress(TimeoutError):  # until the log has secrets, poll the files, because gossip may change the keys in them
                        async with asyncio.timeout(pause_s if self.current is None else None):
                            await self._changed.wait()
                    continue
            except RostraError as error:
                log.debug("failed to update the cluster secrets, will retry", extra={"reason": error})
            await asyncio.sleep(pause_s)

    async def _step(self) -> bool:
        """Does the work that is due, and returns whether none is left."""
        secrets, is_leader = self.current, self._parts.leadership.current.is_leader
        if secrets is None:
            self.in_files = await on_disk(self.settings.read_files)
            if is_leader:
                await self._store_initial_secrets()
            return not is_leader
        if secrets.epoch != self._announced_epoch and await self._restore_lost_secrets():
            return False
        _EPOCH.set(secrets.epoch)
        if not is_leader:
            self._finished_epoch, self._step_since = 0, (0, 0.0)
            self._slow_clients.reset()
            self._report_waiting(secrets.epoch, ())
        leads = is_leader and secrets.epoch != self._finished_epoch
        if secrets.epoch != self._announced_epoch or (leads and not self._has_tag(secrets.epoch)):  # gossip loses the tag when it restarts
            await self._gossip.set_tags({EPOCH_TAG: str(secrets.epoch)}, (), LAN)
            self._announced_epoch = secrets.epoch
        if leads:
            await self._advance_rotation()
        return not leads

    def _has_tag(self, epoch: int) -> bool:
        own = self._members.members.get(self._parts.identity.name)
        return own is not None and own.tags.get(EPOCH_TAG) == str(epoch)

    async def _store_initial_secrets(self) -> None:
        """Writes the secrets from the leader's files to the log.

        Until then, gossip keys are changed through gossip. A leader whose gossip has not met the other servers may have missed such a
        change, and waits.
        """
        if not self._members.is_current:
            return
        if self._members.settled or len((await self._consensus.get_configuration()).members) == 1:
            await self._parts.reads.wait_until_fresh(Consistency.DEFAULT)
            self.in_files = await on_disk(self.settings.read_files)
            if self.current is None:
                await self.write(self.in_files)

    async def _restore_lost_secrets(self) -> bool:
        """Writes this server's secrets to a log that was rolled back, such as by an etcd restore. Returns whether the log was behind.

        The nodes no longer trust the log's older secrets, which may also have leaked. Each write raises the epoch by one, so this repeats
        until the epoch exceeds the former one, which makes every node report.
        """
        newest = self._lost or await on_disk(self.settings.read_files)
        if self._lost is None:
            if self._epoch >= newest.epoch:
                return False
            await self._parts.reads.wait_until_fresh(Consistency.DEFAULT)  # a starting catalog replays the old epochs
            if 0 < self._epoch < newest.epoch:
                log.warning(
                    "the Raft log contains older secrets than this server, storing this server's secrets", extra={"epoch": self._epoch}
                )
                self._lost = newest
        while self._lost is not None and 0 < self._epoch <= newest.epoch:
            await self.write(replace(newest, epoch=self._epoch))
        self._lost = None
        return True

    @property
    def _epoch(self) -> int:
        return 0 if self.current is None else self.current.epoch

    async def _advance_rotation(self) -> None:
        followers, secrets = await self.followers(), self.current
        assert secrets is not None
        awaited, _ = self.split(followers)
        waiting = [each.name for each in awaited if not each.has_all]
        self._report_waiting(secrets.epoch, waiting)
        if (advanced := next_step(secrets, awaited)) != secrets:
            await self.write(advanced)
        elif not waiting:
            self._finished_epoch = secrets.epoch

    def _report_waiting(self, epoch: int, waiting: Sequence[str]) -> None:
        _WAITING.set(len(waiting))
        if self._step_since[0] != epoch:
            self._step_since = epoch, time.monotonic()
        if waiting and epoch > 1 and time.monotonic() - self._step_since[1] > STUCK_AFTER_S:
            troubles.report(STUCK_TROUBLE, f"Nodes without the new secrets: {len(waiting):,}, such as {waiting[0]}.")
        else:
            troubles.clear(STUCK_TROUBLE)
