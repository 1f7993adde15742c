"""Watches, and the lists behind ``choose``."""

import asyncio
from base64 import b64encode
from collections import Counter
from unittest.mock import AsyncMock, Mock

import pytest

from rostra.client import Client, Forbidden, NotFound, NotReachable
from rostra.client import watched_cache as copies
from tests.support.waiting import until

from .blocking_catalog import Catalog, instance
from .small_agent import Hangup, Request, SmallAgent, answer


@pytest.fixture
def catalog(agent: SmallAgent) -> Catalog:
    return Catalog(agent)


async def test_a_watch_reports_what_is_new(catalog: Catalog, client: Client) -> None:
    watch = client.health.watch("web")
    first = await anext(watch)
    assert (first.instances, first.added, first.index) == ((), (), 10)
    await catalog.set(instance("a"), instance("b"))
    assert [found.id for found in (await anext(watch)).added] == ["a", "b"]
    await catalog.set(instance("a", "warning"), instance("c"))
    change = await anext(watch)
    assert [[found.id for found in part] for part in (change.instances, change.added, change.updated, change.removed)] == [
        ["a", "c"], ["c"], ["a"], ["b"],
    ]  # fmt: skip
    assert [found.status for found in change.updated] == ["warning"]


async def test_a_watch_skips_what_does_not_matter(catalog: Catalog, client: Client) -> None:
    await catalog.set(instance("a"))
    watch = client.health.watch("web")
    await anext(watch)
    following = asyncio.ensure_future(anext(watch))
    for output in ("took 3 ms", "took 4 ms"):
        await catalog.set(instance("a", output=output), instance("b", "critical"))
    await catalog.set(instance("b"))
    assert [found.id for found in (await following).instances] == ["b"]


async def test_a_watch_resumes_after_a_restart_whose_index_fell(agent: SmallAgent, catalog: Catalog, client: Client) -> None:
    await catalog.set(instance("a"), index=1000)
    watch = client.health.watch("web")
    await anext(watch)
    following = asyncio.ensure_future(anext(watch))
    await until(lambda: agent.requests[-1].query.get("index") == "1000")
    agent.hang_up()
    await catalog.set(instance("a"), instance("b"), index=3)
    assert [found.id for found in (await following).added] == ["b"]
    assert "index" not in agent.requests[-1].query


async def test_an_index_that_fell_within_a_connection_counts_as_none(agent: SmallAgent, client: Client) -> None:
    agent.script(answer([instance("a")], index=50), answer([instance("a")], index=20), answer([], index=20))
    watch = client.health.watch("web")
    assert len((await anext(watch)).instances) == 1
    assert (await anext(watch)).instances == ()
    assert [request.query.get("index") for request in agent.requests] == [None, "50", None]


@pytest.mark.ci
async def test_an_agent_that_does_not_block_is_asked_slowly(agent: SmallAgent, client: Client) -> None:
    async def at_once(request: Request) -> bytes:
        return answer([])

    agent.reply = at_once
    watch = client.health.watch("web")
    await anext(watch)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.5):
            await anext(watch)
    assert len(agent.requests) < 12


async def test_a_watch_without_the_permission_ends_with_that(agent: SmallAgent, client: Client) -> None:
    agent.script(Hangup, answer(b"rpc error: something new", 500), answer(b"Permission denied", 403))
    with pytest.raises(Forbidden):
        await anext(client.keys.watch("a"))


async def test_a_watch_that_is_left_has_no_connection_in_use(agent: SmallAgent, catalog: Catalog, client: Client) -> None:
    async for _ in client.health.watch("web"):
        break
    following = asyncio.create_task(_watch(client))
    await until(lambda: "index" in agent.requests[-1].query)
    following.cancel()
    await asyncio.wait({following})
    await until(lambda: agent.connections["open"] == 0)


async def _watch(client: Client) -> None:
    async for _ in client.health.watch("web"):
        pass


async def test_all_callers_share_one_list(agent: SmallAgent, catalog: Catalog, client: Client) -> None:
    await catalog.set(instance("a", weight=3), instance("b"), instance("c", "critical"), instance("d", "warning"))
    found = await asyncio.gather(*(client.health.choose("web", timeout=60) for _ in range(1000)))
    counts = Counter(instance.id for instance in found)
    assert set(counts) == {"a", "b"}
    assert 2 < counts["a"] / counts["b"] < 4.5
    await until(lambda: len(agent.requests) == 2)  # the second one waits for a change
    await catalog.set()
    await until(lambda: len(agent.requests) == 3)
    with pytest.raises(NotFound, match="no healthy instance of web"):
        await client.health.choose("web")


async def test_an_instance_that_failed_is_avoided_for_a_while(catalog: Catalog, client: Client) -> None:
    await catalog.set(instance("a"), instance("b"))
    failed = await client.health.choose("web")
    await client.health.avoid(failed, 0.2)
    assert failed.id not in {(await client.health.choose("web")).id for _ in range(50)}

    async def is_chosen_again() -> bool:
        return (await client.health.choose("web")).id == failed.id

    await until(is_chosen_again)
    for other in await client.health.instances("web"):
        await client.health.avoid(other)
    assert await client.health.choose("web")  # better one of them than none


async def test_without_an_agent_the_last_known_list_is_used_and_marked(agent: SmallAgent, catalog: Catalog, client: Client) -> None:
    await catalog.set(instance("a"))
    assert (await client.health.choose("web")).id == "a"
    assert not (await client.health.known("web")).is_old
    agent.script(*[Hangup] * 1000)
    agent.hang_up()

    async def is_old() -> bool:
        return (await client.health.known("web")).is_old

    await until(is_old)
    assert [found.id for found in (await client.health.known("web")).instances] == ["a"]
    assert (await client.health.choose("web")).id == "a"
    with pytest.raises(NotReachable, match="instances of other: "):
        await client.health.choose("other", timeout=0.05)


async def test_an_empty_list_says_if_the_token_hides_instances(agent: SmallAgent, client: Client) -> None:
    agent.script(answer([], **{"X-Consul-Results-Filtered-By-ACLs": "true"}))
    with pytest.raises(NotFound, match="no healthy instance of web with the tag a; the token may not read all of them"):
        await client.health.choose("web", tag="a")


async def test_a_list_that_is_refused_says_so_to_every_caller_with_one_request(agent: SmallAgent, client: Client) -> None:
    agent.script(answer(b"Permission denied", 403))
    for _ in range(3):
        with pytest.raises(Forbidden):
            await client.health.choose("web")


async def test_without_servers_choose_takes_what_the_agent_knows_until_they_are_back(
    agent: SmallAgent, catalog: Catalog, client: Client, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(copies, "STALE_FALLBACK_AFTER_S", 0.001)
    with_servers, are_back = agent.reply, asyncio.Event()

    async def reply(request: Request) -> bytes:
        if "stale" in request.query:
            return answer([instance("old")] if request.path.endswith("web") else [])
        await are_back.wait()
        return await with_servers(request)

    agent.reply = reply
    assert (await client.health.choose("web")).id == "old"
    assert (await client.health.known("web")).is_old
    assert "instances of web: the servers do not answer" in caplog.text
    with pytest.raises(NotReachable):  # an empty list of old says nothing
        await client.health.choose("other", timeout=0.02)
    await catalog.set(instance("new"))
    are_back.set()

    async def is_current() -> bool:
        return not (await client.health.known("web")).is_old

    await until(is_current)
    assert (await client.health.choose("web")).id == "new"


def key(name: str, value: str) -> dict[str, object]:
    return {"Key": name, "Value": b64encode(value.encode()).decode(), "Flags": 0, "ModifyIndex": 1}


async def test_settings_follow_a_prefix_and_outlast_the_agent(
    agent: SmallAgent, catalog: Catalog, client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    await catalog.set(key("shop/", ""), key("shop/colour", "grün"), key("shop/db/name", ""))
    settings = await client.keys.settings("shop")
    assert (settings, settings.is_old, agent.requests[0].path) == ({"colour": "grün", "db/name": ""}, False, "/v1/kv/shop/")
    await until(lambda: len(agent.requests) == 2)
    await catalog.set(key("shop/colour", "blue"))
    await until(lambda: len(agent.requests) == 3)
    assert await client.keys.settings("shop/") == {"colour": "blue"}
    agent.script(*[Hangup] * 1000)
    agent.hang_up()
    await until(lambda: "the agent has closed the connection" in caplog.text)
    settings = await client.keys.settings("shop/")
    assert (settings, settings.is_old) == ({"colour": "blue"}, True)


async def test_settings_outlast_a_refused_token_with_one_warning(
    agent: SmallAgent, client: Client, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(copies, "RETRY_S", 0.01)
    agent.script(answer([key("shop/colour", "blue")]), *[answer(b"ACL not found", 403)] * 1000)
    await client.keys.settings("shop")
    await until(lambda: len(agent.requests) > 3)
    settings = await client.keys.settings("shop")
    assert (settings, settings.is_old, caplog.text.count("going on with the last known ones")) == ({"colour": "blue"}, True, 1)
    with pytest.raises(Forbidden, match="ACL not found"):
        await client.keys.settings("shop", strict=True)


async def test_a_read_is_stale_only_if_the_caller_allows_it(agent: SmallAgent, client: Client) -> None:
    agent.script(*[answer([])] * 10)
    for options in ({}, {"stale": True}):
        for read in (client.keys.get, client.keys.list, client.health.instances):
            await read("a", **options)
        for watch in (client.keys.watch, client.keys.watch_one):
            await anext(watch("a", **options))
    assert ["stale" in request.query for request in agent.requests] == [False] * 5 + [True] * 5


async def test_a_watch_stays_below_the_proxy_timeout(agent: SmallAgent, catalog: Catalog, client: Client) -> None:
    following = asyncio.create_task(_watch(client))
    await until(lambda: agent.requests and "index" in agent.requests[-1].query)
    following.cancel()
    await asyncio.wait({following})
    assert agent.requests[-1].query["wait"] == "45s"


async def test_a_stale_read_replaces_the_value_of_an_earlier_event_loop(monkeypatch):
    monkeypatch.setattr(copies, "STALE_FALLBACK_AFTER_S", 0.0)
    leaderless = Mock(next=lambda _: asyncio.Future(), stale=AsyncMock(side_effect=["retired", "current", NotReachable("down")]))
    known = copies.WatchedCache(lambda name: copies.WatchedValue(name, leaderless, str))
    for expected in ("retired", "current", "current"):
        value, _ = await asyncio.to_thread(asyncio.run, known.get("a", None))
        assert value == expected


async def test_a_copy_is_read_again_if_its_event_loop_has_only_stopped() -> None:
    def begin(name: str) -> copies.WatchedValue[str]:
        responses = asyncio.Queue[str]()
        responses.put_nowait(next(values))
        return copies.WatchedValue(name, Mock(next=lambda _: responses.get()), str)

    def read_in_two_loops() -> list[str]:
        with asyncio.Runner() as first, asyncio.Runner() as second:
            return [runner.run(known.get("a", None))[0] for runner in (first, first, second)]

    values = iter(["retired", "current"])
    known = copies.WatchedCache(begin)
    assert await asyncio.to_thread(read_in_two_loops) == ["retired", "retired", "current"]


async def test_more_first_calls_than_copies_all_get_a_result(catalog: Catalog, client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copies, "CACHE_ENTRIES_MAX", 2)
    await catalog.set(instance("a"))
    found = await asyncio.gather(*(client.health.choose(f"web{number}") for number in range(4)))
    assert [each.id for each in found] == ["a"] * 4
    assert len(client._chooser._lists._entries) == 2


@pytest.mark.parametrize(
    ("prefix", "key"), [("/shop", "shop/a/b"), ("/shop", "/shop/a/b"), ("x//shop//", "x/shop/a/b"), ("/", "a/b"), ("a", "a/a/b")]
)
async def test_settings_have_relative_names_if_the_agent_normalizes_the_prefix(
    agent: SmallAgent, client: Client, prefix: str, key: str
) -> None:
    agent.reply = AsyncMock(return_value=answer([{"Key": key, "Value": "MQ==", "Flags": 0, "ModifyIndex": 7}], index=7))
    assert await client.keys.settings(prefix) == {"a/b": "1"}
