"""Counts what is registered on virtual nodes, and what would outlive its application."""

from __future__ import annotations

import math
from typing import Final

from prometheus_client import Gauge

from rostra.catalog.agentless.settings import MAX_ACTIVE_CHECKS, AgentlessSettings
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.visibility import sees_service
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.catalog import maintenance_check_id
from rostra.common.model.sessions import has_ttl
from rostra.common.model.virtual_nodes import VIRTUAL_END, VIRTUAL_PREFIX, is_unconfirmed, is_virtual
from rostra.common.rpc.time_slices import TimeSlice
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_CONNECTED, GATEWAY_PRESENCE_MISSING
from rostra.v1.console_pb2 import AgentlessCounts

_INSTANCES: Final = Gauge("rostra_catalog_agentless_instances", "Instances on virtual nodes. NaN until the catalog has caught up")
_UNCHECKED: Final = Gauge("rostra_catalog_agentless_unchecked_instances", "Instances on virtual nodes that have no health check")
_ENDLESS: Final = Gauge("rostra_catalog_agentless_endless_sessions", "Sessions on virtual nodes that have neither a TTL nor a check")
_UNCONFIRMED: Final = Gauge("rostra_catalog_agentless_unconfirmed_instances", "Restored instances on virtual nodes that await confirmation")
_REFUSED: Final = Gauge("rostra_catalog_agentless_refused_checks", "Checks on virtual nodes that are not run because of their target")
_FULL: Final = Gauge("rostra_catalog_agentless_limit_reached", "1 if a limit refuses new registrations at gateway replicas")
_CONNECTED: Final = Gauge(
    "rostra_catalog_agentless_gateway_connected", "1 if a gateway replica is connected. NaN if unknown, or without instances"
)


async def count_agentless(store: Store, caller: Caller) -> AgentlessCounts:
    """Counts the records that the caller may read."""
    counts, time_slice = AgentlessCounts(), TimeSlice()
    for node in filter(is_virtual, store.nodes.between(VIRTUAL_PREFIX, VIRTUAL_END)):
        for service in store.services_on(node.name):
            if sees_service(caller, node.name, service.name):
                checks = store.checks_of(node.name, fold(service.id))
                counts.instances += 1
                counts.unchecked_instances += all(check.check_id == maintenance_check_id(service.id) for check in checks)
                counts.unconfirmed_instances += any(map(is_unconfirmed, checks))
            if time_slice.is_over():
                await time_slice.next()
        if store.sessions.count_on(node.name) and caller.allows(Resource.SESSION, Level.READ, node.name):
            for session in store.sessions.on(node.name):
                counts.endless_sessions += not (session.node_checks or session.service_checks or has_ttl(session))
                if time_slice.is_over():
                    await time_slice.next()
    return counts


def reached_limit(store: Store, limits: AgentlessSettings) -> str:
    """Names the limit that refuses new registrations, if any. A limit of 0 disables the feature, and is never reached."""
    index = store.virtual
    if 0 < limits.max_instances <= index.instances:
        return f"agentless.max_instances ({limits.max_instances:,})"
    if 0 < limits.max_nodes <= len(index.nodes):
        return f"agentless.max_nodes ({limits.max_nodes:,})"
    if any(usage.active_checks >= MAX_ACTIVE_CHECKS for usage in index.nodes.values()):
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
    known = {GATEWAY_PRESENCE_CONNECTED: 1.0, GATEWAY_PRESENCE_MISSING: 0.0}
    _CONNECTED.set(math.nan if counts is None else known.get(counts.gateways, math.nan))


export_agentless(None)  # a gauge starts at 0, also in a process that only imports the catalog
