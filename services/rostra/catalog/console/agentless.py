"""Counts the instances and sessions on virtual nodes, for the status report and the metrics.

Virtual nodes hold the records of applications that have no agent. The counts single out records that would outlive their application:
instances without a check, and sessions with neither a TTL nor a check.

The applications register at *gateway replicas*, gateway processes without an agent. An *unconfirmed* instance was restored from a backup,
and has had no heartbeat or registration since.
"""

import math
from typing import Final

from prometheus_client import Gauge

from rostra.catalog.agentless.node_view import CHUNK
from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.store.store import Store
from rostra.catalog.store.virtual_index import MAX_ACTIVE_CHECKS
from rostra.catalog.store.visibility import sees_service
from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide_instances
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.virtual_nodes import VIRTUAL_END, VIRTUAL_PREFIX
from rostra.common.rpc.pages import entries_after
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_CONNECTED, GATEWAY_PRESENCE_MISSING
from rostra.v1.console_pb2 import AgentlessCounts

_INSTANCES: Final = Gauge("rostra_catalog_agentless_instances", "Instances on virtual nodes. NaN until the catalog has caught up")
_UNCHECKED: Final = Gauge("rostra_catalog_agentless_unchecked_instances", "Instances on virtual nodes that have no health check")
_ENDLESS: Final = Gauge("rostra_catalog_agentless_endless_sessions", "Sessions on virtual nodes that have neither a TTL nor a check")
_UNCONFIRMED: Final = Gauge("rostra_catalog_agentless_unconfirmed_instances", "Restored instances on virtual nodes that await confirmation")
_REFUSED: Final = Gauge("rostra_catalog_agentless_refused_checks", "Checks on virtual nodes that are not run because of their target")
_FULL: Final = Gauge("rostra_catalog_agentless_limit_reached", "1 if a limit refuses new registrations at gateway replicas")
_DELAY: Final = Gauge(
    "rostra_catalog_agentless_heartbeat_delay_seconds", "How far the slowest gateway replica is behind; 0 up to 1.5 s. NaN if unknown"
)
_CONNECTED: Final = Gauge(
    "rostra_catalog_agentless_gateway_connected", "1 if a gateway replica is connected. NaN if unknown, or without instances"
)


async def count_agentless(store: Store, caller: Caller) -> AgentlessCounts:
    """Counts the records that the caller may read. Scans them only if some instances are hidden from the caller."""
    index, counts = store.virtual, AgentlessCounts()
    if may_hide_instances(caller):
        async for key, service in in_slices(entries_after(lambda key: store.services.after(key, CHUNK), (VIRTUAL_PREFIX, ""))):
            if key[0] >= VIRTUAL_END:
                break
            if key[0] in index.nodes and sees_service(caller, key[0], service.name):
                counts.instances += 1
                counts.unchecked_instances += key in index.unchecked
                counts.unconfirmed_instances += key in index.unconfirmed
    else:
        counts.instances = index.instances
        counts.unchecked_instances = len(index.unchecked)
        counts.unconfirmed_instances = len(index.unconfirmed)
    async for node, count in in_slices(list(store.sessions.never_expiring.items())):
        if node in index.nodes and caller.allows(Resource.SESSION, Level.READ, node):
            counts.endless_sessions += count
    return counts


def reached_limit(store: Store, limits: AgentlessSettings) -> str:
    """Returns the name of the limit that blocks new registrations, or an empty string. A limit of 0 disables the feature, and is never
    reached."""
    index = store.virtual
    if 0 < limits.max_instances <= index.instances:
        return f"agentless.max_instances ({limits.max_instances:,})"
    if 0 < limits.max_nodes <= len(index.nodes):
        return f"agentless.max_nodes ({limits.max_nodes:,})"
    if index.full_nodes:
        return f"of {MAX_ACTIVE_CHECKS:,} active checks on one node"
    return ""


def export_agentless(counts: AgentlessCounts | None) -> None:
    """Sets the metrics. None means that the counts are unknown."""
    _INSTANCES.set(math.nan if counts is None else counts.instances)
    _UNCHECKED.set(math.nan if counts is None else counts.unchecked_instances)
    _ENDLESS.set(math.nan if counts is None else counts.endless_sessions)
    _UNCONFIRMED.set(math.nan if counts is None else counts.unconfirmed_instances)
    _REFUSED.set(math.nan if counts is None else counts.refused_checks)
    _FULL.set(math.nan if counts is None else bool(counts.reached_limit))
    _DELAY.set(counts.heartbeats.delay_ms / 1000 if counts is not None and counts.HasField("heartbeats") else math.nan)
    known = {GATEWAY_PRESENCE_CONNECTED: 1.0, GATEWAY_PRESENCE_MISSING: 0.0}
    _CONNECTED.set(math.nan if counts is None else known.get(counts.gateways, math.nan))


export_agentless(None)  # a gauge starts at 0, also in a process that only imports the catalog
