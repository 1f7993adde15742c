"""Builds the route table from all endpoint packages. Routing, permission checks, the ``Allow`` header and the API description use it.

https://developer.hashicorp.com/consul/api-docs lists the endpoints.
"""

from importlib import import_module
from typing import Any

from rostra.gateway.api import agent, discovery
from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.base.route import Route, Table
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.api.discovery.catalog import CatalogRoutes
from rostra.gateway.api.kv.keys import KeyEndpoints
from rostra.gateway.api.kv.sessions import SessionEndpoints
from rostra.gateway.api.kv.transactions import TransactionEndpoint
from rostra.gateway.api.operator.coordinates import CoordinateEndpoints
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.api.operator.status import StatusReads
from rostra.gateway.api.queries.queries import QueryEndpoints
from rostra.gateway.reads.reads import Reads
from rostra.gateway.settings import GatewaySettings
from rostra.gateway.traffic import Traffic
lazy from rostra.gateway.api.operator import autopilot, keyring, raft, secrets, snapshot


def build_table(backends: Backends, settings: GatewaySettings, traffic: Traffic | None = None) -> tuple[Table, Reads]:
    """Returns the route table, and the ``Reads`` object that serves reads from the views of this datacenter."""
    nodes = NodeCoordinates(backends.gossip, backends.catalog, backends.callers)
    reads = Reads(backends.reader, backends.lists, nodes, settings)
    context, table = EndpointContext(backends, settings, reads.query_slots, traffic or Traffic()), Table()
    catalog = CatalogRoutes(context, reads)
    table.add(discovery.routes(context, catalog))
    table.add(KeyEndpoints(context, catalog).routes())
    table.add(SessionEndpoints(context).routes(catalog))
    table.add(TransactionEndpoint(context).routes())
    table.add_lazily(r"/$|/v1/openapi\.", lambda: _module("openapi").DescriptionEndpoints(table).routes())
    table.add(QueryEndpoints(context).routes())
    table.add(CoordinateEndpoints(context, nodes).routes())
    table.add_lazily("/v1/(operator/)?kv-history", lambda: _module("api.kv.history").HistoryEndpoints(context).routes())
    table.add_lazily("/v1/operator/|/v1/snapshot", lambda: _operator_routes(context))
    table.add_lazily("/v1/links", lambda: _module("api.operator.links").LinkEndpoints(context).routes())
    table.add(StatusReads(context).routes())
    table.add(agent.routes(context))
    table.add_lazily("/v1/console/", lambda: _module("console.endpoints").ConsoleEndpoints(context, nodes).routes())
    if backends.acl is not None:  # otherwise ``server/unserved`` handles these paths
        table.add_lazily("/v1/acl/|/v1/internal/acl/", lambda: _module("api.acl").routes(context, backends.acl, table))
    return table, reads


def _operator_routes(context: EndpointContext) -> list[Route]:
    groups = keyring.KeyringEndpoints, secrets.SecretsEndpoints, raft.RaftOperator, autopilot.AutopilotEndpoints
    return [route for group in (*groups, snapshot.SnapshotEndpoints) for route in group(context).routes()]


def _module(name: str) -> Any:
    return import_module(f"rostra.gateway.{name}")
