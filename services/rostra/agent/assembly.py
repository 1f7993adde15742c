"""The objects that the builders of the roles share."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct, field

from rostra.common.listening import OWN_PORTS, Ports
from rostra.common.model.catalog import NO_SEGMENT, Node, locality_of
from rostra.common.model.servers import tagged_addresses
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.rates import Rates

if TYPE_CHECKING:  # a process without views does not import them
    from rostra.agent.config import Settings
    from rostra.agent.control import Control
    from rostra.agent.folder import DataFolder
    from rostra.agent.process import Role
    from rostra.agent.replica.agent_servicer import ReplicaAgent
    from rostra.agent.tls.lifetimes import Lifetime
    from rostra.agent.tokens import AgentTokens
    from rostra.agent.upstream.datacenters import DatacenterViews
    from rostra.agent.upstream.members import RaftSource, ServersByGossip
    from rostra.agent.vitals import Measure
    from rostra.agent.wiring import Wiring
    from rostra.common.model.consensus import NearLog
    from rostra.common.model.identity import Identity
    from rostra.common.model.selections import NearLists
    from rostra.common.model.small_reads import NearReads
    from rostra.common.rpc.handlers import Handlers
    from rostra.consensus.service.engine import Engine
    from rostra.views.hub import Hub
    from rostra.views.reader import CatalogWriter, NearTopics
    from rostra.views.servers import Servers


class SecretFiles(Protocol):
    """Passwords and certificates that a reload reads again."""

    @property
    def lifetimes(self) -> Sequence[Lifetime]: ...

    def prepare(self) -> Callable[[], Sequence[str]]: ...


class Assembly(Struct):
    """State of the composition. Each builder reads it and appends its role to ``parts``."""

    settings: Settings
    identity: Identity
    wiring: Wiring
    control: Control
    folder: DataFolder | None
    node_enforces: bool = False
    """This process lacks the ``acl`` block, but the gossip role of its node enforces access control."""
    rng: random.Random = field(default_factory=random.Random)
    rates: Rates = field(default_factory=Rates)
    value_bytes: int = 0
    """``limits.kv_max_value_size``, as the last reload has set it."""
    parts: list[Role] = field(default_factory=list)
    measures: dict[str, Measure] = field(default_factory=dict)
    """What ``rostra.agent.vitals`` judges, by the kind of trouble."""
    first_tags: Mapping[str, Mapping[str, str]] = {}
    """Further tags with which this node joins a pool, by its name."""
    restart_flags: Sequence[str] = ()
    """If set, the process restarts with these additional flags after it has stopped."""
    near_log: NearLog | None = None
    """The log in this process."""
    engine: Engine | None = None
    """Consensus in this process, also on etcd."""
    etcd_files: SecretFiles | None = None
    servers_by_gossip: ServersByGossip | None = None
    """The servers of a client agent. The builder of the views creates it, unless a simulation has set its own."""
    replica: ReplicaAgent | None = None
    """None if this process belongs to a node."""
    catalog_writer: CatalogWriter | None = None
    catalog_topics: NearTopics | None = None
    link_methods: Callable[[], Handlers] | None = None
    """Returns the methods that the catalog in this process serves to linked clusters."""
    catalog_lists: NearLists | None = None
    catalog_reads: NearReads | None = None
    is_catalog_closed: Callable[[], bool] = lambda: False
    """Whether the catalog in this process refuses everything, because it lacks the ``acl`` block."""
    hub: Hub | None = None
    servers: Servers | None = None
    raft: RaftSource | None = None
    """None if this process has no gateway."""
    datacenters: DatacenterViews | None = None
    tokens: AgentTokens | None = None
    """The agent's own tokens; None: this process has no ``acl`` block."""

    @property
    def path(self) -> Path | None:
        """The data folder; None if nothing is stored."""
        return self.folder.path if self.folder is not None else None

    def ports(self, role: str) -> Ports:
        """What opens the ports of a role for clients."""
        return self.folder.ports(role) if self.folder is not None else OWN_PORTS

    def gossip(self) -> GossipClient:
        return GossipClient(self.wiring.channel("gossip"))

    def node_record(self) -> Node:
        """Returns the node as it registers itself in the catalog."""
        settings, identity = self.settings, self.identity
        return Node(
            name=identity.name,
            address=identity.address,
            id=identity.id,
            tagged_addresses=tagged_addresses(identity.address, identity.wan_address) | settings.addresses.tagged,
            meta={**NO_SEGMENT, **settings.identity.node_meta},
            locality=locality_of(settings.identity.region, settings.identity.zone),
        )
