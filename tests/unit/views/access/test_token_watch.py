"""The tokens of a hub, with a server whose every word the test decides."""

import asyncio
from typing import Any

import pytest

from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import ANONYMOUS_TOKEN, Policy, Token, TokenGrants
from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import FollowedLog
from rostra.common.model.proto_access import shared_grants
from rostra.common.role_clients.token_messages import TokenState, TokenStates
from rostra.errors import Busy, NoLeader, RostraError
from rostra.views.access import token_watch
from rostra.views.access.callers import Callers, DownPolicy
from rostra.views.access.token_watch import TokenWatch
from tests.support.virtual_time import in_virtual_time, stopped_clock


def grants(rules: str) -> bytes:
    return shared_grants(TokenGrants(Token(""), (Policy("id", "name", rules=rules),)))


async def settle() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


class Server:
    """Also the driver. ``changed`` has the secrets whose permissions were ended."""

    upstream = "here"

    def __init__(self) -> None:
        self.mark_needed = lambda: None
        self.history = FollowedLog()
        self.watch = TokenWatch(self, self.history, lambda: 100.0)
        self.changed: list[str] = []
        self.watch.on_change = self.changed.append
        self.watched: dict[int, str] = {}
        self.barriers: list[asyncio.Future[Any]] = []
        self.reconnect()

    def wake(self) -> None:
        pass

    def barrier(self, consistency: Consistency) -> asyncio.Future[Any]:
        self.barriers.append(asyncio.get_running_loop().create_future())
        return self.barriers[-1]

    def no_leader_error(self) -> RostraError:
        return NoLeader()

    def reconnect(self) -> None:
        self.watch.close()
        self.watched.clear()
        self.watch.open()

    def listen(self) -> list[str]:
        """Takes all requests. Returns the secrets that are watched then."""
        while request := self.watch.take():
            self.watched = {number: secret for number, secret in self.watched.items() if number not in request.remove} | dict(request.add)
        return list(self.watched.values())

    async def ask(self, secret: str, *, is_fresh: bool = False, holds: bool = True) -> asyncio.Task[TokenGrants | None]:
        task = asyncio.create_task(self.watch.look_up(secret, is_fresh=is_fresh, timeout_s=30.0, waits_for_server=holds))
        await settle()
        return task

    async def say(self, secret: str, rules: str | None, index: int = 10, accessor_id: str = "accessor") -> None:
        self.listen()
        (number,) = (number for number, each in self.watched.items() if each == secret)
        self.watch.on_states(TokenStates(index, [TokenState(number) if rules is None else TokenState(number, grants(rules), accessor_id)]))
        await settle()

    async def pass_barriers(self) -> None:
        while self.barriers:
            self.barriers.pop().set_result(None)
        await settle()

    async def learn(self, secret: str, rules: str = "old") -> None:
        task = await self.ask(secret)
        await self.say(secret, rules)
        assert rules_of(task) == rules


def rules_of(task: asyncio.Task[TokenGrants | None]) -> str | None:
    found = task.result()
    return None if found is None else found.policies[0].rules


@pytest.mark.parametrize("first", [None, "as a stranger in report mode"])
async def test_an_unknown_token_may_be_new(first: str | None) -> None:
    server = Server()
    task = await server.ask("new")
    await server.say("new", first, accessor_id=ANONYMOUS_TOKEN)
    second = await server.ask("new")
    await server.say("new", "rules", 11)
    await server.pass_barriers()
    assert rules_of(task) == rules_of(second) == "rules"


async def test_only_a_barrier_after_the_answer_on_the_same_stream_confirms_it() -> None:
    server = Server()
    await server.learn("a")
    task = await server.ask("a", is_fresh=True)
    server.reconnect()
    await server.say("a", "old")
    await server.pass_barriers()
    assert not task.done()
    await server.say("a", "new", 11)
    await server.pass_barriers()
    assert rules_of(task) == "new"


async def test_a_server_that_lags_brings_back_no_right() -> None:
    server = Server()
    for secret in ("changed", "deleted"):
        await server.learn(secret)
    await server.say("changed", "new", 20)
    await server.say("deleted", None, 20)
    assert server.changed == ["changed", "deleted"]
    server.history.unconfirmed_index = 20
    server.reconnect()
    await server.say("changed", "old", 15)
    assert rules_of(await server.ask("changed")) == "new"
    task = await server.ask("deleted")
    await server.say("deleted", "old", 15)
    assert not task.done()
    await server.say("deleted", None, 20)
    await server.pass_barriers()
    assert rules_of(task) is None


async def test_a_log_that_was_put_back_is_believed_also_by_a_lookup_in_progress() -> None:
    server = Server()
    for secret in ("a", "b"):
        await server.learn(secret)
    task = await server.ask("a", is_fresh=True)
    server.watch.forget()
    assert (server.changed, server.listen()) == (["a", "b"], ["a"])
    await server.say("a", "earlier", 3)
    await server.pass_barriers()
    await server.pass_barriers()
    assert rules_of(task) == "earlier"


async def test_the_least_recently_used_tokens_make_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(token_watch, "MIN_TOKENS", 1)
    monkeypatch.setattr(token_watch, "MAX_BYTES", 90_000)
    server = Server()
    for secret in "abcd":
        await server.learn(secret, "x" * 5000)
    server.watch.touch("a")
    assert server.changed == [], "the policy counts once"
    await server.learn("e", "y" * 5000)
    assert server.changed == ["b", "c", "d"]
    await server.learn("f", "y" * 5000)
    assert server.listen() == ["e", "f"]


async def test_a_flood_of_unknown_tokens_is_bounded_and_displaces_none(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(token_watch, "MIN_TOKENS", 0)
    monkeypatch.setattr(token_watch, "MAX_LOOKUPS", 20)
    monkeypatch.setattr(token_watch, "MAX_BYTES", 12_000)
    server = Server()
    await server.learn("known")
    *flood, last = [await server.ask(f"unknown {number}") for number in range(21)]
    assert isinstance(last.exception(), Busy)
    for number in range(10):
        await server.say(f"unknown {number}", None)
    await server.pass_barriers()
    for task in flood[10:]:
        task.cancel()
    await settle()
    assert [rules_of(task) for task in flood[:10]] == [None] * 10
    assert (len(server.watch), server.listen(), server.changed) == (1, ["known"], [])


@pytest.mark.parametrize(("has_server", "holds", "waits_s"), [(True, True, (100, 100)), (True, False, (30,)), (False, True, (100, 30))])
@in_virtual_time
async def test_a_lookup_waits_the_hold_time_unless_a_server_is_long_missing(has_server: bool, holds: bool, waits_s: tuple[int]) -> None:
    server = Server()
    for _ in range(2):
        server.reconnect()
        server.watch.server_found()
        server.upstream = "here" if has_server else ""
        for wait_s in waits_s:
            task = await server.ask("a", holds=holds)
            assert not (await asyncio.wait([task], timeout=wait_s - 1))[0]
            await asyncio.wait([task], timeout=2)
            assert isinstance(task.exception(), NoLeader)
            assert (len(server.watch), server.listen()) == (0, [])


async def test_the_permissions_of_a_deleted_token_are_freed_but_its_rules_outlast_a_change() -> None:
    server = Server()
    callers = Callers(server.watch, "dc1", DownPolicy.KEEP)
    parsed = callers._grants[Level.DENY]
    task = asyncio.create_task(callers.permissions("web"))
    await settle()
    await server.say("web", 'key "a" { policy = "read" }')
    assert task.result().caller.allows(Resource.KEY, Level.READ, "a")
    await server.say("web", 'key "a" { policy = "read" }', 11, accessor_id="another")
    assert (len(parsed.tokens), len(parsed.policies)) == (1, 1)
    await server.say("web", None, 12)
    assert (len(parsed.tokens), len(parsed.policies)) == (0, 0)


async def test_tokens_that_share_their_grants_are_bounded_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(token_watch, "MIN_TOKENS", 1)
    monkeypatch.setattr(token_watch, "MAX_BYTES", token_watch.GRANTS_BYTES + 3 * token_watch.TOKEN_BYTES)
    server = Server()
    for secret in "abcdef":
        await server.learn(secret)
    assert len(server.listen()) <= 3


@pytest.mark.parametrize("is_forgotten", [False, True], ids=["refreshed", "forgotten"])
async def test_a_cached_token_that_is_refreshed_or_forgotten_waits_for_the_server(*, is_forgotten: bool) -> None:
    server = Server()
    callers = Callers(server.watch, "dc1", DownPolicy.KEEP)
    await server.learn("secret", 'operator = "write"')
    await callers.permissions("secret")
    if is_forgotten:
        callers.forget_all()
    with stopped_clock():
        task = asyncio.create_task(callers.permissions("secret") if is_forgotten else callers.refresh("secret"))
        await settle()
        assert not task.done()
        await server.say("secret", 'operator = "read"')
        await server.pass_barriers()
        await task
    assert not (await callers.permissions("secret")).caller.allows(Resource.OPERATOR, Level.WRITE)
