"""Assembles the consensus role for the etcd backend. The agent uses it instead of ``rostra.consensus.raft.role``."""

import asyncio
import logging
import random
import uuid
from collections.abc import Mapping

from msgspec import Struct

from rostra.common.model.identity import Identity
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.channels import Connector
from rostra.common.telemetry.metrics import expose_stats
from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.driver import EtcdConsensus
from rostra.consensus.etcd.health import Health
from rostra.consensus.etcd.keys import Keys, Server
from rostra.consensus.etcd.members import Members
from rostra.consensus.etcd.membership import EtcdMembership
from rostra.consensus.etcd.servers.pool import Gossip, Pool
from rostra.consensus.etcd.state import State
from rostra.consensus.etcd.troubles import report_troubles
from rostra.consensus.peers.peers import AddressBook, Peers
from rostra.consensus.service.fitness import Fitness
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.metrics import RAFT
from rostra.consensus.service.proposals import CheckCommand, accept_any
from rostra.consensus.service.servicer import ConsensusServicer
from rostra.consensus.service.succession import Succession
from rostra.version import COMMAND_LEVEL

log = logging.getLogger("rostra.consensus")


class EtcdSettings(Struct, frozen=True):
    """The settings of the etcd backend.

    - ``prefix``: the prefix of all keys in etcd. It ends with a slash.
    - ``server_address``: HOST:PORT at which the other servers reach this one.
    - ``has_join_addresses``: whether gossip has addresses to join.
    - ``first_index``: the first index of the log, if there is no log yet. A log that replaces another one continues its indexes.
    - ``compact``: after each snapshot, compact etcd's history up to the previous snapshot. This affects every user of the etcd cluster.
    - ``primary_grace_s``: how long a server without a working catalog leaves an election to the others.
    - ``check_command``: validates a command before it is proposed.
    - The other fields are Consul's Raft settings for snapshots, as in ``ConsensusSettings``.
    """

    prefix: str
    server_address: str = ""
    first_index: int = 1
    compact: bool = False
    snapshot_threshold: int = 16_384
    snapshot_interval_s: float = 30.0
    trailing_logs: int = 10_240
    primary_grace_s: float = 2.0
    check_command: CheckCommand = accept_any
    has_join_addresses: bool = False


class EtcdRole:
    """One server of the log in etcd."""

    name = "consensus"

    def __init__(
        self, identity: Identity, settings: EtcdSettings, members: Members, gossip: Gossip, connector: Connector, rng: random.Random
    ) -> None:
        self._identity = identity
        self._members = members
        self._health = Health(members)
        self._pool = Pool(gossip, identity.datacenter, rng, has_addresses=settings.has_join_addresses)
        own = Server(identity.id, uuid.uuid4().hex, identity.name, settings.server_address, COMMAND_LEVEL)
        state = State(Keys(settings.prefix), PeerId(own.node_id, own.process), COMMAND_LEVEL)
        self._peers = Peers(identity, AddressBook(lambda: state.configuration), lambda: state.id, connector, rng)
        self._peers.cluster_id = lambda: state.cluster_id
        self.consensus = EtcdConsensus(
            own,
            state,
            members,
            self._peers,
            self._pool,
            first_index=settings.first_index,
            limits=Limits(
                snapshot_threshold=settings.snapshot_threshold,
                snapshot_interval_s=settings.snapshot_interval_s,
                primary_grace_s=settings.primary_grace_s,
            ),
            trailing=settings.trailing_logs,
            compact=settings.compact,
            rng=rng,
        )
        self._succession = Succession(
            self.consensus, self._peers.get_status_of, lambda _: self.consensus.transfer_leadership(), elects=False
        )
        """Transfers leadership away from this server while it makes no progress."""
        membership = EtcdMembership(self.consensus, members, self._peers)
        self.servicer = ConsensusServicer(self.consensus, membership, identity, settings.check_command, self._peers.tickets)
        self.servicer.contacts = self.consensus.contacts.describe
        self.ticket_check = self._peers.ticket_check
        """Verifies tickets: the credentials with which servers prove to each other that they are servers."""

    def build_fitness(self, gossip: GossipClient) -> Fitness:
        """Returns the component that finds this server's faults by comparing it with the other servers. The caller must run it."""
        self.servicer.fitness = Fitness(self.consensus, self._peers, gossip)
        return self.servicer.fitness

    @property
    def ready(self) -> bool:
        """Whether a leader is known."""
        return self.consensus.leadership.leader is not None

    async def start(self) -> None:
        """Does nothing: the first server creates the cluster while it runs."""

    async def run(self) -> None:
        """Serves until cancelled."""
        consensus = self.consensus
        RAFT.watch("raft.applied_index", lambda: float(consensus.state_machines.applied_index))
        RAFT.watch("raft.last_index", lambda: float(consensus.view.log.last_index))
        RAFT.watch("raft.peers", lambda: float(len(consensus.view.servers)))
        RAFT.watch("server.isLeader", lambda: float(consensus.leadership.is_leader))
        unexpose_stats = expose_stats(self.name, self.stats)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._peers.run(), name="consensus: peers")
                tasks.create_task(self._succession.run(), name="consensus: progress")
                tasks.create_task(self._health.run(), name="etcd: health")
                tasks.create_task(self._pool.run(), name="etcd: servers in gossip")
                tasks.create_task(report_troubles(self._troubles), name="etcd: troubles")
                tasks.create_task(self._report_leaders(), name="consensus: report leaders")
                await consensus.run()
        finally:
            unexpose_stats()
            await self._members.close()

    async def stop(self) -> None:
        """Does nothing: ``run`` revokes the lease when it exits."""

    def _troubles(self) -> Mapping[str, str]:
        """Returns the persistent problems that ``rostra status`` shows, as a map from kind to details."""
        return self._health.troubles() | self.consensus.troubles()

    async def _report_leaders(self) -> None:
        """Logs each new leader, except this server: its own catalog logs that, when it has taken over the leader's work."""
        elected = ""
        async for leadership in self.consensus.watch_leadership():
            if leadership.leader_name and leadership.leader_name != elected:
                elected = leadership.leader_name
                if elected != self._identity.name:
                    log.info("New leader elected: %s", elected, extra={"term": leadership.term})

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns the sections of ``rostra info``."""
        return {"raft": self.consensus.stats(), "etcd": self._health.stats()}
