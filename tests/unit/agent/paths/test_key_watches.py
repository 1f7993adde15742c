"""Key watches that the gRPC port serves from views: compared with the catalog's own."""

import asyncio
from contextlib import aclosing
from types import SimpleNamespace

import grpc
import pytest

from rostra.common.model.access import AccessKind, Policy, RemoveAccess, SetAccess
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.wrapping import behaviour_of
from rostra.gateway.grpc_port import key_feed as feed
from rostra.gateway.grpc_port.view_reads import WATCH_KEYS
from rostra.v1.keys_pb2 import WatchKeysRequest, WatchKeysResponse
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from tests.support.virtual_time import in_virtual_time

from .expectations import slices_never_end  # noqa: F401
from .model import PERMISSIONS, rules
from .port import pending, port_at, record_id, status
from .site import SECRETS, Site

pytestmark = pytest.mark.ci
PREFIX = {"key": b"app/", "with_prefix": True}
KEY = {"key": b"app/B1"}


def watch(target, who, wanted=PREFIX, **fields):
    TOKEN.set(SECRETS[who])
    return KeyValueServiceStub(target.channel).WatchKeys(WatchKeysRequest(**wanted, **fields))


def put(site, value, key=b"app/B1"):
    return site.log.do(KeyOperation(KeyVerb.SET, key, value))


async def collect(call, seconds=30):
    messages = []
    with pytest.raises(TimeoutError):  # noqa: PT012
        async with asyncio.timeout(seconds):
            while True:
                messages.append(await call.read())
    call.cancel()
    return messages


def values(messages):
    assert not any(message.present for message in messages)
    return [record.value for message in messages for record in message.changed]


def with_acl(monkeypatch, setting):
    settings = Site._load
    monkeypatch.setattr(Site, "_load", lambda site, *flags: settings(site, *flags, f"-hcl=acl {{ {setting} = true }}"))


@pytest.mark.parametrize("agent_kind", ["client", "tight"])
@pytest.mark.parametrize("wanted", [PREFIX, KEY])
@pytest.mark.parametrize("who", PERMISSIONS)
@in_virtual_time
async def test_the_messages_equal_those_of_the_catalog(tmp_path, agent_kind, wanted, who):
    async with port_at(tmp_path, agent_kind) as (site, port):
        for number in range(3):
            put(site, bytes(200_000), b"app/B%d" % number)
        both = await pending(asyncio.gather(*(collect(watch(each, who, wanted, progress_interval_ms=20_000)) for each in (site, port))))
        for key in (b"app/B1", b"app/a", b"app/B1", b"app/c\xff", b"other"):
            put(site, b"%d" % site.log.last_index, key)
        site.log.do(KeyOperation(KeyVerb.DELETE, b"app/B1"))
        site.log.do(KeyOperation(KeyVerb.DELETE_TREE, b"app/"))
        direct, viewed = await both
        assert viewed == direct
        assert viewed[-1].progress
        assert viewed[-2].removed
        assert bool(port.forwarded) == (agent_kind == "tight")


@pytest.mark.parametrize("who", PERMISSIONS)
@in_virtual_time
async def test_watchers_share_one_subscription_and_one_fetch_of_merged_changes(tmp_path, who):
    async with port_at(tmp_path, "client") as (site, port):
        calls = [watch(port, who) for _ in range(20)]
        await asyncio.gather(*(call.read() for call in calls))
        assert (port.agent.tap.seen, port.forwarded) == (["view"], 0)
        port.agent.tap.is_cut = True
        await asyncio.sleep(1.5)
        written = [bytes([number]) * 100_000 for number in range(5)]
        for value in written:
            put(site, value)
        await site.applied()
        port.agent.tap.is_cut = False
        for messages in await asyncio.gather(*map(collect, calls)):
            assert values(messages) == written
        assert port.forwarded == 1


@pytest.mark.parametrize("who", PERMISSIONS)
@pytest.mark.parametrize("route", [(0, 0), (0, 1), (1, 0)])
@in_virtual_time
async def test_a_watch_resumes_at_the_agent_or_the_catalog(tmp_path, who, route):
    async with port_at(tmp_path, "client") as (site, port):
        first, second = ((port, site)[number] for number in route)
        (snapshot,) = await collect(watch(first, who), 1)
        put(site, b"1")
        put(site, b"2")
        put(site, b"", b"app/hidden")
        resumed = await pending(collect(watch(second, who, after=snapshot.position)), 5)
        put(site, b"3")
        assert b"".join(values(await resumed)) == b"123"
        for lost in ({"cluster_id": "other", "index": 10**6}, {"cluster_id": snapshot.position.cluster_id, "index": 1}):
            assert [message.present for message in await collect(watch(second, who, after=lost))] == [True]


@pytest.mark.parametrize("who", PERMISSIONS)
@pytest.mark.parametrize("wanted", [PREFIX, KEY])
@in_virtual_time
async def test_a_position_of_a_log_that_was_rolled_back_gets_a_snapshot(tmp_path, who, wanted):
    async with port_at(tmp_path, "client") as (site, port):
        staying = watch(port, who, wanted)
        await staying.read()
        put(site, b"1")
        put(site, b"2")
        older, newest = [(await staying.read()).position for _ in range(2)]
        put(site, b"", b"other")
        lost = [(newest.index + 1, 0), (newest.index + 50, 0), (newest.index, newest.stamp - 1), (older.index, older.stamp - 1)]
        for target in (site, port):
            for index, stamp in lost:
                after = {"cluster_id": newest.cluster_id, "index": index, "stamp": stamp}
                assert [message.present for message in await collect(watch(target, who, wanted, after=after), 1)] == [True]
            without_stamp = {"cluster_id": older.cluster_id, "index": older.index}
            assert values(await collect(watch(target, who, wanted, after=without_stamp), 1)) == [b"2"]
        before = port.forwarded
        resumed = await asyncio.gather(*(collect(watch(port, who, wanted, after=older), 1) for _ in range(20)))
        assert list(map(values, resumed)) == [[b"2"]] * 20
        assert port.forwarded - before <= 2
        staying.cancel()


@pytest.mark.parametrize("limit", ["MAX_FEED_BYTES", "MAX_BYTES"])
@in_virtual_time
async def test_a_stalled_watcher_holds_little_memory_and_misses_nothing(tmp_path, monkeypatch, limit):
    feeds = feed.KeyFeeds()
    monkeypatch.setattr("rostra.gateway.grpc_port.view_reads.KeyFeeds", lambda: feeds)
    monkeypatch.setattr(feed, limit, 1000)
    async with port_at(tmp_path, "client") as (site, port):
        TOKEN.set(SECRETS["narrow"])
        context = SimpleNamespace(is_in_process=True, invocation_metadata=tuple)
        async with aclosing(behaviour_of(port.handlers.methods[WATCH_KEYS])(WatchKeysRequest(**PREFIX), context)) as stalled:
            await anext(stalled)
            written = [b"%d" % number for number in range(50)]
            for value in written:
                put(site, value)
            await asyncio.sleep(700)
            assert 0 < feeds.size <= 1000
            assert values([WatchKeysResponse.FromString(bytes(await anext(stalled))) for _ in written]) == written
        assert feeds.size == 0


@pytest.mark.parametrize(("who", "other"), [("narrow", "anonymous"), ("anonymous", "narrow"), ("narrow", "management")])
@in_virtual_time
async def test_changed_permissions_start_a_new_snapshot(tmp_path, who, other):
    async with port_at(tmp_path, "client") as (site, port):
        both = await pending(asyncio.gather(collect(watch(site, who)), collect(watch(port, who))))
        site.log.do(SetAccess(Policy(record_id("d", who), who, rules=rules(other))))
        await asyncio.sleep(3)
        put(site, b"later")
        direct, viewed = await both
        assert viewed == direct
        assert [message.present for message in viewed] == [True, True, False]


@pytest.mark.parametrize("wanted", [PREFIX, KEY])
@in_virtual_time
async def test_a_deleted_token_gets_no_later_change_from_a_shared_view(tmp_path, wanted):
    async with port_at(tmp_path, "client") as (site, port):
        site.log.do(SetAccess(Policy(record_id("d", "narrow"), "narrow", rules='key_prefix "" { policy = "write" }')))
        await asyncio.sleep(1)
        ending, staying = watch(port, "narrow", wanted), watch(port, "management", wanted)
        await asyncio.gather(ending.read(), staying.read())
        site.log.do(RemoveAccess(AccessKind.TOKEN, record_id("e", "narrow")))
        put(site, b"secret")
        assert await status(ending.read()) is grpc.StatusCode.PERMISSION_DENIED
        assert values(await collect(staying)) == [b"secret"]


@pytest.mark.parametrize("who", ["narrow", "anonymous"])
@in_virtual_time
async def test_the_key_list_policy_and_the_read_permission_apply(tmp_path, monkeypatch, who):
    with_acl(monkeypatch, "enable_key_list_policy")
    async with port_at(tmp_path, "client") as (site, port):
        assert await status(watch(port, who, {"key": b"hidden"}).read()) is grpc.StatusCode.PERMISSION_DENIED
        site.log.do(SetAccess(Policy(record_id("d", who), who, rules='key_prefix "app/" { policy = "list" }')))
        call = watch(port, who)
        assert (await call.read()).present
        site.log.do(SetAccess(Policy(record_id("d", who), who, rules='key_prefix "app/" { policy = "read" }')))
        assert await status(asyncio.wait_for(call.read(), 3)) is grpc.StatusCode.PERMISSION_DENIED
        assert await status(watch(port, who).read()) is grpc.StatusCode.PERMISSION_DENIED


@in_virtual_time
async def test_report_mode_logs_each_hidden_key(tmp_path, monkeypatch, caplog):
    with_acl(monkeypatch, "report_only")
    async with port_at(tmp_path, "client") as (site, port):
        reading = await pending(collect(watch(port, "narrow", {"key": b"new/", "with_prefix": True})))
        put(site, b"1", b"new/key")
        assert values((await reading)[1:]) == [b"1"]
        assert any('on "new/key"' in getattr(record, "reason", "") for record in caplog.records)


@in_virtual_time
async def test_a_watch_ends_without_a_server(tmp_path):
    async with port_at(tmp_path, "client") as (_, port):
        call = watch(port, "narrow")
        await call.read()
        port.agent.tap.is_cut = True
        assert await status(asyncio.wait_for(call.read(), HOLD_S + 4)) is grpc.StatusCode.UNAVAILABLE
