"""Every method that a node itself answers on the public listener, from the contracts: a new method without a request here fails."""

import asyncio
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message import Message
from grpc import aio

from rostra.common.listener.who_may_call import SERVICES_BY_ROLE, ListenerKind, offered
from rostra.common.model.events import Event, encode_event
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.dns.core.settings import DnsSettings
from rostra.dns.explainer import Readers
from rostra.dns.role import DnsRole
from rostra.gateway.grpc_port.gossip_servicer import PublicGossip
from rostra.v1 import agent_pb2, agent_pb2_grpc, catalog_pb2, dns_pb2, dns_pb2_grpc, event_pb2, event_pb2_grpc, gossip_pb2, gossip_pb2_grpc
from rostra.views.reader import Reading
from tests.unit.agent.small_gossip_servicer import SmallGossip
from tests.unit.dns.support import Catalog, make_instance
from tests.unit.local.guarded_node import Node, guarded_node

pytestmark = pytest.mark.ci

SERVICES = {
    "AgentService": (agent_pb2, agent_pb2_grpc.AgentServiceStub),
    "EventService": (event_pb2, event_pb2_grpc.EventServiceStub),
    "GossipService": (gossip_pb2, gossip_pb2_grpc.GossipServiceStub),
    "DnsService": (dns_pb2, dns_pb2_grpc.DnsServiceStub),
}
METHODS = {
    method.name: method
    for name, (module, _) in SERVICES.items()
    for method in module.DESCRIPTOR.services_by_name[name].methods
    if f"/rostra.v1.{name}/{method.name}" in offered(ListenerKind.GRPC_PORT)
}

OPEN = {"Query": "the agent's token for DNS decides, as on the DNS port"}
"""The methods that need no right of the caller, and why."""

REQUESTS: dict[str, dict[str, Any]] = {
    "GetSelf": {},
    "GetHost": {},
    "RegisterService": {"service": {"name": "new"}},
    "DeregisterService": {"service_id": "w1"},
    "ListLocalServices": {},
    "WaitForLocalService": {"known": {"id": "w1"}},
    "RegisterCheck": {"check": {"name": "new", "definition": {"ttl_ms": 1000}}},
    "DeregisterCheck": {"check_id": "disk"},
    "ListLocalChecks": {},
    "ListRefusedEntries": {},
    "UpdateTtl": {"check_id": "disk", "status": catalog_pb2.HEALTH_STATUS_PASSING},
    "SetMaintenance": {"enable": True},
    "Join": {"addresses": ["n2"]},
    "Leave": {},
    "ForceLeave": {"name": "n2"},
    "Reload": {},
    "SetToken": {"type": "default", "secret": "new"},
    "StreamLogs": {"level": "trace"},
    "WatchEvents": {},
    "GetStatus": {},
    "ListMembers": {},
    "WatchMembers": {},
    "WatchUserEvents": {},
    "ListCoordinates": {},
    "Explain": {"service": "web"},
}
"""The requests that show or change something if the caller may."""


class VisibleToOne(Catalog):
    """A catalog that looks empty to all tokens but ``everything``."""

    async def read(self, *arguments: Any, **options: Any) -> Reading:
        return await (super() if TOKEN.get() == "everything" else Catalog()).read(*arguments, **options)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    async with guarded_node(tmp_path) as node:
        await node.log.receive(*encode_event(Event("00000000-0000-0000-0000-000000000001", "deploy")), 1)
        node.driver.refusals = lambda: [RefusedEntry("w1", "web"), RefusedEntry(check_id="disk")]
        yield node


@pytest.fixture
def channel(node: Node) -> InProcessChannel:
    roles, handlers = Handlers(), Handlers()
    roles.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, SmallGossip("n1", "n2"))
    gossip = PublicGossip(InProcessChannel(roles), node.callers, "n1")
    handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, gossip)
    handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, node.servicer)
    handlers.add(event_pb2_grpc.add_EventServiceServicer_to_server, node.events)
    catalog = VisibleToOne()
    catalog.add(make_instance(catalog.node("n1"), "web"))
    dns = DnsRole(catalog, DnsSettings(addresses=()), for_callers=Readers(catalog))
    handlers.add(dns_pb2_grpc.add_DnsServiceServicer_to_server, dns.servicer)
    return InProcessChannel(handlers, verify=True)


async def first_response(channel: InProcessChannel, method: str) -> Message:
    """Calls the method. Of a stream, returns the first message."""
    descriptor = METHODS[method]
    stub: Any = SERVICES[descriptor.containing_service.name][1]
    call = getattr(stub(channel), method)(descriptor.input_type._concrete_class(**REQUESTS[method]))
    if not descriptor.server_streaming:
        response: Message = await call
        return response
    reading = asyncio.ensure_future(call.read())
    if method == "StreamLogs":
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        logging.getLogger("rostra.agent").warning("a line")
    async with asyncio.timeout(60):
        return await reading


@pytest.mark.parametrize("method", sorted(METHODS.keys() - OPEN.keys()))
async def test_without_a_token_a_call_shows_and_changes_nothing(node: Node, channel: InProcessChannel, method: str) -> None:
    assert method in REQUESTS, "a new method needs a request here, or a reason in OPEN"
    before = node.state
    try:
        refused = await first_response(channel, method)
    except aio.AioRpcError as error:
        assert (error.code().name, str(error.details()).split(":")[0]) == ("PERMISSION_DENIED", "Permission denied")  # noqa: PT017
    else:
        assert not shows(refused)
    assert node.state == before
    with acting_for("everything"):
        response = await first_response(channel, method)
    assert shows(response) or node.state != before


def shows(response: Message) -> set[str]:
    """The fields of the response that say something about this node or others."""
    return {field.name for field, _ in response.ListFields()} - {"more", "settled", "may_hide"}


def test_all_public_services_of_the_agent_are_here() -> None:
    assert SERVICES.keys() == {*SERVICES_BY_ROLE["local"], *SERVICES_BY_ROLE["gossip"], *SERVICES_BY_ROLE["dns"]}
    assert OPEN.keys() <= METHODS.keys()
    assert not OPEN.keys() & REQUESTS.keys()
