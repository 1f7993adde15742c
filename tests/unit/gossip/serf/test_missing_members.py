"""Members that the catalog has and gossip does not know: how they are found, listed, and forced to leave."""

import random
from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.common.model.known_peers import KnownPeers
from rostra.common.model.members import MAX_MISSING, Member, MemberStatus
from rostra.errors import BadRequest, NotFound
from rostra.gossip.serf.members import SerfMembers
from rostra.gossip.storage import PoolStorage
from rostra.gossip.swim.membership import Node, NodeState
from rostra.gossip.swim.timing import LAN
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.serf_messages import LeaveIntent
from rostra.gossip.wire.tags import encode_tags
from rostra.gossip.wire.versions import OURS

from ..running_pools import Pools, has, pools, status
from ..running_roles import Nodes, nodes, until

__all__ = ["nodes", "pools"]

ADDRESS = Address.parse("127.0.0.1", 8301)


def missing(name: str, address: str = "127.0.0.1") -> Member:
    return Member(name, address, 0, {"role": "rostra-client", "dc": "dc1"}, MemberStatus.FAILED, incarnation=0)


async def test_a_node_is_found_on_the_port_that_it_had_in_the_last_run(pools: Pools, tmp_path: Path) -> None:
    storage = PoolStorage(tmp_path, "lan")
    client, server = await pools.start("client"), await pools.start("server", storage=storage)
    await server.join([str(client.address)])
    await pools.stop(server)
    storage.save_peers(replace(storage.load_peers(), addresses=()))  # as if another peer had answered first
    await pools.stop(await pools.start("again", storage=storage))  # a run that hears nothing keeps the port
    server = await pools.start("and again", storage=storage)
    server.search("client", "127.0.0.1")
    await has(server, lambda: status(server, "client") is MemberStatus.ALIVE)


async def test_a_search_tries_the_own_port_and_joins_only_a_node_of_that_name(pools: Pools) -> None:
    server = await pools.start("server")
    stranger = await pools.start("stranger", bind_host="127.0.0.2", bind_port=server.address.port)
    await pools.start("client", bind_host="127.0.0.3", bind_port=server.address.port)
    server.search("gone", "127.0.0.2")
    server.search("client", "127.0.0.3")
    await has(server, lambda: status(server, "client") is MemberStatus.ALIVE)
    assert [member.name for member in stranger.members()] == ["stranger"]
    assert stranger.stats()["packets_received"] == 1


async def test_a_recalled_member_has_a_port_only_if_it_was_a_member_there_and_can_return(pools: Pools, tmp_path: Path) -> None:
    storage = PoolStorage(tmp_path, "lan")
    storage.save_peers(KnownPeers(members={"ours": "127.0.0.1:1", "moved": "127.0.0.2:1", "odd": "127.0.0.1:x"}))
    server = await pools.start("server", storage=storage)
    for name in ("ours", "moved", "odd", "restored", "server", "n" * 513):
        server.recall(name, "127.0.0.1", {})
    failed = {member.name: member.port for member in server.members() if member.status is MemberStatus.FAILED}
    assert failed == {"ours": 1, "moved": 0, "odd": 0, "restored": 0}
    await server.join([str(server.address)])
    assert not server.is_settled, "recalled members do not show that the pool was found"
    await (await pools.start("restored")).join([str(server.address)])
    await has(server, lambda: status(server, "restored") is MemberStatus.ALIVE)


@pytest.mark.parametrize(("prune", "then"), [(False, MemberStatus.LEFT), (True, None)])
async def test_a_client_can_force_a_member_to_leave_that_only_the_servers_know(nodes: Nodes, then, *, prune: bool) -> None:
    server = await nodes.start("server")
    client = await nodes.join("client", server, server=False)
    await server.client.report_missing([], [missing("dead", "a.host.name")])
    await until(server, "lan", "dead", MemberStatus.FAILED)
    await client.client.force_leave("dead", prune=prune)
    await until(server, "lan", "dead", then)
    with pytest.raises(NotFound):
        await client.client.force_leave("nobody")


@pytest.mark.ci
async def test_a_report_is_limited(nodes: Nodes) -> None:
    server = await nodes.start("server")
    many = [missing(f"n{number}") for number in range(MAX_MISSING + 1)]
    with pytest.raises(BadRequest, match="failed: at most 512"):
        await server.client.report_missing([], many)
    assert len(server.lan.members()) == 1
    await server.client.report_missing([], many[1:])
    assert len(server.lan.members()) == 1 + MAX_MISSING


def test_a_recalled_member_is_never_called_without_a_port_and_is_reaped_like_any_other() -> None:
    members = SerfMembers("me", LAN, random.Random(1))
    members.recall("dead", Address(ADDRESS.ip, 0), {"role": "rostra"}, 0.0)
    assert members.choose_failed() is None
    assert members.tick(LAN.reconnect_timeout_s, lambda _: False) == []
    assert members.tick(LAN.reconnect_timeout_s + 1, lambda _: False) == ["dead"]


def test_a_member_that_was_forced_to_leave_before_it_is_recalled_has_left() -> None:
    members = SerfMembers("me", LAN, random.Random(1))
    members.on_leave_intent(LeaveIntent(ltime=4, node="dead"), 0.0)
    members.recall("dead", ADDRESS, {}, 1.0)
    assert members.member("dead").status is MemberStatus.LEFT


@pytest.mark.parametrize("clients", [10, 1000])
@pytest.mark.ci
def test_a_pool_without_servers_tries_each_of_them_a_few_times_in_every_round(clients: int) -> None:
    members = SerfMembers("c0", LAN, random.Random(1))
    for number in range(clients):
        members.on_joined(Node(f"c{number}", ADDRESS, b"", OURS, 1, NodeState.ALIVE, 0.0), 0.0)
    server = Node("server", ADDRESS, encode_tags({"role": "rostra"}), OURS, 1, NodeState.DEAD, 0.0)
    members.on_joined(server, 0.0)
    members.on_gone(server, 0.0)
    draws = 5000
    assert 2 < sum(members.choose_failed() is not None for _ in range(draws)) * clients / draws < 4.5


def test_a_server_that_the_catalog_has_under_its_wan_name_is_forgotten_once_it_is_alive() -> None:
    members, tags = SerfMembers("me", LAN, random.Random(1)), {"role": "rostra", "dc": "dc1", "id": "1"}
    members.recall("s1.dc1", ADDRESS, tags, 0.0)
    members.recall("s2.dc1", ADDRESS, tags | {"id": "another node"}, 0.0)
    assert members.tick(1.0, lambda name: True) == []
    for name in ("s1", "s2"):
        members.on_joined(Node(name, ADDRESS, encode_tags(tags), OURS, 1, NodeState.ALIVE, 2.0), 2.0)
    assert members.tick(3.0, lambda name: True) == ["s1.dc1"]
