"""Builds what takes the place of gossip and local in a replica, and in a gateway that has only ``-catalog``."""

from __future__ import annotations

from collections.abc import Callable

from rostra.agent.assembly import Assembly
from rostra.agent.replica.agent_servicer import NO_AGENT, NO_GOSSIP, ReplicaAgent, refusing_the_rest
from rostra.agent.replica.gossip_servicer import ServersGossip
from rostra.agent.replica.readiness import Readiness
from rostra.agent.replica.reports import Reports
from rostra.agent.replica.servers import ServersOfReplica
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.v1 import agent_pb2, agent_pb2_grpc, event_pb2, event_pb2_grpc, gossip_pb2, gossip_pb2_grpc
from rostra.v1.common_pb2 import ConnectedReplica
from rostra.views.upstreams import Upstreams


def servers_of_replica(assembly: Assembly) -> ServersOfReplica:
    """Returns the catalogs for the hub, which is built afterwards."""

    def is_served() -> bool:
        hub = assembly.hub
        return hub is not None and hub.connection is not None and hub.contact.known_leader

    settings, connector = assembly.settings, assembly.wiring.connector
    return ServersOfReplica(assembly.gossip(), assembly.identity, connector, settings.roles.servers, settings.ports.server, is_served)


def build_stand_ins(assembly: Assembly, upstreams: Upstreams) -> None:
    """Offers the services of the missing roles within the process, which is where the wiring leads for a role without an address."""
    wiring, hub, servers, tokens = assembly.wiring, assembly.hub, assembly.servers, assembly.tokens
    assert hub is not None
    assert servers is not None
    agent = ReplicaAgent(assembly.control, hub.callers, servers, assembly.settings.agentless.client_address)

    def own_token() -> str:
        return (tokens.for_agent or tokens.for_dns) if tokens is not None else ""

    report = ConnectedReplica(name=assembly.identity.name, version=assembly.control.version, is_gateway=wiring.is_here("gateway"))
    assembly.parts.append(Reports(report, AgentlessClient(servers), own_token))
    gossip = ServersGossip(servers, upstreams, own_token)
    wiring.handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, refusing_the_rest(gossip_pb2, NO_GOSSIP, gossip))
    assembly.replica = agent
    if wiring.is_here("gateway"):
        wiring.handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, refusing_the_rest(agent_pb2, NO_AGENT, agent))
        wiring.handlers.add(event_pb2_grpc.add_EventServiceServicer_to_server, refusing_the_rest(event_pb2, NO_GOSSIP))


def build_readiness(assembly: Assembly, on_drain: Callable[[], None]) -> None:
    hub, servers, drain_s = assembly.hub, assembly.servers_by_gossip, assembly.settings.server.leave_drain_time_s
    assert hub is not None
    assert isinstance(servers, ServersOfReplica)
    readiness = Readiness(hub, servers, assembly.parts, assembly.identity.datacenter, drain_s, on_drain)
    assembly.control.drain = readiness.drain
    assembly.control.is_in_service = lambda: readiness.ready
    assembly.parts.append(readiness)
