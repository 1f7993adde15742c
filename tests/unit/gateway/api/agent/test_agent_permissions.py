"""What the gateway answers from gossip, with access control."""

import base64
from typing import Any
from unittest.mock import MagicMock

import msgspec
import pytest

from rostra.common.model.coordinates import Coordinate
from rostra.common.model.members import Member, MemberStatus
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.errors import PermissionDenied
from rostra.gateway.api.agent.agent import AgentEndpoints
from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.operator.coordinates import CoordinateEndpoints
from rostra.gateway.api.operator.keyring import KeyringEndpoints
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.response import FILTERED, HttpError, HttpResponse
from rostra.gateway.reads.reads import QuerySlots
from rostra.gateway.settings import GatewaySettings
from tests.unit.views.access.known_tokens import callers_of

from ...small_hub import SmallDatacenters, SmallGossip, SmallHub

RULES = {
    "all": 'node_prefix "" { policy = "read" }\nkeyring = "write"',
    "db": 'node_prefix "" { policy = "read" }\nnode "Web" { policy = "deny" }\nkeyring = "read"',
    "none": 'operator = "write"',
}
SETTINGS = GatewaySettings(node_name="n1")
HERE = Coordinate()


class Catalog:
    """The coordinates of nodes without an agent, as the catalog shows them to each token."""

    async def list_node_coordinates(self, timeout_s: float, *, stored_only: bool) -> dict[str, Coordinate]:
        return {"ext": HERE} if TOKEN.get() == "all" else {}


class World:
    def __init__(self) -> None:
        callers, _ = callers_of(RULES)
        gossip: Any = SmallGossip()
        gossip.pools["lan"] = [Member(name, "127.0.0.1", 8301, {}, MemberStatus.ALIVE, 1) for name in ("Web", "n1")]
        gossip.coordinates = {"Web": HERE, "n1": HERE}
        catalog: Any = Catalog()
        datacenters: Any = SmallDatacenters()
        self.gossip = gossip
        backends = MagicMock(gossip=gossip, reader=SmallHub(), datacenters=datacenters, callers=callers, authorize=None)
        context = EndpointContext(backends, SETTINGS, QuerySlots(10))
        self.agent = AgentEndpoints(context)
        self.keyring = {route.method: route.handle for route in KeyringEndpoints(context).routes()}
        self.coordinates = CoordinateEndpoints(context, NodeCoordinates(gossip, catalog, callers))


@pytest.fixture
def world() -> World:
    return World()


def request(tail: str = "", query: str = "", body: bytes = b"") -> Request:
    return Request(tail=tail, parameters=Parameters(query), body=body)


def names(response: HttpResponse, field: str) -> list[str]:
    return [each[field] for each in msgspec.json.decode(response.body)]


async def test_members_and_coordinates_are_those_that_the_token_may_read(world: World) -> None:
    for secret, members, coordinates in (
        ("all", ["Web", "n1"], ["Web", "ext", "n1"]),
        ("db", ["n1"], ["n1"]),
        ("none", [], []),
        ("", [], []),
    ):
        with acting_for(secret):
            shown = await world.agent.members(request())
            assert (names(shown, "Name"), FILTERED in shown.headers) == (members, secret != "all")
            found = await world.coordinates.nodes(request())
            assert (names(found, "Node"), FILTERED in found.headers) == (coordinates, secret != "all")


async def test_one_coordinate_needs_the_right_whatever_the_case_of_its_name(world: World) -> None:
    with acting_for("all"):
        assert names(await world.coordinates.node(request("web")), "Node") == ["Web"]
    with acting_for("db"):
        assert names(await world.coordinates.node(request("N1")), "Node") == ["n1"]
        assert (await world.coordinates.node(request("web"))).status == 404
        with pytest.raises(PermissionDenied):
            await world.coordinates.node(request("Web"))


async def test_the_keyring_is_refused_with_the_texts_of_consul(world: World) -> None:
    body = b'{"Key":"%s"}' % base64.b64encode(bytes(16))
    for secret, may_read, may_write in (("all", True, True), ("db", True, False), ("none", False, False), ("", False, False)):
        with acting_for(secret):
            for endpoint, is_permitted, text in (
                (world.keyring["GET"], may_read, "Reading keyring denied by ACLs"),
                (world.keyring["POST"], may_write, "Modifying keyring denied due to ACLs"),
                (world.keyring["PUT"], may_write, "Modifying keyring denied due to ACLs"),
                (world.keyring["DELETE"], may_write, "Modifying keyring denied due to ACLs"),
            ):
                world.gossip.key_calls.clear()
                if is_permitted:
                    assert (await endpoint(request(body=body))).status == 200
                else:
                    with pytest.raises(HttpError, match=f"^{text}$") as refused:
                        await endpoint(request(body=body))
                    assert (refused.value.status, world.gossip.key_calls) == (500, [])
