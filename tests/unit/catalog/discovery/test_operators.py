"""Who the servers are, to operators and to autopilot, between a consensus of three and gossip."""

import pytest

from rostra.catalog.cluster import autopilot
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.consensus import RaftMember
from rostra.errors import BadRequest, NoLeader, NotFound

from ..conftest import World
from ..helpers import member
from .membership import ADDRESS, Servers


async def test_the_servers_are_listed_as_consensus_has_them(world: World) -> None:
    servers = Servers(world, "a", "b")
    found = await world.client.get_servers()
    assert (found.index, found.cluster_id, found.leader_id) == (7, "cluster", "id-a")
    assert found.members == [
        RaftMember("id-a", "store", "a", ADDRESS, voter=True),
        RaftMember("id-b", "store", "b", ADDRESS, voter=True, match_index=7, last_contact_ms=1),
    ]
    assert servers.asked.count("leader") == 1  # the role's own tasks add "any" at any time
    servers.asked.clear()
    await world.client.get_servers(from_leader=False)
    assert set(servers.asked) == {"any"}


async def test_operators_remove_a_server_and_hand_over(world: World) -> None:
    servers = Servers(world, "a", "b")
    assert await world.client.remove_server(RaftMember("id-b", "store", "", "", voter=False)) == 8
    assert servers.names == ["a"]
    with pytest.raises(NotFound, match="b is not a member"):
        await world.client.remove_server(RaftMember("id-b", "", "", "", voter=False))
    with pytest.raises(BadRequest, match="Missing node ID"):
        await world.client.remove_server(RaftMember("", "", "", "", voter=False))
    assert await world.client.hand_over_leadership("id-b") == "b"
    with pytest.raises(NoLeader):
        await world.client.hand_over_leadership()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("status", "others", "goes"), [(MemberStatus.LEFT, 2, True), (MemberStatus.FAILED, 3, True), (MemberStatus.FAILED, 2, False)]
)
async def test_a_server_that_gossip_has_forgotten_is_taken_for_what_it_was_last(
    in_process_world: World, monkeypatch: pytest.MonkeyPatch, status: MemberStatus, others: int, *, goes: bool
) -> None:
    """``force-leave -prune`` forgets within moments, the reaper after days: either would leave a dead voter in Raft for ever."""
    monkeypatch.setattr(autopilot, "INTERVAL_S", 0.01)
    names = ["a", "b", "c"][:others]
    servers = Servers(in_process_world, *names, "gone")
    servers.lost.add("gone")
    for name in names:
        in_process_world.gossip.change(member(name, server=True, id=f"id-{name}"))
    in_process_world.gossip.change(member("gone", status, server=True, id="id-gone"))
    in_process_world.gossip.reap("gone")
    await in_process_world.until(lambda: "gone" in in_process_world.role.members.reaped)
    in_process_world.consensus.lead(1, here=True)
    if goes:
        await in_process_world.until(lambda: "gone" not in servers.names)
        return
    seen = len(servers.asked)
    await in_process_world.until(lambda: len(servers.asked) > seen + 20)
    assert "gone" in servers.names
