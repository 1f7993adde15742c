"""Our pool and real Serf agents in one cluster. Serf judges."""

import asyncio
import signal
from collections.abc import AsyncIterator
from functools import partial

import pytest
from msgspec import structs

from rostra.agent.process import innermost
from rostra.common.model.members import MemberStatus
from rostra.errors import Conflict
from rostra.gossip.serf.key_queries import KeyOperation
from rostra.gossip.serf.queries import QueryAcked, QueryRequest, QueryResponded
from rostra.gossip.swim.timing import LAN
from rostra.gossip.wire.filters import TagFilter
from rostra.gossip.wire.keyring import encode_key
from tests.support.pressure import stretched
from tests.support.waiting import until

from .peers import Cluster, running_cluster, sees

pytestmark = [pytest.mark.ci, pytest.mark.interop("serf"), pytest.mark.timeout(120)]

OLD_KEY = bytes(range(16))
NEW_KEY = bytes(range(32))


@pytest.fixture(params=[(), (OLD_KEY,)], ids=["plain", "encrypted"])
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    async with running_cluster(request.param) as found:
        yield found


@pytest.fixture
async def plain() -> AsyncIterator[Cluster]:
    async with running_cluster() as found:
        yield found


@pytest.fixture
async def encrypted() -> AsyncIterator[Cluster]:
    async with running_cluster((OLD_KEY,)) as found:
        yield found


async def test_we_join_them_they_join_us_and_all_list_all_with_tags(cluster: Cluster) -> None:
    first = await cluster.serf("first", tags=("role=web", "zone=a"))
    ours = await cluster.ours("ours")
    assert [result.error for result in await ours.join([f"{first.address}:7946"])] == [""]
    second = await cluster.serf("second", join=f"{ours.address}")
    for agent in (first, second):
        await until(partial(agent.sees, "ours", "alive"), 10, f"{agent.name} sees us")
        members = await agent.members()
        assert members["ours"]["tags"] == {"role": "rostra", "dc": "dc1"}
        assert members["ours"]["addr"] == str(ours.address)
    await until(lambda: {member.name for member in ours.members()} == {"first", "second", "ours"}, 10, "we see all")
    tags = {member.name: dict(member.tags) for member in ours.members()}
    assert tags["first"] == {"role": "web", "zone": "a"}
    await first.run("tags", "-set", "zone=b")
    ours.set_tags({"role": "rostra", "dc": "dc1", "changed": "yes"})
    await until(lambda: any(member.tags.get("zone") == "b" for member in ours.members()), 10, "their new tags are here")

    async def ours_changed() -> bool:
        return all([(await agent.members())["ours"]["tags"].get("changed") == "yes" for agent in (first, second)])

    await until(ours_changed, 10, "our new tags are there")
    assert ours.refused().get("malformed", 0) == 0


async def test_leaving_is_seen_as_left_on_both_sides(cluster: Cluster) -> None:
    first = await cluster.serf("first")
    second = await cluster.serf("second", join=first.address)
    ours = await cluster.ours("ours")
    await ours.join([first.address])
    await until(lambda: second.sees("ours", "alive"), 10, "second sees us")
    await ours.leave()
    for agent in (first, second):
        await until(partial(agent.sees, "ours", "left"), 5, f"{agent.name} saw us leave")
    again = await cluster.ours("again")
    await again.join([first.address])
    await second.stop(signal.SIGINT)
    await until(lambda: sees(again, "second", MemberStatus.LEFT), 10, "we saw second leave")


async def test_we_see_a_serf_crash_and_serf_sees_us_crash(plain: Cluster) -> None:
    """In a pool of three a suspicion lasts 4 s, and a probe finds the dead after up to two.

    ``benchmarks/gossip_detection.py`` compares the times.
    """
    first = await plain.serf("first")
    second = await plain.serf("second", join=first.address)
    ours = await plain.ours("ours")
    await ours.join([first.address])
    await until(lambda: second.sees("ours", "alive"), 10, "second sees us")
    await second.kill()
    await asyncio.gather(
        until(lambda: sees(ours, "second", MemberStatus.FAILED), 20, "we saw second fail"),
        until(lambda: first.sees("second", "failed"), 20, "first saw second fail"),
    )
    await plain.crash(ours)
    await until(lambda: first.sees("ours", "failed"), 20, "first saw us fail")


async def test_a_member_that_restarts_is_called_back_by_us(plain: Cluster) -> None:
    first = await plain.serf("first")
    ours = await plain.ours("ours", timing=structs.replace(LAN, reconnect_interval_s=1.0))
    await ours.join([first.address])
    await until(lambda: first.sees("ours", "alive"), 10, "first sees us")
    await first.kill()
    await until(lambda: sees(ours, "first", MemberStatus.FAILED), 20, "we saw first fail")
    await first.start()
    await until(lambda: sees(ours, "first", MemberStatus.ALIVE), 20, "first is back")
    await until(lambda: first.sees("ours", "alive"), 10, "first knows us")


async def test_we_return_to_them_after_a_restart_with_our_first_incarnation(plain: Cluster) -> None:
    first = await plain.serf("first")
    ours = await plain.ours("ours")
    host = str(ours.address.host)
    await ours.join([first.address])
    await ours.leave()
    await plain.crash(ours)
    await until(lambda: first.sees("ours", "left"), 5, "first saw us leave")
    again = await plain.ours("ours", host=host)
    await again.join([first.address])
    await until(lambda: first.sees("ours", "alive"), 10, "first has us back")


async def test_user_events_cross_both_ways(cluster: Cluster) -> None:
    first = await cluster.serf("first")
    ours = await cluster.ours("ours")
    await ours.join([first.address])
    await until(lambda: first.sees("ours", "alive"), 10, "first sees us")
    with ours.watch_user_events() as events:
        await first.run("event", "-coalesce=false", "deploy", "v7")
        event = await anext(events)
        assert (event.name, event.payload, event.coalesce) == ("deploy", b"v7", False)
    ours.user_event("rebuild", b"now")
    log = first.events
    assert log is not None
    await until(lambda: log.exists() and "user rebuild now" in log.read_text(), 10, "first ran its handler")


async def test_queries_cross_both_ways_with_filters_and_relays(cluster: Cluster) -> None:
    first = await cluster.serf("first")
    second = await cluster.serf("second", join=first.address, tags=("role=db",))
    ours = await cluster.ours("ours")
    await ours.join([first.address])
    await until(lambda: second.sees("ours", "alive"), 10, "second sees us")

    async def ask(request: QueryRequest) -> list[QueryAcked | QueryResponded]:
        return [response async for response in ours.query(request)]

    timeout_s = stretched(3)  # each query lasts this long, so they run at the same time
    responses, chosen, theirs = await asyncio.gather(
        ask(QueryRequest("greet", wants_acks=True, relay_factor=1, timeout_s=timeout_s)),
        ask(QueryRequest("greet", filters=[TagFilter("role", "^d.$")], timeout_s=timeout_s)),
        first.run("query", f"-timeout={timeout_s:.0f}s", "-relay-factor=1", "-node=ours", "load", "please"),
    )
    assert {response.responder for response in responses if isinstance(response, QueryAcked)} == {"first", "second", "ours"}
    texts = {response.responder: response.payload for response in responses if isinstance(response, QueryResponded)}
    assert texts == {"first": b"first says hello", "second": b"second says hello"}
    assert [response.responder for response in chosen] == ["second"]

    assert "Ack from 'ours'" in theirs
    assert "Successfully contacted all live nodes" in await first.run("reachability")


async def test_keys_are_rotated_live_from_either_side_without_losing_a_member(encrypted: Cluster) -> None:
    first = await encrypted.serf("first")
    ours = await encrypted.ours("ours")
    other = await encrypted.ours("other")
    await ours.join([first.address])
    await other.join([first.address])
    await until(lambda: len(ours.members()) == 3, 10, "all are here")
    for operation, key in ((KeyOperation.INSTALL, NEW_KEY), (KeyOperation.USE, NEW_KEY), (KeyOperation.REMOVE, OLD_KEY)):
        result = await ours.change_keys(operation, key)
        assert (result.members, result.responses, result.errors) == (3, 3, {})
    listed = await ours.change_keys(KeyOperation.LIST)
    assert listed.keys == listed.primary_keys == {encode_key(NEW_KEY): 3}
    assert other.keys == (NEW_KEY,)
    assert "Successfully installed key" in await first.run("keys", "-install", encode_key(OLD_KEY))
    assert "Successfully changed primary key" in await first.run("keys", "-use", encode_key(OLD_KEY))
    assert "Successfully removed key" in await first.run("keys", "-remove", encode_key(NEW_KEY))
    assert ours.keys == other.keys == (OLD_KEY,)
    assert set((await first.statuses()).values()) == {"alive"}
    assert {member.status for member in ours.members()} == {MemberStatus.ALIVE}


async def test_a_name_belongs_to_whom_the_pool_knows_by_it_be_it_theirs_or_ours(plain: Cluster) -> None:
    first = await plain.serf("first")
    second = await plain.serf("second", join=first.address)
    ours = await plain.ours("ours", votes_on_names=True)
    await ours.join([first.address])
    for agent in (first, second):
        await until(partial(agent.sees, "ours", "alive"), 10, f"{agent.name} sees us")

    theirs = await plain.serf("ours", join=first.address)  # a real one that calls itself as we do
    assert theirs.process is not None
    async with asyncio.timeout(60):
        await theirs.process.wait()  # it asked, learned where "ours" lives, and went
    assert ours.ready.is_set()
    assert (await first.members())["ours"]["addr"] == str(ours.address)

    usurper = await plain.ours("second", votes_on_names=True)
    await usurper.join([first.address])
    task = plain.tasks.pop("second")
    async with asyncio.timeout(60):
        await asyncio.wait([task])
    failure = task.exception()
    assert failure is not None
    assert isinstance(innermost(failure), Conflict)
    assert await first.sees("second", "alive")
    assert (await first.members())["second"]["addr"] == f"{second.address}:7946"


async def test_force_leave_and_prune_work_in_both_directions(plain: Cluster) -> None:
    first = await plain.serf("first")
    second = await plain.serf("second", join=first.address)
    third = await plain.serf("third", join=first.address)
    ours = await plain.ours("ours")
    await ours.join([first.address])
    await until(lambda: len(ours.members()) == 4, 10, "all are here")
    await second.kill()
    await third.kill()
    await until(lambda: sees(ours, "second", MemberStatus.FAILED) and sees(ours, "third", MemberStatus.FAILED), 30, "both failed")
    await until(lambda: first.sees("second", "failed"), 20, "first saw it too")
    await until(lambda: first.sees("third", "failed"), 20, "first saw it too")
    ours.force_leave("second")
    await until(lambda: first.sees("second", "left"), 10, "first took our word")
    await first.run("force-leave", "third")
    await until(lambda: sees(ours, "third", MemberStatus.LEFT), 10, "we took theirs")
    ours.force_leave("third", prune=True)

    async def gone() -> bool:
        return "third" not in await first.statuses()

    await until(gone, 20, "first pruned it")
    await until(lambda: all(member.name != "third" for member in ours.members()), 20, "we pruned it")
