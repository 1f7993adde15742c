"""The argument of the gateway's builder: the other services in the same process, which the gateway can call directly."""

from typing import TYPE_CHECKING

from msgspec import Struct, field

from rostra.agent.context import Service
from rostra.agent.control import Control
from rostra.common.model.dns_lookups import DnsLookups
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import Readiness

if TYPE_CHECKING:  # a process imports only its own services
    from rostra.agent.compose.consensus import Consensus
    from rostra.agent.compose.replica import Replica
    from rostra.agent.compose.views import Views
    from rostra.catalog.role import CatalogRole
    from rostra.gossip.role import GossipRole
    from rostra.local.role import LocalRole


class Colocated(Struct, frozen=True, kw_only=True):
    """The services in the gateway's process. A field is None if that service runs elsewhere."""

    views: Views
    control: Control
    gossip: Service[GossipRole] | None = None
    consensus: Consensus | None = None
    catalog: Service[CatalogRole] | None = None
    local: Service[LocalRole] | None = None
    replica: Replica | None = None
    dns: DnsLookups | None = None
    handlers: Handlers = field(default_factory=Handlers)
    """The gRPC methods of all these services."""
    readiness: Readiness = {}
