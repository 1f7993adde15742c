"""Where a client searches for servers: what gossip says of them, over its restarts."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Any

import pytest
from msgspec.structs import replace

from rostra.agent.upstream.members import RaftByGossip, ServersByGossip
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.role_clients.gossip import MemberEvent, Members, Settled
from rostra.errors import NotServed, Unavailable

JOINS = ("10.0.0.9:8301",)
ALIVE, FAILED, LEAVING, LEFT = MemberStatus.ALIVE, MemberStatus.FAILED, MemberStatus.LEAVING, MemberStatus.LEFT


def server(number: int, status: MemberStatus = ALIVE, datacenter: str = "dc1") -> Member:
    return Member(f"s{number}", f"10.0.0.{number}", 8301, {"role": "rostra", "dc": datacenter, "port": "8300"}, status, incarnation=1)


def change(member: Member, kind: MemberChangeKind = MemberChangeKind.UPDATED) -> MemberChange:
    return MemberChange(kind, member)


CLIENT = Member("c", "10.0.0.7", 8301, {"role": "rostra-client", "dc": "dc1"}, ALIVE, incarnation=1)


class Gossip:
    """Sends what it is given; a ``RostraError`` ends a watch, and the next one goes on."""

    def __init__(self) -> None:
        self.events: asyncio.Queue[MemberEvent | Unavailable] = asyncio.Queue()

    async def watch_members(self, pool: str = "lan") -> AsyncIterator[MemberEvent]:
        while True:
            event = await self.events.get()
            self.events.task_done()
            if isinstance(event, Unavailable):
                raise event
            yield event

    async def list_members(self, pool: str, timeout_s: float | None = None) -> tuple[Sequence[Member], bool]:
        return [CLIENT, server(9)], True


class Connector:
    def connect(self, address: str) -> Any:
        return object()


class World:
    def __init__(self) -> None:
        self.gossip = Gossip()
        identity = Identity("c", "id", "dc1", "10.0.0.7")
        self.servers = ServersByGossip(self.gossip, identity, Connector(), JOINS)

    async def send(self, *events: MemberEvent | Unavailable) -> None:
        """Returns when they have been taken."""
        for event in (*events, Settled()):
            self.gossip.events.put_nowait(event)
        await self.gossip.events.join()
        await asyncio.sleep(0)

    @property
    def found(self) -> Sequence[str]:
        return sorted(each.address for each in self.servers.candidates())


@pytest.fixture
async def world(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    monkeypatch.setattr("rostra.agent.upstream.members.RETRY_DELAY_S", 0.0)
    world = World()
    running = asyncio.create_task(world.servers.run())
    yield world
    running.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await running


async def test_live_servers_of_the_own_datacenter_are_found_and_those_to_join_are_sought_before(world: World) -> None:
    assert (world.found, world.servers.searched_addresses()) == ([], JOINS)
    await world.send(Members([CLIENT, server(1), server(2), server(3, datacenter="dc2"), server(4, FAILED)], settled=True))
    assert world.found == ["10.0.0.1:8300", "10.0.0.2:8300"]


async def test_servers_that_failed_one_after_the_other_are_all_sought_and_one_that_left_is_not(world: World) -> None:
    await world.send(Members([CLIENT, server(1), server(2), server(3)], settled=True))
    for number in (1, 2):
        await world.send(change(server(number, FAILED)))
    await world.send(change(server(3, LEFT)))
    assert world.found == []
    assert world.servers.searched_addresses() == ["10.0.0.1:8300", "10.0.0.2:8300"]
    await world.send(change(server(1), MemberChangeKind.JOINED), change(server(2, FAILED), MemberChangeKind.REAPED))
    assert world.found == world.servers.searched_addresses() == ["10.0.0.1:8300"]


async def test_a_channel_is_kept_while_its_server_is_alive(world: World) -> None:
    await world.send(Members([server(1)], settled=True))
    (before,) = world.servers.candidates()
    await world.send(change(server(2), MemberChangeKind.JOINED), Members([server(1), server(2)], settled=True))
    assert before in world.servers.candidates()


async def test_what_gossip_showed_stays_while_it_is_away_and_while_it_knows_nobody_after_its_return(world: World) -> None:
    await world.send(Members([CLIENT, server(1)], settled=True))
    await world.send(Unavailable("gone"))
    assert world.found == ["10.0.0.1:8300"]
    await world.send(Members([CLIENT], settled=False))
    assert world.found == ["10.0.0.1:8300"]
    await world.send(Members([CLIENT, server(2)], settled=True))
    assert world.found == ["10.0.0.2:8300"]


async def test_the_peers_are_the_servers_that_are_followed_and_gossip_is_asked_only_without_any(world: World) -> None:
    raft = RaftByGossip(world.gossip, "dc1", None, world.servers)
    assert await raft.peers() == ["10.0.0.9:8300"]
    await world.send(Members([CLIENT, server(2, FAILED), server(1), server(3, LEFT)], settled=True))
    assert await raft.peers() == ["10.0.0.1:8300", "10.0.0.2:8300"]


def of_cluster(member: Member, cluster: str) -> Member:
    return replace(member, tags={**member.tags, "cluster": cluster})


async def test_servers_of_another_cluster_are_left_out_and_a_hello_counts_more_than_a_tag(world: World) -> None:
    await world.send(Members([CLIENT, of_cluster(server(1), "a"), of_cluster(server(2), "b"), of_cluster(server(3), "")], settled=True))
    _, stranger, starting = world.servers.candidates()
    stranger.check_cluster("b")
    await world.send(change(of_cluster(CLIENT, "a")), change(of_cluster(server(1, FAILED), "a")))
    assert world.found == ["10.0.0.3:8300"]
    for upstream in (stranger, starting):
        with pytest.raises(NotServed, match="belongs to cluster b, but this node belongs to cluster a"):
            upstream.check_cluster("b")
    starting.check_cluster("a")


async def test_a_process_without_a_cluster_tag_keeps_to_its_cluster_while_a_server_of_it_is_alive(world: World) -> None:
    await world.send(Members([CLIENT, of_cluster(server(1), "a"), of_cluster(server(2), "b")], settled=True))
    own, stranger = world.servers.candidates()
    own.check_cluster("a")
    with pytest.raises(NotServed):
        stranger.check_cluster("b")
    await world.send(change(of_cluster(server(1, FAILED), "a")))
    stranger.check_cluster("b")


async def test_a_client_of_a_large_fleet_waits_for_its_turn_at_a_new_cluster_only(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def of_cluster(member: Member, cluster: str) -> Member:
        return replace(member, tags={**member.tags, "cluster": cluster})

    monkeypatch.setattr("rostra.agent.upstream.members.switch_delay_s", lambda population, rng: 3600.0)
    await world.send(Members([of_cluster(CLIENT, "lost"), of_cluster(server(1), "lost")], settled=True))
    assert world.found == ["10.0.0.1:8300"]
    await world.send(change(of_cluster(server(2), "restored")), change(of_cluster(CLIENT, "restored")))
    assert world.found == []
    world.servers._switches_at -= 3600
    assert world.found == ["10.0.0.2:8300"]
