"""The parts of a catalog that its servicers share."""

from __future__ import annotations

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


class CatalogParts(Struct, frozen=True, kw_only=True):
    """``reads`` waits until the state of ``driver`` is fresh enough for a read. ``writes`` proposes commands, and checks no permissions:
    ``access`` knows what a request may do. ``audit`` records the writes of clients."""

    identity: Identity
    access: AccessControl
    audit: AuditLog
    tokens: TokenTopics
    token_watches: TokenWatches
    driver: CatalogDriver
    reads: ReadRounds
    writes: CommandWriter
    leadership: LeadershipWatch
    leader: LeaderChannel
    datacenters: DatacenterRouter
    cluster_secrets: Callable[[], ClusterSecrets | None] = lambda: None
    """Returns the keys of the cluster, for a backup. None unless it is a secure cluster."""
    seal_to: str = ""
    """The setting ``backup.seal_to``."""
