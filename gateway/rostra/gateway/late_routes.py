"""The routes that most agents never serve: operations, ACL management, the web console and the API description. A gateway loads them
together, when the first of them is requested."""

from collections.abc import Iterator

from rostra.gateway.api import acl
from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.base.route import Route, Table
from rostra.gateway.api.kv.history import HistoryEndpoints
from rostra.gateway.api.operator.autopilot import AutopilotEndpoints
from rostra.gateway.api.operator.keyring import KeyringEndpoints
from rostra.gateway.api.operator.links import LinkEndpoints
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.api.operator.raft import RaftOperator
from rostra.gateway.api.operator.secrets import SecretsEndpoints
from rostra.gateway.api.operator.snapshot import SnapshotEndpoints
from rostra.gateway.console.endpoints import ConsoleEndpoints
from rostra.gateway.openapi import DescriptionEndpoints


def late_routes(context: EndpointContext, nodes: NodeCoordinates, table: Table) -> Iterator[Route]:
    """Yields the routes. ``table`` is the table that will contain them."""
    yield from DescriptionEndpoints(table).routes()
    for group in HistoryEndpoints, KeyringEndpoints, SecretsEndpoints, RaftOperator, AutopilotEndpoints, SnapshotEndpoints, LinkEndpoints:
        yield from group(context).routes()
    yield from ConsoleEndpoints(context, nodes).routes()
    if context.backends.acl is not None:  # otherwise ``server/unserved`` handles these paths
        yield from acl.routes(context, context.backends.acl, table)
