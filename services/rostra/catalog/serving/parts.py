"""The components of a catalog that its gRPC servicers share."""

from collections.abc import Callable

from msgspec import Struct

from rostra.catalog.audit.audit_log import AuditLog
from rostra.catalog.authorization.access_control import AccessControl
from rostra.catalog.authorization.token_topics import TokenTopics
from rostra.catalog.authorization.token_watches import TokenWatches
from rostra.catalog.driver.command_writer import CommandWriter
from rostra.catalog.driver.driver import CatalogDriver
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.catalog.driver.read_rounds import ReadRounds
from rostra.catalog.federation.datacenters import DatacenterRouter
from rostra.catalog.serving.leader_channel import LeaderChannel
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.identity import Identity
from rostra.views.outages import OutageRule


class CatalogParts(Struct, frozen=True, kw_only=True):
    """The shared components, which every servicer receives."""

    identity: Identity
    access: AccessControl
    """Resolves a request's token to its permissions."""
    audit: AuditLog
    """Records the writes of clients."""
    tokens: TokenTopics
    token_watches: TokenWatches
    driver: CatalogDriver
    """Applies the log, and holds the state."""
    reads: ReadRounds
    """Waits until the driver's state is fresh enough for a read."""
    outages: OutageRule
    """Fails the reads that wait for a change in an outage."""
    writes: CommandWriter
    """Proposes commands. It checks no permissions."""
    leadership: LeadershipWatch
    leader: LeaderChannel
    datacenters: DatacenterRouter
    cluster_secrets: Callable[[], ClusterSecrets | None] = lambda: None
    """Returns the cluster secrets (the CA and the gossip keys) for a backup, or None unless this is a secure cluster."""
    seal_to: str = ""
    """The setting ``backup.seal_to``: the public key to which backups are encrypted."""
