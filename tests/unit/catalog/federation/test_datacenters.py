"""The datacenters that the WAN pool shows, in which order, and the requests that are forwarded to them."""

import asyncio
import random
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from grpc import aio
from msgspec.structs import replace

from rostra.catalog.federation.datacenters import DatacenterRouter, by_distance, in_any_datacenter, stream_in_any_datacenter
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.status import error_from_rpc
from rostra.errors import BadRequest, NoPath
from rostra.v1 import catalog_pb2, catalog_pb2_grpc, common_pb2, snapshot_pb2, snapshot_pb2_grpc
from rostra.version import VERSION

from ..conftest import stop


def server(name: str, status: MemberStatus = MemberStatus.ALIVE, role: str = "rostra", **tags: str) -> Member:
    return Member(name, "10.0.0.1", 8302, {"role": role, "dc": name.rpartition(".")[2], "port": "8300", **tags}, status, 1)


def at(seconds: float) -> Coordinate:
    return Coordinate(vector=(seconds, *[0.0] * 7), height=0.0)


COORDINATES = {"a.dc1": at(0), "b.far": at(0.3), "c.far": at(0.05), "d.far": at(0.01), "e.near": at(0.1), "z.dc1": at(9)}


def names(own: str, node: str, members: list[Member], coordinates: dict[str, Coordinate]) -> list[str]:
    return [each.name for each in by_distance(own, node, members, coordinates)]


def test_the_own_datacenter_is_first_and_the_others_come_by_their_median_round_trip() -> None:
    members = [server(name) for name in ("b.far", "c.far", "d.far", "e.near", "a.dc1", "z.dc1", "x.unknown")]
    assert names("dc1", "a.dc1", members, COORDINATES) == ["dc1", "far", "near", "unknown"]


def test_without_a_coordinate_of_our_own_the_order_is_by_name() -> None:
    assert names("dc1", "new.dc1", [server("e.near"), server("b.far")], COORDINATES) == ["dc1", "far", "near"]


def test_a_failed_datacenter_is_listed_last_and_one_that_left_is_not_listed() -> None:
    members = [server("b.far", MemberStatus.FAILED), server("e.near", MemberStatus.LEFT), server("c.consul", role="consul")]
    assert names("dc1", "a.dc1", [*members, server("x.unknown")], COORDINATES) == ["dc1", "unknown", "far"]


def test_each_comes_with_the_server_ports_of_those_that_are_alive() -> None:
    members = [server("b.far"), server("a.dc1"), server("c.far", MemberStatus.FAILED)]
    assert [(each.name, each.servers) for each in by_distance("dc1", "a.dc1", members, {})] == [
        ("dc1", ["10.0.0.1:8300"]),
        ("far", ["10.0.0.1:8300"]),
    ]


def test_an_old_server_is_not_used_while_its_datacenter_has_another() -> None:
    members = [server("b.far", build="0.11.0"), replace(server("c.far", build="0.12.0"), address="10.0.0.2")]
    assert by_distance("dc1", "a.dc1", members, {})[1].servers == ["10.0.0.2:8300"]


@pytest.mark.parametrize(
    ("status", "text"),
    [
        (MemberStatus.ALIVE, f"No path to datacenter: server b.dc2 runs rostra 0.11.0, and rostra {VERSION} works only with 0.12 or later"),
        (MemberStatus.FAILED, "No path to datacenter"),
    ],
)
async def test_there_is_no_path_to_an_old_datacenter(status: MemberStatus, text: str) -> None:
    """Failover, retries and the HTTP API then treat it like any datacenter that cannot be reached."""
    wan, connect = Wan(), Mock()
    wan.list_members = AsyncMock(return_value=([server("a.dc1"), server("b.dc2", status, build="0.11.0")], True))
    router = DatacenterRouter(Identity("a", "", "dc1"), wan, connect, random.Random(1))
    with pytest.raises(NoPath) as refusal:
        await anext(router.forward_stream(Mock(), "dc2", snapshot_pb2.SaveSnapshotRequest()))
    assert (str(refusal.value), connect.called) == (text, False)


class Wan:
    """The WAN pool of a server in dc1 and one in dc2."""

    async def list_members(self, pool: str = "") -> tuple[Sequence[Member], bool]:
        return [server("a.dc1"), server("b.dc2")], True

    async def list_coordinates(self, pool: str = "") -> Mapping[str, Coordinate]:
        return {}


class Servers(catalog_pb2_grpc.CatalogServiceServicer, snapshot_pb2_grpc.SnapshotServiceServicer):
    """A server of two services, which answers with the name of its datacenter."""

    def __init__(self, datacenter: str, others: Mapping[str, aio.Channel]) -> None:
        self.name = datacenter
        self.datacenters = DatacenterRouter(
            Identity("a", "", datacenter), Wan(), lambda _, datacenter: others[datacenter], random.Random(1)
        )

    @in_any_datacenter(catalog_pb2_grpc.CatalogServiceStub)
    async def HandOverLeadership(self, request: Any, context: Any) -> catalog_pb2.HandOverLeadershipResponse:  # noqa: N802 (the name in the contract)
        if request.node_id:
            raise BadRequest(f"{self.name} refuses", field="node_id")
        return catalog_pb2.HandOverLeadershipResponse(leader=self.name)

    @stream_in_any_datacenter(snapshot_pb2_grpc.SnapshotServiceStub)
    async def SaveSnapshot(self, request: Any, context: Any) -> AsyncIterator[snapshot_pb2.SaveSnapshotResponse]:  # noqa: N802
        yield snapshot_pb2.SaveSnapshotResponse(data=self.name.encode())
        if request.consistency:
            raise BadRequest(f"{self.name} refuses", field="consistency")
        yield snapshot_pb2.SaveSnapshotResponse(data=b"end")


@pytest.fixture
async def dc1() -> AsyncIterator[aio.Channel]:
    """The channel to a server in dc1, which can reach one in dc2. That one takes no Watch stream, and is asked all the same."""
    tasks = []

    def start(datacenter: str, others: Mapping[str, aio.Channel]) -> aio.Channel:
        handlers, servers = Handlers(), Servers(datacenter, others)
        handlers.add(catalog_pb2_grpc.add_CatalogServiceServicer_to_server, servers)
        handlers.add(snapshot_pb2_grpc.add_SnapshotServiceServicer_to_server, servers)
        tasks.append(asyncio.create_task(servers.datacenters.run()))
        return InProcessChannel(handlers, verify=True)

    yield start("dc1", {"dc2": start("dc2", {})})
    for task in tasks:
        await stop(task)


@pytest.mark.parametrize(("asked", "responses"), [("", "dc1"), ("DC1", "dc1"), ("dc2", "dc2")])
async def test_a_server_of_the_named_datacenter_answers_calls_and_streams(dc1: aio.Channel, asked: str, responses: str) -> None:
    header = common_pb2.RequestHeader(datacenter=asked)
    catalog, snapshots = catalog_pb2_grpc.CatalogServiceStub(dc1), snapshot_pb2_grpc.SnapshotServiceStub(dc1)
    response = await catalog.HandOverLeadership(catalog_pb2.HandOverLeadershipRequest(header=header))
    assert response.leader == responses
    saved = snapshots.SaveSnapshot(snapshot_pb2.SaveSnapshotRequest(header=header))
    assert [part.data async for part in saved] == [responses.encode(), b"end"]


async def test_errors_of_the_other_datacenter_come_back_as_they_were(dc1: aio.Channel) -> None:
    catalog, snapshots = catalog_pb2_grpc.CatalogServiceStub(dc1), snapshot_pb2_grpc.SnapshotServiceStub(dc1)
    for datacenter, expected in (("dc2", BadRequest), ("dc9", NoPath)):
        header = common_pb2.RequestHeader(datacenter=datacenter)
        with pytest.raises(aio.AioRpcError) as refused:
            await catalog.HandOverLeadership(catalog_pb2.HandOverLeadershipRequest(header=header, node_id="x"))
        assert type(error_from_rpc(refused.value)) is expected
        with pytest.raises(aio.AioRpcError) as broken:
            async for _ in snapshots.SaveSnapshot(snapshot_pb2.SaveSnapshotRequest(header=header, consistency=1)):
                pass
        assert type(error_from_rpc(broken.value)) is expected
