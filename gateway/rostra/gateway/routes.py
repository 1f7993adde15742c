"""Builds the route table from all endpoint packages. Routing, permission checks, the ``Allow`` header and the API description use it.

https://developer.hashicorp.com/consul/api-docs lists the endpoints.
"""

from typing import Final

from rostra.gateway.api import agent, discovery
from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.base.route import LateRoutes, Table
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
lazy from rostra.gateway.late_routes import late_routes

LATE_MODULES: Final = ("rostra.gateway.late_routes", "rostra.common.role_clients.snapshot")
LATE_PREFIXES: Final = ("/v1/openapi.", "/v1/kv-history", "/v1/operator/", "/v1/snapshot", "/v1/links", "/v1/console/")
"""The paths of ``late_routes``, besides ``/`` and ``ACL_PREFIXES``."""
ACL_PREFIXES: Final = ("/v1/acl/", "/v1/internal/acl/")


def build_table(backends: Backends, settings: GatewaySettings, traffic: Traffic | None = None) -> tuple[Table, Reads]:
    """Returns the route table, and the ``Reads`` object that serves reads from the views of this datacenter."""
    nodes = NodeCoordinates(backends.gossip, backends.catalog, backends.callers, backends.members_version, backends.catalog_version)
    reads = Reads(backends.reader, backends.lists, nodes, settings)
    context, table = EndpointContext(backends, settings, reads.query_slots, traffic or Traffic()), Table()
    catalog = CatalogRoutes(context, reads)
    table.add(discovery.routes(context, catalog))
    table.add(KeyEndpoints(context, catalog).routes())
    table.add(SessionEndpoints(context).routes(catalog))
    table.add(TransactionEndpoint(context).routes())
    table.add(QueryEndpoints(context).routes())
    table.add(CoordinateEndpoints(context, nodes).routes())
    table.add(StatusReads(context).routes())
    table.add(agent.routes(context))
    table.add_lazily(
        LateRoutes(LATE_PREFIXES + (ACL_PREFIXES if backends.acl else ()), LATE_MODULES, lambda: late_routes(context, nodes, table))
    )
    return table, reads
