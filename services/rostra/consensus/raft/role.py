"""Assembles the consensus role for the Raft backend: the log store, the Raft driver, bootstrap, and the gRPC services. A *dev agent* is a
server started with ``-dev``. The *hint* is the read index, published in shared memory for the other processes on this host."""

import asyncio
import logging
import math
import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import Struct

from rostra.common.hints import Hint
from rostra.common.loop.beats import next_beat
from rostra.common.model.identity import Identity
from rostra.common.model.servers import server_address
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.channels import Connector
from rostra.common.telemetry.metrics import expose_stats
from rostra.consensus.core.ready import Options
from rostra.consensus.core.timing import MAX_DELAY_S, Timing
from rostra.consensus.peers.peers import AddressBook, Peers
from rostra.consensus.raft.bootstrap import Bootstrapper, Promises
from rostra.consensus.raft.dev_merge import DevMerge
from rostra.consensus.raft.driver import Consensus, Limits
from rostra.consensus.raft.membership import RaftMembership
from rostra.consensus.raft.servers import MemberWatch, Servers
from rostra.consensus.raft.servicer import RaftServicer
from rostra.consensus.raft.waiting import WaitLog, why_no_leader
from rostra.consensus.service.convert import configuration_to_proto
from rostra.consensus.service.fitness import Fitness
from rostra.consensus.service.metrics import RAFT, Replication
from rostra.consensus.service.proposals import CheckCommand, accept_any
from rostra.consensus.service.servicer import ConsensusServicer
from rostra.consensus.service.succession import Succession
from rostra.consensus.storage.check import SNAPSHOTS, StoreCheck, corruption_error
from rostra.consensus.storage.disk_store import DiskStore
from rostra.consensus.storage.recovery import FILE, recover_from_file
from rostra.consensus.storage.snapshots import FileSnapshots, MemorySnapshots, SnapshotStore
from rostra.consensus.storage.storage import MemoryStore, StorageDamaged, Store
from rostra.errors import Conflict
from rostra.v1.consensus_pb2 import Election
from rostra.v1.raft_pb2 import SUFFRAGE_VOTER

log = logging.getLogger("rostra.consensus")

POLL_INTERVAL_S: Final = 0.5
MAX_UINT32: Final = 2**32 - 1
DUPLICATE_ID_LIMIT_S: Final = 10.0
"""How long gossip may show another server with this node's ID before that is an error. It may be this node under its previous name."""


class ConsensusSettings(Struct, frozen=True):
    """The settings of the Raft backend.

    - ``directory``: holds the log and the snapshots. None keeps them in memory.
    - ``expect``: the number of servers that must be present before a server without a log starts a cluster. With 1, it starts one alone,
      immediately. With 0, it takes part in another server's bootstrap, or waits until a cluster adds it.
    - ``was_admitted``: the server has been a member of a secure cluster, so it takes part in no bootstrap.
    - ``is_dev``: the server is a dev agent.
    - ``searches_first``: with ``expect`` 1, the server first searches gossip for an existing cluster.
    - ``first_index``: the first log index of a cluster that this server starts or proposes.
    - ``primary_grace_s``: a leader without a state machine hands over leadership after this time.
    - ``is_key_write``: whether a command changes nothing but keys, for the hint.
    - ``check_command``: raises ``BadRequest`` for bytes from outside the process that the state machine could not apply. Once such bytes
      are committed, nothing can remove them from the log.
    """

    timing: Timing
    directory: Path | None = None
    expect: int = 1
    searches_first: bool = False
    was_admitted: bool = False
    is_dev: bool = False
    first_index: int = 1
    server_address: str = ""
    snapshot_threshold: int = 16_384
    snapshot_interval_s: float = 30.0
    trailing_logs: int = 10_240
    primary_grace_s: float = 2.0
    check_command: CheckCommand = accept_any
    is_key_write: Callable[[bytes], bool] = lambda _: False
    remembered_cluster: Callable[[], str] = str
    """Returns the ID of the cluster that gossip remembers for this server, or an empty string."""


class ConsensusRole:
    """One server of the replicated log."""

    name = "consensus"

    def __init__(
        self,
        identity: Identity,
        settings: ConsensusSettings,
        gossip: MemberWatch,
        connector: Connector,
        rng: random.Random,
        hint: Hint | None = None,
    ) -> None:
        self._identity = identity
        self._settings = settings
        self._check = StoreCheck(settings.directory) if settings.directory is not None else None
        """Checks the log on disk for corruption, in a child process."""
        if self._check is not None:
            self._check.before_start()
        store, snapshots = _open(settings.directory, identity.id)
        book = AddressBook(lambda: self.consensus.core.configuration)
        self._peers = Peers(identity, book, lambda: self.consensus.core.id, connector, rng)
        self.consensus = Consensus(
            node_id=identity.id,
            store=store,
            snapshots=snapshots,
            timing=settings.timing,
            transport=self._peers,
            options=Options(trailing_logs=settings.trailing_logs, max_delay_s=MAX_DELAY_S),
            limits=Limits(
                snapshot_threshold=settings.snapshot_threshold,
                snapshot_interval_s=settings.snapshot_interval_s,
                primary_grace_s=settings.primary_grace_s,
            ),
            random=rng,
            is_key_write=settings.is_key_write,
            hint=hint,
        )
        self._peers.cluster_id = lambda: self.consensus.core.cluster_id
        self._peers.lost = self.consensus.core.unreachable
        self._servers = Servers(gossip, identity, book, rng)
        self._peers.by_gossip = self._servers.node_ids
        self.ticket_check = self._peers.ticket_check
        """Verifies that a caller is a server, by the secret (ticket) that its call carries."""
        promises = Promises(
            self.consensus,
            settings.directory,
            settings.expect,
            was_admitted=settings.was_admitted,
            remembered_cluster=settings.remembered_cluster,
        )
        self._bootstrapper = Bootstrapper(
            consensus=self.consensus,
            promises=promises,
            peers=self._peers,
            expect=settings.expect,
            first_index=settings.first_index,
            own_address=settings.server_address,
            servers=self._servers,
            rng=rng,
        )
        hand_over = partial(self.consensus.transfer_leadership, timeout_s=2 * settings.timing.election_timeout_s)
        self._succession = Succession(self.consensus, self._peers.get_status_of, hand_over, elects=True)
        """Hands leadership to a healthier server when this one stops making progress."""
        membership = RaftMembership(self.consensus, self._peers)
        self.servicer = ConsensusServicer(self.consensus, membership, identity, settings.check_command, self._peers.tickets)
        self.servicer.process_id = hint.process_id if hint else ""
        self.servicer.election = self._election
        self.raft_servicer = RaftServicer(self.consensus, identity, promises, self._peers.check_version, settings.check_command)

    def build_fitness(self, gossip: GossipClient) -> Fitness:
        """Returns the component that finds this server's faults by comparing it with the other servers. The caller must run it."""
        self.servicer.fitness = Fitness(self.consensus, self._peers, gossip)
        return self.servicer.fitness

    def build_dev_merge(self, restart: Callable[[Sequence[str]], None]) -> DevMerge:
        """Returns the component that moves a dev agent to another cluster. The caller must run it."""
        return DevMerge(self._servers, self._peers, restart)

    @property
    def ready(self) -> bool:
        """Whether a leader is known."""
        return self.consensus.leadership.leader is not None

    async def start(self) -> None:
        """Starts a new cluster if the store is empty and this server is to start one alone."""
        if self._settings.expect == 1 and not self._settings.searches_first and not self.consensus.core.cluster_id:
            await self._bootstrapper.start_alone_now()

    async def run(self) -> None:
        unexpose_stats = expose_stats(self.name, self.stats)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._report_leaders(), name="consensus: report leaders")
                group.create_task(self._report_no_leader(), name="consensus: report a missing leader")
                group.create_task(self._record_metrics(), name="consensus: contact with a quorum")
                group.create_task(self._succession.run(), name="consensus: progress")
                group.create_task(self._peers.run(), name="consensus: peers")
                group.create_task(self._servers.run(), name="consensus: servers")
                group.create_task(self._watch_for_duplicate_id(), name="consensus: other processes of this node")
                if self._settings.expect != 1:
                    group.create_task(self._bootstrapper.run(), name="consensus: bootstrap")
                elif self._settings.searches_first:
                    group.create_task(
                        self._bootstrapper.start_alone_unless_cluster_exists(is_dev=self._settings.is_dev), name="consensus: bootstrap"
                    )
                if self._check is not None:
                    group.create_task(self._check.wait_for_result(), name="consensus: check of the log")
                await self.consensus.run()
        finally:
            if self._check is not None:
                self._check.stop()
            unexpose_stats()

    async def stop(self) -> None:
        """Does nothing: the store closes when ``run`` exits."""

    async def _record_metrics(self) -> None:
        """Periodically updates Consul's metrics for replication and for the last contact with a quorum, and republishes the read index in
        shared memory (the hint)."""
        consensus, core = self.consensus, self.consensus.core
        RAFT.watch("raft.applied_index", lambda: float(consensus.state_machines.applied_index))
        RAFT.watch("raft.last_index", lambda: float(core.log.last_index))
        RAFT.watch("raft.peers", lambda: float(len(core.configuration.members)))
        RAFT.watch("raft.leader.oldestLogAge", lambda: consensus.oldest_entry_age_s() * 1000)
        RAFT.watch("server.isLeader", lambda: float(core.term_confirmed))
        replication = Replication()
        while True:
            await next_beat(POLL_INTERVAL_S)
            consensus.publish_hint()  # a single voter has no heartbeats that would extend it
            replication.record(core.progress)
            age_s = consensus.quorum_contact_s()
            if age_s is not None:
                RAFT.observe("raft.leader.lastContact", age_s)

    async def _watch_for_duplicate_id(self) -> None:
        """Raises ``Conflict`` if this server runs on a copy of another server's data directory. Only gossip shows this. The original is the
        server whose address is in the Raft configuration; the other one must exit."""
        since = math.inf
        while True:
            await next_beat(POLL_INTERVAL_S)
            now, duplicate = asyncio.get_running_loop().time(), self._servers.duplicate()
            member = self.consensus.core.configuration.by_id.get(self.consensus.core.id)
            if duplicate is None or (member is not None and member.address == self._settings.server_address):
                since = math.inf
                continue
            since = min(since, now)
            if now - since > DUPLICATE_ID_LIMIT_S:
                raise Conflict(
                    f"server {duplicate.name} at {server_address(duplicate)} has the same ID as this node, {self._identity.id}: "
                    "one of the two runs on a copy of the other's data directory. A new server must start with an empty directory"
                )

    async def _report_leaders(self) -> None:
        """Logs each new leader, except this server: its own catalog logs that, once it has started the leader's duties."""
        elected = ""
        async for leadership in self.consensus.watch_leadership():
            if leadership.leader_name and leadership.leader_name != elected:
                elected = leadership.leader_name
                if elected != self._identity.name:
                    log.info("New leader elected: %s", elected, extra={"term": leadership.term})

    async def _report_no_leader(self) -> None:
        """Logs why there is no leader, once that has lasted longer than an election. Without a cluster, the bootstrapper does so."""
        core, timing, clock = self.consensus.core, self._settings.timing, asyncio.get_running_loop().time
        waiting, since = WaitLog(logging.WARNING), clock()
        while True:
            await next_beat(POLL_INTERVAL_S)
            if self.ready or not core.cluster_id:
                since = clock()
            elif clock() - since > 2 * (timing.heartbeat_timeout_s + timing.election_timeout_s):
                waiting.report(f"no cluster leader: {why_no_leader(core.configuration, core.id, self._servers.node_ids())}")

    def _election(self) -> Election | None:
        """Returns the election details with which ``rostra status`` explains a missing leader, or None if there is a leader."""
        if self.ready:
            return None
        core, others = self.consensus.core, self._servers.others()
        return Election(
            voters=[each for each in configuration_to_proto(core.configuration).members if each.suffrage == SUFFRAGE_VOTER],
            last_log_term=core.log.last_term,
            last_log_index=core.log.last_index,
            bootstrap="" if core.cluster_id else self._bootstrapper.waiting_reason,
            expected_servers=min(max([self._settings.expect, *(each.expect for each in others)]), MAX_UINT32),
            found_servers=1 + len(others),
        )

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"raft": self.consensus.stats()}


def _open(directory: Path | None, node_id: str) -> tuple[Store, SnapshotStore]:
    if directory is None:
        return MemoryStore(), MemorySnapshots()
    try:
        store, snapshots = DiskStore(directory), FileSnapshots(directory / SNAPSHOTS)
    except StorageDamaged as error:
        raise corruption_error(directory, str(error)) from None
    for path in (directory.parent / "raft" / FILE, directory / FILE):  # the first is Consul's location
        recover_from_file(path, store, snapshots, node_id)
    return store, snapshots
