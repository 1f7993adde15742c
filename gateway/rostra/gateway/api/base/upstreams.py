"""The interfaces that the endpoints call: the views of this process, and the clients of ``rostra.common.role_clients``."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from rostra.common.access.operations import GossipOperation
from rostra.common.model.authorities import Authorities
from rostra.common.model.dns_lookups import DnsLookups
from rostra.common.model.election import Election
from rostra.common.model.members import Member
from rostra.common.model.processes import NodeProcess, RoleProcess
from rostra.common.model.servers import RaftSource
from rostra.common.model.sessions import Session
from rostra.common.model.small_reads import InProcessReads
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.agent import AgentClient
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.dns import DnsClient
from rostra.common.role_clients.events import EventClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.links import LinkClient
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.role_clients.queries import QueryClient
from rostra.common.role_clients.secrets import SecretsClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.role_clients.topic_lists import TopicListClient
from rostra.common.telemetry.consul_names import OtherMetrics
from rostra.gateway.api.base.remote_datacenters import Datacenters
from rostra.views.access.callers import Callers
from rostra.views.reader import BarrierReader, Writer

if TYPE_CHECKING:
    from rostra.common.role_clients.console import ConsoleClient
    from rostra.common.role_clients.snapshot import SnapshotClient

type Authorize = Callable[[GossipOperation, str], Awaitable[None]]
"""Checks with the catalog that the current task's token may perform an operation, on the named member if any. Raises
``PermissionDenied``."""


class OwnTokens(Protocol):
    """The secrets of the agent's own tokens. An empty string means the anonymous token."""

    @property
    def for_agent(self) -> str: ...

    @property
    def for_dns(self) -> str: ...

    @property
    def for_requests(self) -> str: ...

    def listen(self, changed: Callable[[], None]) -> object: ...


class Replica(Protocol):
    """A gateway that belongs to no node. It registers each client's services and sessions on a *virtual node*: a catalog node without an
    agent, one for each client address."""

    @property
    def member(self) -> Member:
        """This process, described as a gossip member although it is not one."""
        ...

    def note_client(self, peer: str, headers: Mapping[str, str]) -> None:
        """Selects the virtual node for the calls of the current task. Raises ``BadRequest`` for an invalid address."""
        ...

    async def create_session(self, session: Session) -> str | None:
        """Creates the session on that virtual node, and returns its ID. Returns None if the session must use a server's node instead."""
        ...

    async def server_node(self) -> str:
        """Returns the name of the server that this process uses now."""
        ...


class Backends(Struct, frozen=True, kw_only=True):
    """Everything that the endpoints call. ``catalog`` and the clients after it call the servers; their ``of`` method returns the client for
    another datacenter."""

    reader: BarrierReader
    writer: Writer
    datacenters: Datacenters
    agent: AgentClient
    events: EventClient
    gossip: GossipClient
    dns: DnsClient
    raft: RaftSource
    catalog: CatalogClient
    keys: KeyValueClient
    lists: TopicListClient
    maintenance: MaintenanceClient
    sessions: SessionClient
    queries: QueryClient
    console: ConsoleClient
    snapshots: SnapshotClient
    secrets: SecretsClient
    links: LinkClient | None = None
    """Manages links, which let one secure cluster read another."""
    in_process_reads: InProcessReads | None = None
    """Direct access to the catalog, if it runs in this process."""
    acl: AccessClient | None = None
    """None if this process has no ``acl`` block, and therefore no routes for access control."""
    callers: Callers | None = None
    """Resolves a token to its permissions."""
    members_version: Callable[[], object] = lambda: None
    """Returns a value that changes whenever the member list does, or None if that is unknown. ``Versions`` passes it to the routes."""
    local_version: Callable[..., object] = lambda *subjects: None
    """The same for the services of this node, and for the given subjects of the local role's hint."""
    leader_version: Callable[[], object] = lambda: None
    """The same for the leader."""
    peers_version: Callable[[], object] = lambda: None
    """The same for the peers of ``raft``."""
    raft_version: Callable[[], object] = lambda: None
    """The same for the leader and the configuration that this server's consensus has."""
    catalog_version: Callable[[], object] = lambda: None
    """The same for the result of any read of this server's catalog."""
    datacenters_version: Callable[[], object] = lambda: None
    """The same for the list of datacenters."""
    read_hint: Callable[[], object] = lambda: None
    """Returns the read index that consensus publishes on this host. While it returns None, every barrier for a default read needs a message
    to a server."""
    processes: Callable[[], Sequence[NodeProcess]] = tuple
    """Returns the processes of this node, from memory. It checks no permission."""
    server_roles: Callable[[str, str], Awaitable[Sequence[RoleProcess]]] | None = None
    """Queries the server with this name and address for its roles."""
    election: Callable[[Sequence[Member]], Awaitable[Election | None]] | None = None
    """Queries these servers, and the other voters that they name, to find out why there is no leader."""
    dns_lookups: DnsLookups | None = None
    tokens: OwnTokens | None = None
    """None if this process has no ``acl`` block."""
    replica: Replica | None = None
    """None if this gateway belongs to a node."""
    unreachable_reason: Callable[[], str] = lambda: ""
    """Returns why this process cannot reach a catalog, or an empty string if it can."""
    other_metrics: Callable[..., Awaitable[OtherMetrics]] | None = None
    """Fetches the metrics of the node's other processes."""
    authorities: Callable[[], Awaitable[Authorities]] | None = None
    """Returns the CA certificates that clients must trust. None if the cluster issues no certificates."""
    authorize: Authorize | None = None
    default_token: Callable[[], str] = lambda: ""
    """Returns the token of requests that have none."""
