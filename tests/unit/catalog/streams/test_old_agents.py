"""The catalog refuses a stream whose opening shows an agent older than 0.12, and announces its features to an agent of 0.12."""

import pytest

from rostra.common.role_clients.streams import BidiStream
from rostra.errors import NoLeader
from rostra.v1.catalog_stream_pb2 import WatchRequest, WriteRequest
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.version import VERSION

from ..conftest import World
from ..helpers import ID_1, member


def hello(role: str, protocol_max: int = 1) -> dict[str, object]:
    return {"protocol_min": 1, "protocol_max": protocol_max, "role": role, "node": {"name": "c1", "id": ID_1}}


def stream(world: World, opening: WatchRequest | WriteRequest) -> BidiStream:
    stub = CatalogStreamServiceStub(world.channel)
    return BidiStream(stub.Watch if isinstance(opening, WatchRequest) else stub.Write, opening)


async def test_an_old_agent_is_refused_with_both_versions_and_logged_once(world: World, caplog: pytest.LogCaptureFixture) -> None:
    reason = f"the dns of node c1 runs a rostra before 0.12, and rostra {VERSION} works only with 0.12 or later"
    for opening in (WatchRequest(hello=hello("dns")), WriteRequest(hello=hello("dns"))):
        with pytest.raises(NoLeader, match=reason):
            await stream(world, opening).__aenter__()
    assert [record.reason for record in caplog.records if record.message == "refusing an agent"] == [reason]


async def test_an_agent_that_only_gossip_shows_as_old_is_refused_until_it_is_upgraded(world: World) -> None:
    opening = WatchRequest(hello=hello("gateway"), packed_layout=1)
    world.gossip.change(member("c1", build="0.11.0"))
    await world.until(lambda: "c1" in world.role.members.members)
    with pytest.raises(NoLeader, match=r"before 0\.12"):
        await stream(world, opening).__aenter__()
    async with stream(world, WatchRequest(hello=hello("gateway", protocol_max=2), packed_layout=1)) as despite_its_old_tag:
        assert despite_its_old_tag.cluster_id
    world.gossip.change(member("c1", build="0.12.0"))
    await world.until(lambda: world.role.members.members["c1"].tags["build"] == "0.12.0")
    async with stream(world, opening) as opened:
        assert opened.cluster_id


@pytest.mark.parametrize(
    "opening",
    [
        WatchRequest(hello=hello("gateway"), packed_layout=1),
        WriteRequest(hello=hello("gateway"), takes_progress=True),
        WriteRequest(hello=hello("catalog")),
        WatchRequest(hello=hello("client")),
        WriteRequest(hello=hello("client")),
        WatchRequest(hello=hello("gateway", protocol_max=2)),
    ],
    ids=["0.12 watches", "0.12 writes", "0.12 compares ACL modes", "application watches", "application writes", "newer agent"],
)
async def test_other_openings_are_accepted(world: World, opening: WatchRequest | WriteRequest) -> None:
    async with stream(world, opening) as opened:
        assert opened.cluster_id


async def test_the_hello_has_everything_that_an_agent_of_0_12_checks(world: World) -> None:
    call = CatalogStreamServiceStub(world.channel).Watch()
    await call.write(WatchRequest(hello=hello("gateway"), packed_layout=1, datacenters=True))
    response = await call.read()
    call.cancel()
    flags = {"batches", "watches_tokens", "fresh_answers", "tells_changes", "finds_addresses", "marks_merged_deltas"}
    assert {field.name for field, _ in response.ListFields()} == {"hello", "datacenters", *flags}
    assert (response.hello.protocol_min, response.hello.protocol_max) == (1, 2)
    assert response.hello.access
