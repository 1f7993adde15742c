"""The tokens of a hub, with a real catalog behind it."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from rostra.catalog.authorization import token_watches
from rostra.catalog.streams import messages
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import AccessKind, Link, Policy, RemoveAccess, Role, SetAccess, Token
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.common.role_clients.messages import BarrierRequest, BarrierResponse, Ended, Subscribe
from rostra.common.role_clients.token_messages import TokenState, TokenStates, WatchTokens, read_grants
from rostra.errors import BadRequest, Busy, PermissionDenied, Resync
from rostra.views.access.callers import DownPolicy, TokenPermissions
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..guarded import POLICY, ROLE, settings, start, token
from .watching import next_event

WRITES = 'key_prefix "" { policy = "write" }'


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    await world.role.writes.write(SetAccess(Policy(POLICY, "policy", rules=WRITES)))
    await world.role.writes.write(SetAccess(Role(ROLE, "role", policies=(Link(POLICY),))))
    yield world
    await stop(world.task)


@pytest.fixture
async def hub(world: World) -> AsyncIterator[Hub]:
    hub = Hub(FixedUpstreams([Upstream("here", world.channel)]), IDENTITY, down_policy=DownPolicy.KEEP, hold_s=60.0)
    task = asyncio.create_task(hub.run())
    await hub.barrier(Consistency.DEFAULT)
    yield hub
    await stop(task)


async def members(world: World, count: int) -> list[Token]:
    """Makes tokens that have the role."""
    tokens = [Token(*(f"{kind * 8}-0000-4000-8000-{number:012}" for kind in "12"), roles=(Link(ROLE),)) for number in range(count)]
    await asyncio.gather(*(world.role.writes.write(SetAccess(each, create=True)) for each in tokens))
    return tokens


async def permissions_of(hub: Hub, tokens: list[Token]) -> list[TokenPermissions]:
    return await asyncio.gather(*(hub.callers.permissions(each.secret_id) for each in tokens))


async def states(watch: WatchStream) -> list[TokenStates]:
    """What the server says about tokens before it answers a barrier."""
    await watch.send(BarrierRequest(1, Consistency.DEFAULT, 20.0))
    found = []
    while not isinstance(event := await watch.receive(), BarrierResponse):
        if isinstance(event, TokenStates):
            found.append(event)
    return found


@pytest.mark.ci
async def test_tokens_share_their_permissions_and_are_no_topics(world: World, hub: Hub) -> None:
    tokens = await members(world, 5)
    topics = hub.health.stats()["views"]["topics"]
    found = await permissions_of(hub, tokens)
    assert [permissions.caller.accessor_id for permissions in found] == [each.accessor_id for each in tokens]
    assert len({permissions.caller.permissions for permissions in found}) == 1
    assert hub.health.stats()["views"]["topics"] == topics


@pytest.mark.ci
@pytest.mark.parametrize(
    "change",
    [
        SetAccess(Policy(POLICY, "policy")),
        RemoveAccess(AccessKind.POLICY, POLICY),
        SetAccess(Role(ROLE, "role")),
        RemoveAccess(AccessKind.ROLE, ROLE),
    ],
)
async def test_no_barrier_passes_a_change_of_permissions(world: World, hub: Hub, change: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    tokens = await members(world, 20)
    other = await hub.callers.permissions(await token(world, WRITES))
    before, changes = await permissions_of(hub, tokens), hub.changes
    assert all(world.role.access.caller_now(each.secret_id).allows(Resource.KEY, Level.READ) for each in tokens)
    monkeypatch.setattr(token_watches, "MAX_RESPONSE_BYTES", 1)  # a message for each token
    await world.role.writes.write(change)
    await hub.barrier(Consistency.DEFAULT)
    assert not any(permissions.is_current for permissions in before)
    assert other.is_current
    assert hub.changes > changes
    assert not any(permissions.caller.allows(Resource.KEY, Level.READ) for permissions in await permissions_of(hub, tokens))
    assert not any(world.role.access.caller_now(each.secret_id).allows(Resource.KEY, Level.READ) for each in tokens)


@pytest.mark.ci
async def test_a_new_stream_ends_only_the_permissions_that_changed_meanwhile(world: World, hub: Hub) -> None:
    tokens = await members(world, 3)
    found = await permissions_of(hub, tokens)
    world.role.stream_servicer.close_watches(Resync("the test ends the stream"))
    await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, tokens[0].accessor_id))
    await world.role.writes.write(SetAccess(replace(tokens[1], roles=())))
    await world.until(lambda: not found[0].is_current and not found[1].is_current)
    with pytest.raises(PermissionDenied, match=r"^ACL not found$"):
        await hub.callers.permissions(tokens[0].secret_id)
    assert not (await hub.callers.permissions(tokens[1].secret_id)).caller.allows(Resource.KEY, Level.READ)
    assert found[2].is_current
    assert hub.health.stats()["views"]["tokens"] == "2"


async def test_a_token_with_a_long_policy_is_found(world: World, hub: Hub) -> None:
    secret = await token(world, WRITES + "\n" * 5000)
    assert (await hub.callers.permissions(secret)).caller.allows(Resource.KEY, Level.WRITE)


async def test_a_stream_hears_only_of_its_own_tokens(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(messages, "MAX_UNFRAGMENTED_BYTES", 10)  # as with policies that are larger than a message
    monkeypatch.setattr(messages, "FRAGMENT_BYTES", 50)
    first, second, third = await members(world, 3)
    async with world.streams.watch() as watch:
        await watch.send_tokens(WatchTokens({1: first.secret_id, 2: second.secret_id, 3: "unknown"}))
        one, two, unknown = (state for event in await states(watch) for state in event.states)
        assert (one.accessor_id, two.accessor_id, unknown) == (first.accessor_id, second.accessor_id, TokenState(3))
        assert one.grants == two.grants
        assert read_grants(one.grants).token == Token("", roles=(Link(ROLE, "role"),))
        await watch.send_tokens(WatchTokens({}, [2]))
        assert await states(watch) == []
        await token(world, WRITES)
        for each in (second, third):
            await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, each.accessor_id))
        assert await states(watch) == []
        await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, first.accessor_id))
        assert [event.states for event in await states(watch)] == [[TokenState(1)]]
    await world.until(lambda: not world.role._parts.token_watches._dependents.of(None))


async def test_a_barrier_waits_for_all_tokens_before_it(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(token_watches, "MAX_RESPONSE_BYTES", 1)  # a message for each token
    tokens = await members(world, 10)
    world.consensus.knows_at_once = True
    async with world.streams.watch() as watch:
        await watch.send_tokens(WatchTokens(dict(enumerate(each.secret_id for each in tokens))))
        assert len(await states(watch)) == len(tokens)


async def test_a_token_expires_by_the_clock_of_the_server_too(world: World) -> None:
    (member,) = await members(world, 1)
    end_ns = world.role.access.clock_ns() + 3600 * 10**9
    short = Token(POLICY.replace("c", "3"), POLICY.replace("c", "4"), roles=member.roles, expiration_time_ns=end_ns)
    await world.role.writes.write(SetAccess(short, create=True))
    world.role.access.clock_ns = lambda: end_ns - 1_000_000
    async with world.streams.watch() as watch, asyncio.timeout(60):
        await watch.send_tokens(WatchTokens({1: short.secret_id}))
        while not isinstance(event := await watch.receive(), TokenStates) or event.states[0].grants:
            if isinstance(event, TokenStates):
                assert event.states[0].expiration_time_ns == end_ns
                world.role.access.clock_ns = lambda: end_ns


@pytest.mark.ci
@pytest.mark.parametrize(("limit", "error"), [("MAX_BATCH", BadRequest), ("MAX_TOKENS", Busy)])
async def test_too_many_tokens_end_the_stream(world: World, monkeypatch: pytest.MonkeyPatch, limit: str, error: type[Exception]) -> None:
    monkeypatch.setattr(token_watches, limit, 2)
    async with world.streams.watch() as watch:
        await watch.send_tokens(WatchTokens({1: "a", 2: "b", 3: "c"}))
        with pytest.raises(error, match=r"must not exceed 2 items|limit of 2 watched tokens"):
            await states(watch)


async def test_a_subscription_to_all_access_changes_with_an_unknown_token_is_refused(world: World) -> None:
    async with world.streams.watch() as watch, asyncio.timeout(30):
        await watch.send(Subscribe(1, ACCESS_TOPIC, token="unknown"))
        ended = await next_event(watch)
    assert isinstance(ended, Ended)
    assert isinstance(ended.error, PermissionDenied)
