"""Configuration of autopilot, and the health of the servers (https://developer.hashicorp.com/consul/api-docs/operator/autopilot)."""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import EXPECT_TAG

NOT_A_MEMBER: Final = "it is not a gossip member"
REJOINED: Final = "this is its old entry; it has rejoined with a new ID"
"""Two reasons why a server is unhealthy. The second applies if a live server has the same name, as after the loss of its data."""


class AutopilotConfiguration(Struct, frozen=True):
    """Consul's ``autopilot`` keys. The indexes are 0 until the configuration is first written.

    The two tags belong to Consul Enterprise. They have no effect, and are stored for clients that read back what they have written."""

    cleanup_dead_servers: bool = True
    last_contact_threshold_s: float = 0.2
    max_trailing_logs: int = 250
    min_quorum: int = 0
    server_stabilization_time_s: float = 10.0
    create_index: int = 0
    modify_index: int = 0
    redundancy_zone_tag: str = ""
    upgrade_version_tag: str = ""


class AutopilotChange(Struct, frozen=True):
    """Replaces the configuration. If ``only_at_index`` is set, it does so only if the configuration was last written at that index."""

    configuration: AutopilotConfiguration
    only_at_index: int | None = None


class AutopilotServer(Struct, frozen=True):
    """One server as the leader sees it. ``last_contact_ms`` is None if the leader never heard from it. ``stable_since_ns`` is a Unix time.
    ``reason`` says why it is not healthy."""

    id: str
    name: str
    address: str
    serf_status: str
    version: str
    leader: bool
    voter: bool
    last_contact_ms: int | None
    last_term: int
    last_index: int
    healthy: bool
    stable_since_ns: int
    reason: str = ""


class AutopilotState(Struct, frozen=True):
    """The health of all ``servers``, in order of name. ``failure_tolerance`` servers may fail without an outage."""

    configuration: AutopilotConfiguration
    servers: Sequence[AutopilotServer]
    failure_tolerance: int

    @property
    def healthy(self) -> bool:
        """Whether there are servers, and all are healthy."""
        return bool(self.servers) and all(server.healthy for server in self.servers)

    def expected_voters(self, in_gossip: Iterable[Member]) -> int:
        """Returns how many voters the cluster should have, or 0 if that is not configured.

        This is ``min_quorum`` if it is set, and otherwise the largest ``bootstrap_expect`` among this cluster's live servers.
        ``min_quorum`` takes precedence, because it can be changed without a restart.
        """
        own = {server.id for server in self.servers}
        tags = (each.tags.get(EXPECT_TAG, "") for each in in_gossip if each.status is MemberStatus.ALIVE and each.tags.get("id") in own)
        return self.configuration.min_quorum or max((int(tag) for tag in tags if tag.isdecimal() and len(tag) < 10), default=0)
