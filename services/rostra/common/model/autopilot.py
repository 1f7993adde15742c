"""Configuration of autopilot, and the health of the servers (https://developer.hashicorp.com/consul/api-docs/operator/autopilot)."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct


class AutopilotConfiguration(Struct, frozen=True):
    """Consul's ``autopilot`` keys, without those of its enterprise edition. The indexes are 0 until the configuration is first written."""

    cleanup_dead_servers: bool = True
    last_contact_threshold_s: float = 0.2
    max_trailing_logs: int = 250
    min_quorum: int = 0
    server_stabilization_time_s: float = 10.0
    create_index: int = 0
    modify_index: int = 0


class AutopilotChange(Struct, frozen=True):
    """Replaces the configuration. If ``only_at_index`` is set, only if the configuration was last written at that index."""

    configuration: AutopilotConfiguration
    only_at_index: int | None = None


class AutopilotServer(Struct, frozen=True):
    """One server as the leader sees it. ``last_contact_ms`` is None if the leader never heard from it. ``stable_since_ns`` counts from
    1970. ``reason`` says why it is not healthy; a leader before version 0.3 gives none."""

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
