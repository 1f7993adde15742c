"""What the leader of a cluster that admits its nodes believes, and how a member ends."""

import asyncio
import time
import uuid

import pytest
from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.admission.admissions import Admissions
from rostra.catalog.admission.secrets import SecretsKeeper
from rostra.catalog.cluster.absences import REJOIN_S
from rostra.common.model.access import AccessKind, AdmitNode, NoteMember, RemoveAccess
from rostra.common.model.admission import NodeRemoval, node_accessor
from rostra.common.model.catalog import Deregistration, Node, Registration
from rostra.common.model.consensus import encode_date
from rostra.common.model.members import Member, MemberStatus
from rostra.common.telemetry import troubles
from rostra.errors import BadRequest, Conflict, NotFound
from rostra.v1 import raft_pb2
from tests.support.virtual_time import in_virtual_time

from ..conftest import World
from ..helpers import ID_2, ID_3, member
from .acl_catalog import HOUR_NS
from .admitting import HOST, admit, invite, token_of
from .members import SOON_S, cluster, join, seen

DAY_NS = 24 * HOUR_NS


@pytest.fixture(params=["current records", "as version 0.3 stored them"])
def _any_version(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if "0.3" in request.param:  # no secrets in the log, and no memberships
        build = Admissions._token
        monkeypatch.setattr(Admissions, "_token", lambda *arguments: replace(build(*arguments), membership=None))
        monkeypatch.setattr(SecretsKeeper, "run", lambda self: asyncio.Event().wait())


def ended(reason: str) -> float:
    return metrics.REMOVED_MEMBERS.labels(reason)._value.get()


def strangers() -> list[str]:
    return [each.about for each in troubles.active() if each.kind == "stranger"]


async def log_runs_on(world: World, time_ns: int) -> None:
    world.consensus.first_ns += time_ns
    world.consensus.commit(kind=raft_pb2.ENTRY_KIND_NO_OP)
    await asyncio.sleep(SOON_S)


@pytest.mark.ci
@pytest.mark.usefixtures("_any_version")
@in_virtual_time
async def test_gossip_alone_brings_no_node_and_is_a_trouble_after_a_while() -> None:
    async with cluster() as world:
        world.gossip.change(member("a", server=True, id=ID_2, admit="9999:"))
        await asyncio.sleep(SOON_S)
        assert strangers() == []
        world.role.members._current_since -= REJOIN_S  # this clock is not virtual
        await asyncio.sleep(REJOIN_S)
        assert (seen(world), strangers()) == (None, ["a"])
        assert (await invite(world)).addresses == (f"{HOST}:8303",)
        await join(world, server=True)
        assert ("a", "consul") in world.role.driver.state.store.services
        assert strangers() == []


@pytest.mark.ci
@pytest.mark.usefixtures("_any_version")
@pytest.mark.parametrize("for_servers", [False, True])
@in_virtual_time
async def test_autopilot_adds_only_a_node_that_was_admitted_as_a_server(for_servers: bool) -> None:
    async with cluster() as world:
        await admit(world.role.admissions, await invite(world, for_servers=for_servers), "a")
        world.gossip.change(member("n1", MemberStatus.FAILED, server=True, id="id-n1"))  # else it comes first
        world.gossip.change(member("a", server=True, id=ID_2))
        await asyncio.sleep(SOON_S)
        assert ("a" in world.consensus.servers.added) == for_servers


@pytest.mark.ci
@pytest.mark.usefixtures("_any_version")
@pytest.mark.parametrize("other", [replace(member(id=ID_2), address="10.0.0.66"), member(id=ID_3), member(server=True, id=ID_2)])
@in_virtual_time
async def test_a_member_that_does_not_fit_neither_changes_a_node_nor_keeps_it_passing_nor_revokes_it(other: Member) -> None:
    async with cluster() as world:
        await join(world)
        world.gossip.change(other)
        world.role.members._current_since -= REJOIN_S
        await asyncio.sleep(REJOIN_S + 2 * SOON_S)
        assert seen(world) == (ID_2, HOST, "critical")
        assert (await world.access.admitted_nodes())[0].state == "unverified"
        assert ("a", "consul") not in world.role.driver.state.store.services
        world.consensus.disputed = {"a"}
        world.gossip.change(replace(other, status=MemberStatus.LEFT))  # force-leave has no other record of the name to mark
        await asyncio.sleep(SOON_S)
        assert seen(world) == (ID_2, HOST, "critical"), "another server sees the node alive"
        world.consensus.disputed = set()
        world.gossip.reap("a")
        await asyncio.sleep(SOON_S)
        assert seen(world) is None
        assert "a" in [each.name for each in await world.access.admitted_nodes()]


@pytest.mark.ci
@pytest.mark.parametrize(("node_id", "address"), [(ID_2, "10.0.0.2"), (ID_3, HOST)])
@in_virtual_time
async def test_a_node_with_a_new_address_or_id_passes_soon_after_its_agent_has_registered_it(node_id: str, address: str) -> None:
    async with cluster() as world:
        world.gossip.change(replace(await join(world), status=MemberStatus.FAILED))
        await asyncio.sleep(SOON_S)
        world.gossip.change(replace(member(id=node_id), address=address))
        await asyncio.sleep(SOON_S)
        assert seen(world) == (ID_2, HOST, "critical")
        await world.role.writes.write(Registration(Node("a", address, node_id)))
        await asyncio.sleep(SOON_S)
        assert seen(world) == (node_id, address, "passing")


@pytest.mark.ci
@pytest.mark.usefixtures("_any_version")
@in_virtual_time
async def test_nodes_whose_tokens_are_deleted_leave_the_catalog_however_many_they_are() -> None:
    async with cluster() as world:
        await world.role.writes.write(Registration(Node("printer", "10.0.0.7")))
        for name in "abc":
            await join(world, name, node_id=str(uuid.uuid4()))
        await world.role.writes.write(Deregistration("c", check_id="serfHealth"))
        for name in "abc":
            await world.access.delete(AccessKind.TOKEN, node_accessor(name))
        await asyncio.sleep(SOON_S)
        assert [node.name for node in world.role.driver.state.store.nodes] == ["printer"]


@pytest.mark.ci
@pytest.mark.usefixtures("_any_version")
@pytest.mark.parametrize(("max_uses", "revokes"), [(0, False), (0, True), (1, True)])
@in_virtual_time
async def test_a_removal_names_or_revokes_a_valid_invitation_and_may_be_repeated(max_uses: int, revokes: bool) -> None:
    async with cluster() as world:
        forced: list[str] = []

        async def force_leave(name: str) -> None:
            forced.append(name)

        world.role._gossip.force_leave = force_leave
        await join(world, max_uses=max_uses)
        listed, own = await world.access.admitted_nodes()
        assert (listed.name, listed.is_server, listed.address, listed.state, own.is_server) == ("a", False, HOST, "alive", True)
        assert bool(listed.renewed_ns) == (world.role.driver.state.store.access.cluster_secrets is not None)
        named = "" if max_uses else listed.invitation_id
        before = ended("removed")
        done = await world.access.remove_node("A", revoke_invitation=revokes)
        assert ended("removed") == before + 1
        assert done == NodeRemoval(True, False, named, revokes and bool(named), ("pay",))
        assert (seen(world), token_of(world, "a"), forced) == (None, None, ["a"])
        assert (listed.invitation_id in world.role.driver.state.store.access.tokens) != done.is_revoked
        assert not (await world.access.remove_node("a")).was_admitted
        await asyncio.sleep(100)
        assert seen(world) is None
        for name, error in (("nobody", NotFound), ("a b", BadRequest)):
            with pytest.raises(error):
                await world.access.remove_node(name)


@in_virtual_time
async def test_a_server_is_removed_only_from_raft_too_and_only_if_the_others_keep_the_quorum() -> None:
    async with cluster("a", "b") as world:
        raft = world.consensus.servers
        await join(world, server=True)
        with pytest.raises(Conflict, match="rostra node remove a"):
            await world.access.delete(AccessKind.TOKEN, node_accessor("a"))
        raft.lost.add("b")
        for name in ("a", "n1"):
            with pytest.raises(Conflict, match="no quorum"):
                await world.access.remove_node(name, revoke_invitation=True)
        assert (raft.names, seen(world)) == (["n1", "a", "b"], (ID_2, HOST, "passing"))
        raft.lost.clear()
        assert (await world.access.remove_node("a")).is_server
        assert (raft.names, seen(world)) == (["n1", "b"], None)


@in_virtual_time
async def test_a_server_outside_raft_does_not_put_its_record_back() -> None:
    async with cluster() as world:
        world.consensus.servers.names = ["other"]
        world.consensus.lead(2)
        await asyncio.sleep(SOON_S)
        await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, node_accessor("n1")))
        await asyncio.sleep(SOON_S)
        assert token_of(world, "n1") is None


@in_virtual_time
async def test_a_client_ends_when_it_has_not_reported_for_its_lifetime_in_the_time_of_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    async with cluster() as world:
        for name in ("silent", "reports", "old", "server"):
            await join(world, name, server=name == "server", node_id=str(uuid.uuid4()))
        old = token_of(world, "old")
        await world.role.writes.write(AdmitNode(replace(old, membership=None), "", old.modify_index))

        # All servers were off for 200 days, or the clock has jumped: the date moves, and the time of the log does not.
        clock = time.time_ns
        monkeypatch.setattr(time, "time_ns", lambda: clock() + 200 * DAY_NS)
        world.consensus.lead(2, here=True)
        world.consensus.commit(encode_date(time.time_ns()), kind=raft_pb2.ENTRY_KIND_NO_OP)
        await asyncio.sleep(SOON_S)
        await log_runs_on(world, 29 * DAY_NS)
        monkeypatch.setattr("rostra.common.rpc.pages.PAGE_BYTES", 1)
        assert len(await world.access.admitted_nodes()) == 5

        reports = token_of(world, "reports")
        await world.role.writes.write(NoteMember(reports.accessor_id, reports.create_index, reports.membership))
        before = ended("expired")
        await log_runs_on(world, DAY_NS)
        assert ended("expired") == before + 2
        assert [each.name for each in await world.access.admitted_nodes()] == ["n1", "reports", "server"]
        assert (seen(world, "silent"), seen(world, "old")) == (None, None)


@in_virtual_time
async def test_a_node_that_only_raft_knows_is_reported_as_a_server_when_removed() -> None:
    async with cluster("a", "b") as world:
        assert (await world.access.remove_node("a")).is_server
