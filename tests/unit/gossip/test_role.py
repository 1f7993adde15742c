"""The role and GossipService over a real gRPC socket."""

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import grpc
import pytest
from grpc import aio
from msgspec import structs

from rostra.common.model.members import MemberChange, MemberStatus
from rostra.common.role_clients.gossip import KeyAction, KeyChange, KeyList, Members
from rostra.common.role_clients.secrets import Follower, SecretsStatus
from rostra.errors import BadRequest, ConfigError, NotFound, Unsupported
from rostra.gossip.pool import Pool
from rostra.gossip.replicated_keys import BEHIND, ReplicatedKeys
from rostra.gossip.storage import PoolStorage
from rostra.gossip.wire.keyring import encode_key
from rostra.v1 import gossip_pb2, gossip_pb2_grpc
from tests.support.ports import free_port

from .running_roles import QUICK, Node, Nodes, until
from .running_roles import nodes as nodes

PROBING = structs.replace(QUICK, probe_interval_s=0.05, probe_timeout_s=0.02)
OLD, NEW = bytes(range(16)), bytes(range(32))


async def read(call: Any) -> Any:
    """The next message of a stream."""
    message = await call.read()
    assert message is not aio.EOF
    return message


@pytest.mark.ci
async def test_a_slow_watcher_is_given_the_whole_list_again_and_ends_up_right(nodes: Nodes) -> None:
    node = await nodes.start("n1")
    stub = gossip_pb2_grpc.GossipServiceStub(node.channel)
    call = stub.WatchMembers(gossip_pb2.WatchMembersRequest())
    assert (await read(call)).HasField("hello")
    assert (await read(call)).HasField("snapshot")
    last = 10_000
    for number in range(1, last + 1):  # nobody reads meanwhile
        node.lan.set_tags({"role": "rostra", "dc": "dc1", "number": str(number)})
        if number % 500 == 0:
            await asyncio.sleep(0)
    seen, snapshots, changes = 0, 0, 0
    async with asyncio.timeout(60):
        while seen < last:
            message = await read(call)
            if message.HasField("snapshot"):
                snapshots += 1
                (member,) = message.snapshot.members
            else:
                changes += 1
                member = message.change.member
            number = int(member.tags["number"])
            assert number == seen + 1 or (number > seen and message.HasField("snapshot")), "nothing lost, nothing out of order"
            seen = number
    assert snapshots >= 1
    assert changes < last / 2, "it was told to begin anew, not everything that it had missed"
    call.cancel()


@pytest.mark.ci
async def test_a_slow_reader_of_events_learns_how_many_it_lost(nodes: Nodes) -> None:
    node = await nodes.start("n1")
    stub = gossip_pb2_grpc.GossipServiceStub(node.channel)
    call = stub.WatchUserEvents(gossip_pb2.WatchUserEventsRequest())
    assert (await read(call)).HasField("hello")
    count = 12_000
    for number in range(count):
        node.lan.user_event("tick", b"%d" % number + bytes(200))
        if number % 500 == 0:
            await asyncio.sleep(0)
    heard, lost = 0, 0
    async with asyncio.timeout(60):
        while heard + lost < count:
            message = await read(call)
            if message.HasField("user_event"):
                assert int(message.user_event.payload.rstrip(b"\0")) == heard + lost, "events are counted without a gap"
                heard += 1
            else:
                lost += message.lost
    assert lost > 0
    assert node.lan.user_event("after", b"") > count
    assert (await read(call)).user_event.name == "after"
    call.cancel()


async def test_an_event_is_sent_by_one_and_watched_at_another(nodes: Nodes) -> None:
    first = await nodes.start("n1")
    second = await nodes.join("n2", first)
    call = gossip_pb2_grpc.GossipServiceStub(second.channel).WatchUserEvents(gossip_pb2.WatchUserEventsRequest())
    assert (await read(call)).HasField("hello")
    ltime = await first.client.send_user_event("deploy", b"v1")
    async with asyncio.timeout(60):
        assert (await read(call)).user_event == gossip_pb2.UserEvent(name="deploy", payload=b"v1", ltime=ltime)
    with pytest.raises(BadRequest):
        await first.client.send_user_event("", b"")
    call.cancel()


@pytest.mark.ci
async def test_keys_are_listed_and_changed_on_every_member(nodes: Nodes) -> None:
    first = await nodes.start("n1", keys=[OLD])
    second = await nodes.join("n2", first, keys=[OLD])
    assert (await first.client.get_status()).pools["lan"].encrypted
    for action, key in ((KeyAction.INSTALL, NEW), (KeyAction.USE, NEW), (KeyAction.REMOVE, OLD)):
        done = await first.client.change_key(action, key, relay_factor=1)
        assert (done.members, done.responses, done.errors) == (2, 2, {})
    listed = await second.client.list_keys()
    assert (listed.members, listed.keys, listed.primary_keys, listed.errors) == (2, {encode_key(NEW): 2}, {encode_key(NEW): 2}, {})
    local = await second.client.list_keys(local_only=True)
    assert (local.members, local.keys) == (1, {encode_key(NEW): 1})
    assert set((await first.client.list_keys("wan")).keys) == {encode_key(OLD)}, "each pool has a keyring of its own"
    refused = await first.client.change_key(KeyAction.USE, OLD)
    assert refused.errors == dict.fromkeys(("n1", "n2"), "the key is not in the keyring")


async def test_a_member_that_does_not_answer_about_keys_is_named(nodes: Nodes) -> None:
    first = await nodes.start("n1", keys=[OLD], timing=structs.replace(QUICK, query_timeout_mult=20))
    second = await nodes.join("n2", first, keys=[OLD])
    await second.crash()
    listed = await first.client.list_keys()
    assert (listed.members, listed.keys, listed.errors) == (2, {encode_key(OLD): 1}, {"n2": "timed out waiting for a response"})


@pytest.mark.parametrize(
    ("request_", "field"),
    [
        (gossip_pb2.ChangeKeyRequest(action=gossip_pb2.KEY_ACTION_USE, key=b"short"), "key"),
        (gossip_pb2.ChangeKeyRequest(key=NEW), "action"),
        (gossip_pb2.ChangeKeyRequest(action=gossip_pb2.KEY_ACTION_USE, key=NEW, relay_factor=6), "relay_factor"),
        (gossip_pb2.ChangeKeyRequest(action=gossip_pb2.KEY_ACTION_USE, key=NEW), "not encrypted"),
    ],
)
async def test_a_key_request_that_makes_no_sense_is_refused(nodes: Nodes, request_: gossip_pb2.ChangeKeyRequest, field: str) -> None:
    node = await nodes.start("n1", keys=[] if field == "not encrypted" else [OLD])
    with pytest.raises(aio.AioRpcError) as refusal:
        await gossip_pb2_grpc.GossipServiceStub(node.channel).ChangeKey(request_)
    assert refusal.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert field in str(refusal.value.details())
    assert node.lan.keys == (() if field == "not encrypted" else (OLD,))


async def test_servers_are_brought_into_the_wan_pool_and_forced_out_of_both(nodes: Nodes) -> None:
    first = await nodes.start("n1", timing=PROBING)
    second = await nodes.join("n2", first, timing=PROBING)
    await nodes.join("c1", first, server=False, timing=PROBING)
    await until(first, "wan", "n2.dc1", MemberStatus.ALIVE)
    await until(second, "wan", "n1.dc1", MemberStatus.ALIVE)
    assert {member.name for member in (await first.client.list_members("wan"))[0]} == {"n1.dc1", "n2.dc1"}
    await second.crash()
    await until(first, "lan", "n2", MemberStatus.FAILED)
    await until(first, "wan", "n2.dc1", MemberStatus.FAILED)
    await first.client.force_leave("n2", prune=True)
    await until(first, "wan", "n2.dc1", None)
    with pytest.raises(NotFound):
        await first.client.force_leave("nobody")


async def test_who_has_left_the_wan_pool_is_not_brought_back(nodes: Nodes) -> None:
    first = await nodes.start("n1")
    second = await nodes.join("n2", first)
    await until(first, "wan", "n2.dc1", MemberStatus.ALIVE)
    await second.client.leave("wan")
    await until(first, "wan", "n2.dc1", MemberStatus.LEFT)
    wan = second.role.pools["wan"]
    dialled = wan.stats()["streams_opened"]
    second.lan.set_tags({**second.lan.local_member().tags, "new": "tag"})  # as good as a server that appears
    async with asyncio.timeout(60):
        async for event in first.client.watch_members():
            reported = event.members if isinstance(event, Members) else [event.member] if isinstance(event, MemberChange) else []
            if any(member.tags.get("new") == "tag" for member in reported):
                break
    assert wan.stats()["streams_opened"] == dialled


async def test_both_pools_are_left_at_the_same_time(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    node, together = await nodes.start("n1"), asyncio.Barrier(2)
    monkeypatch.setattr(Pool, "leave", lambda _, **options: together.wait())
    async with asyncio.timeout(60):
        await node.client.leave()


async def test_a_keyring_that_cannot_be_read_is_found_out_before_anything_starts(tmp_path: Path) -> None:
    (tmp_path / "lan.keyring").write_text("[]")
    node = Node(tmp_path, "n1", storage=PoolStorage(tmp_path, "lan"))
    with pytest.raises(ConfigError, match=r"cannot read the keyring .*lan\.keyring: the file contains no keys"):
        await node.role.start()
    await node.role.stop()


async def test_sockets_that_were_bound_and_never_run_are_given_back(tmp_path: Path) -> None:
    node = Node(tmp_path, "n1", bind_port=(port := free_port()), server=False)
    await node.role.start()
    await node.role.stop()
    again = Node(tmp_path, "n1", bind_port=port, server=False)
    await again.role.start()
    assert again.role.port("lan") == port
    await again.role.stop()


async def test_once_the_log_has_the_keys_the_servers_answer_for_the_keyring(nodes: Nodes) -> None:
    followers = (Follower("a", is_server=True, has_keys=True), Follower("slow"), Follower("off", is_server=True, is_alive=False))
    status = SecretsStatus(epoch=2, gossip_keys=(NEW, OLD), followers=followers)
    ask = AsyncMock(side_effect=[Unsupported("too old"), SecretsStatus(), *[status] * 5])
    a = await nodes.start("a", keys=[OLD], kept_keys=ReplicatedKeys(ask))
    assert [len((await a.client.list_keys()).keys) for _ in range(3)] == [1, 1, 2]
    for bad in ([], [NEW, b"short"]):
        with pytest.raises(BadRequest, match="keys"):
            await a.client.set_keys(bad)
    assert not (await a.client.get_status()).pools["lan"].has_private_keys
    await a.client.set_keys([NEW, OLD])
    assert [pool.keys for pool in a.role.pools.values()] == [(NEW, OLD)] * 2
    assert (await a.client.list_keys(local_only=True)).members == 1

    counts = {encode_key(NEW): 1, encode_key(OLD): 1}, {encode_key(NEW): 1}
    assert [await a.client.list_keys(pool) for pool in ("lan", "wan")] == [KeyList(*counts, 2, {}), KeyList(*counts, 1, {})]
    assert await a.client.change_key(KeyAction.REMOVE, OLD) == KeyChange(2, 1, {"slow": BEHIND})
    assert a.lan.keys == (NEW, OLD)


async def test_the_check_whether_gossip_answers_counts_no_members(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    node, counted = await nodes.start("n1"), []
    monkeypatch.setattr(Pool, "stats", lambda pool: counted.append(pool) or {})
    await node.client.ping(60.0)
    assert not counted
    await node.client.get_status()
    assert counted
