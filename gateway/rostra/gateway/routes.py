"""Collects the routes of all folders. Routing, the guard, the ``Allow`` header and the API description read them.

https://developer.hashicorp.com/consul/api-docs lists the endpoints.
"""

from __future__ import annotations

from rostra.gateway import console
from rostra.gateway.api import acl, agent, discovery, kv, operator, queries
from rostra.gateway.api.base.route import Table
from rostra.gateway.api.base.subject import Context
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.api.discovery.all_datacenters import AllDatacenters
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.openapi import Pages
from rostra.gateway.reads.reads import Reads
from rostra.gateway.settings import GatewaySettings


def build_table(backends: Backends, settings: GatewaySettings) -> tuple[Table, Reads]:
    """The routes, and the reads that answer from the views of this datacenter."""
    nodes = NodeCoordinates(backends.gossip, backends.catalog, backends.callers)
    reads = Reads(backends.reader, nodes, settings)
    context, table = Context(backends, settings, reads.query_slots), Table()
    catalog = AllDatacenters(context, reads)
    table.add(discovery.routes(context, catalog))
    table.add(kv.routes(context, catalog))
    table.add(Pages(table).routes())
    table.add(queries.routes(context))
    table.add(operator.routes(context, nodes))
    table.add(agent.routes(context))
    table.add(console.routes(context, nodes))
    table.add(acl.routes(context, table))
    return table, reads
