"""The records of servers that are members only while they have a lease."""

import asyncio
import uuid

import pytest

from rostra.catalog.admission.leases import may_store_record
from rostra.common.model.access import NoteMember
from rostra.common.model.consensus import Configuration, RaftMember
from rostra.common.model.identity import Identity
from rostra.errors import Conflict
from rostra.v1 import consensus_pb2
from tests.support.virtual_time import in_virtual_time

from ..acl.admitting import token_of
from ..acl.members import Raft, cluster, join, seen
from ..conftest import World

OWN = Identity(name="s1", id="id", datacenter="dc1", address="10.0.0.1", server=True)
KEPT_S, MINUTES_S = 300.0, 130.0


class Leases(Raft):
    """``names`` are the servers with a lease."""

    def configuration(self, request: consensus_pb2.GetConfigurationRequest) -> consensus_pb2.GetConfigurationResponse:
        response = super().configuration(request)
        response.engine = "etcd"
        return response


@pytest.mark.parametrize(
    ("leases", "is_taken", "may"),
    [
        ([("id", "own", "s1"), ("id2", "other", "s2")], True, True),
        ([("id2", "other", "s2")], False, False),
        ([("id", "heir", "s1")], True, False),
        ([("id", "own", "s1"), ("id2", "other", "S1")], True, False),
        ([("id", "own", "s1"), ("id2", "other", "S1")], False, True),
    ],
    ids=["the old lease has ended", "removed", "another process has its ID", "a namesake keeps its record", "the first of two"],
)
def test_a_server_stores_its_record_only_with_a_lease(leases: list[tuple[str, str, str]], is_taken: bool, may: bool) -> None:
    configuration = Configuration(1, "cluster", [RaftMember(*each, "", voter=True) for each in leases], engine="etcd")
    assert may_store_record(configuration, OWN, "own", is_taken=is_taken) is may


def records(world: World) -> set[str]:
    return set(world.role.driver.state.store.access.tokens.members)


@pytest.mark.parametrize("engine", [Leases, Raft])
@in_virtual_time
@pytest.mark.ci
async def test_the_record_of_a_server_ends_a_while_after_its_lease_whoever_leads(engine: type[Raft], monkeypatch) -> None:
    monkeypatch.setattr("rostra.catalog.admission.leases.RECORD_RETENTION_S", KEPT_S)
    async with cluster() as world:
        servers = engine(world, "n1", "gone", "returned", "runs")
        for name in ("gone", "returned", "runs", "client"):
            await join(world, name, server=name != "client", node_id=str(uuid.uuid4()))
        servers.names = ["n1", "runs"]
        world.consensus.lead(2)
        await asyncio.sleep(KEPT_S - MINUTES_S)
        world.consensus.lead(3, here=True)
        returned = token_of(world, "returned")
        await world.role.writes.write(NoteMember(returned.accessor_id, returned.create_index, returned.membership))
        await asyncio.sleep(MINUTES_S - 10)
        assert "gone" in records(world)
        await asyncio.sleep(MINUTES_S)
        assert records(world) == {"n1", "returned", "runs", "client", *(["gone"] if engine is Raft else [])}
        assert (seen(world, "gone") is None) == (engine is Leases)


@pytest.mark.ci
@in_virtual_time
async def test_a_removal_needs_no_majority_of_the_servers_but_one_that_remains() -> None:
    async with cluster() as world:
        servers = Leases(world, "n1", "a", "b")
        await join(world, server=True)
        servers.lost.add("b")
        assert (await world.access.remove_node("a")).is_server
        servers.names = ["n1"]
        with pytest.raises(Conflict, match="the only running server"):
            await world.access.remove_node("n1")
