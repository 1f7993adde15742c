"""Builds the parts of a replica, which is a DNS or gateway process without a node and without gossip.

A replica serves GossipService by reading the members from a server, and reports its own presence to the servers.
"""

from rostra.agent.compose.views import Views
from rostra.agent.context import Component, ProcessContext
from rostra.agent.control import Control
from rostra.agent.replica.gossip_servicer import ServersGossip
from rostra.agent.replica.readiness import Readiness
from rostra.agent.replica.reports import Reports
from rostra.agent.replica.servers import ServersOfReplica
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.role_clients.heartbeat_outbox import HeartbeatOutbox
from rostra.common.rpc.handlers import Handlers, refusing_the_rest
from rostra.v1 import event_pb2, event_pb2_grpc, gossip_pb2, gossip_pb2_grpc
from rostra.v1.common_pb2 import ConnectedReplica

NO_GOSSIP = "this gateway is a replica and does not participate in gossip: send this request to an agent"


def build(process: ProcessContext, views: Views, control: Control) -> Replica:
    identity, tokens, is_gateway = process.identity, process.tokens, process.wiring.is_here("gateway")

    def own_token() -> str:
        return (tokens.for_agent or tokens.for_dns) if tokens is not None else ""

    report = ConnectedReplica(name=identity.name, version=control.version, is_gateway=is_gateway)
    reports = Reports(report, AgentlessClient(views.servers), own_token, views.servers.hold_s)
    gossip, handlers = ServersGossip(views.servers, views.upstreams, own_token), Handlers()
    handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, refusing_the_rest(gossip_pb2, NO_GOSSIP, gossip))
    if is_gateway:
        handlers.add(event_pb2_grpc.add_EventServiceServicer_to_server, refusing_the_rest(event_pb2, NO_GOSSIP))
    if not isinstance(views.upstreams, ServersOfReplica):
        return Replica(parts=(reports,), handlers=handlers, outbox=reports.outbox)
    drain_s = process.settings.server.leave_drain_time_s
    readiness = Readiness(views.hub, views.upstreams, control.node.own.unready_parts, identity.datacenter, drain_s)
    return Replica(parts=(reports, readiness), handlers=handlers, outbox=reports.outbox, readiness=readiness)


class Replica(Component, frozen=True, kw_only=True):
    outbox: HeartbeatOutbox
    readiness: Readiness | None = None
    """Decides whether load balancers should use this process. None without ``-servers``."""
