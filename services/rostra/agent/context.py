"""The argument (``ProcessContext``) and the results (``Component``, ``Service``) of the functions in ``compose`` that build the roles.

A *part* is anything that the process starts, runs and stops. A *hint* is a change counter that a service publishes, so that a gateway can
detect a change without calling that service.
"""

import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from msgspec import Struct, field
from msgspec.structs import replace

from rostra.agent.directory import DataDirectory
from rostra.agent.process import Role
from rostra.agent.reloading import Reloader
from rostra.agent.tokens import AgentTokens
from rostra.agent.vitals import Measure
from rostra.agent.wiring import Wiring
from rostra.common.hints import CountReader, Hint, HintReader, Publishers
from rostra.common.listener.rates import Rates, RateSettings
from rostra.common.listener.who_may_call import SERVICES_BY_ROLE
from rostra.common.listener.write_queue import WriteQueue
from rostra.common.model.catalog import AGENT_META, Node, locality_of
from rostra.common.model.identity import Identity
from rostra.common.model.servers import tagged_addresses
from rostra.common.net.listening import OWN_PORTS, Ownership, Ports
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import Readiness
from rostra.config import Settings


class ProcessContext(Struct, frozen=True, kw_only=True):
    """The settings, identity and shared objects of a process. All are available before any service is built."""

    settings: Settings
    """The settings at startup. ``reloader`` provides later values."""
    reloader: Reloader
    identity: Identity
    wiring: Wiring
    """The gRPC channels to the roles, in this process or another one."""
    stop: Callable[..., None]
    """Stops the process. If flags are passed, it restarts with them."""
    directory: DataDirectory | None = None
    tokens: AgentTokens | None = None
    """None if this process has no ``acl`` block."""
    node_enforces: bool = False
    """Whether the node's gossip service enforces ACLs, although this process has no ``acl`` block."""
    rng: random.Random = field(default_factory=random.Random)
    rates: Rates = field(default_factory=Rates)
    """The request rate limits of this process."""
    publishers: Publishers = field(default_factory=Publishers)
    """Tracks which process of the node may publish each role's hint."""

    def __post_init__(self) -> None:
        self.rates.writes = WriteQueue(self.settings.server.rpc_hold_timeout_s, self.identity.datacenter)
        self.rates.configure(self._rate_settings(self.settings))
        self.reloader.register(self._rate_settings, apply=self.rates.configure)
        if self.tokens is not None:
            self.reloader.register(lambda new: new.acl.tokens, prepare=self.tokens.prepare, always=True)

    @property
    def path(self) -> Path | None:
        """The data directory, or None if nothing is stored."""
        return self.directory.path if self.directory is not None else None

    @property
    def is_nodeless(self) -> bool:
        """Whether this process belongs to no node: it is a replica (DNS or gateway started with ``-servers``), or a gateway that has only
        ``-catalog``."""
        roles = self.settings.roles
        return roles.is_replica or ("gateway" in roles.run and not self.wiring.reaches("gossip") and not roles.catalog_by_gossip)

    def ports(self, role: str) -> Ports:
        """Returns the object that opens a service's ports for clients."""
        return self.directory.ports(role) if self.directory is not None else OWN_PORTS

    def own_hint(self, role: str) -> Hint:
        """Creates the change counter of a service in this process. Other processes can read it, unless the gateway runs in this one."""
        return Hint(role, None if self.wiring.is_here("gateway") else self.path, self.publishers, self.identity.id)

    def hint_of(self, role: str) -> HintReader | None:
        """Creates a reader for the read index of a service that may run in another process on this host. Otherwise returns None."""
        return HintReader(role, self.path, self.publishers) if self.path and self._may_share_hint(role) else None

    def count_of(self, role: str) -> CountReader | None:
        """Like ``hint_of``, for the service's count of changes."""
        return CountReader(role, self.path, self.publishers, self.identity.id) if self.path and self._may_share_hint(role) else None

    def _may_share_hint(self, role: str) -> bool:
        return not self.wiring.is_here(role) and (role != "consensus" or self.identity.server)

    def gossip(self) -> GossipClient:
        return GossipClient(self.wiring.channel("gossip"))

    def dns_token(self) -> str:
        return self.tokens.for_dns if self.tokens is not None else ""

    def node_record(self, settings: Settings) -> Node:
        """Returns the node's record for the catalog."""
        identity, addresses = self.identity, settings.addresses
        return Node(
            name=identity.name,
            address=identity.address,
            id=identity.id,
            tagged_addresses=addresses.additional | tagged_addresses(identity.address, identity.wan_address) | addresses.tagged,
            meta={**AGENT_META, **settings.identity.node_meta},
            locality=locality_of(settings.identity.region, settings.identity.zone),
        )

    def _rate_settings(self, settings: Settings) -> RateSettings:
        """Returns the limits of this process. ``rpc_rate`` applies to clients and watches, and ``request_limits`` to a catalog."""
        limits, runs, rates = settings.limits, self.wiring.is_here, RateSettings()
        if runs("gateway") or runs("local"):
            rates = replace(rates, rpc_rate=limits.rpc_rate, rpc_max_burst=limits.rpc_max_burst)
        if runs("catalog"):
            rates = replace(rates, mode=limits.request_mode, read_rate=limits.read_rate, write_rate=limits.write_rate)
        return rates


class Component(Struct, frozen=True, kw_only=True):
    """The result of a builder."""

    parts: Sequence[Role] = ()
    """The parts that the process runs, in start order."""
    handlers: Handlers = field(default_factory=Handlers)
    """The gRPC methods that the component serves."""
    measures: Mapping[str, Measure] = {}
    """Functions that measure how long something is overdue, by kind of problem. ``rostra.agent.vitals`` reports the delays that persist."""


class Service[R: Role](Component, frozen=True, kw_only=True):
    """A component that runs a service. ``role`` is the part that implements it."""

    role: R
    hint: Hint | None = None
    """The service's change counter, for a gateway in this process."""


def combine(*components: Component | None) -> Component:
    """Merges the components into one, in the given order, and skips None."""
    present = [each for each in components if each is not None]
    return Component(
        parts=tuple(part for each in present for part in each.parts),
        handlers=Handlers({path: method for each in present for path, method in each.handlers.methods.items()}),
        measures={kind: measure for each in present for kind, measure in each.measures.items()},
    )


def readiness_of(*services: Service[Role] | None) -> Readiness:
    """Returns a readiness function for each gRPC service of these roles, for use by gRPC health checks."""
    roles = [each.role for each in services if each is not None]
    return {f"rostra.v1.{name}": partial(getattr, role, "ready") for role in roles for name in SERVICES_BY_ROLE[role.name]}


def socket_ownership(settings: Settings) -> Ownership:
    """Returns user, group and mode of the unix sockets for clients. By default only their owner can use them."""
    addresses = settings.addresses
    return Ownership.of(addresses.socket_user, addresses.socket_group, addresses.socket_mode or "0600")
