"""Tokens in an agent, with a catalog that can be unreachable."""

import asyncio

import grpc
import pytest

from rostra.client.http import NOT_APPLIED_ERRORS
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import ANONYMOUS_SECRET, ANONYMOUS_TOKEN, Policy, Token, TokenGrants
from rostra.common.model.topics import NODES, Topic, TopicKind
from rostra.common.rpc.status import detail_from_error, error_from_detail, grpc_status, http_status
from rostra.errors import NotServed, PermissionDenied, RostraError
from rostra.views.access.callers import EVERYBODY, MAX_TOKENS, Callers, DownPolicy

from .known_tokens import KnownTokens

DAY_NS = 24 * 3600 * 10**9


def catalog_of(tokens: dict[str, TokenGrants]) -> KnownTokens:
    catalog = KnownTokens({})
    for secret, granted in tokens.items():
        catalog.grant(secret, granted)
    return catalog


def grants(accessor: str, rules: str = "", expiration_ns: int = 0, visible: str = "") -> TokenGrants:
    return TokenGrants(
        Token(accessor, expiration_time_ns=expiration_ns), (Policy(accessor, accessor, rules=rules),), visible_catalog=visible
    )


TOKENS = {"web": grants("1", 'service "web" { policy = "write" }', visible="some"), ANONYMOUS_SECRET: grants(ANONYMOUS_TOKEN)}


@pytest.mark.parametrize(
    ("policy", "known", "unknown"), [(DownPolicy.KEEP, True, False), (DownPolicy.DENY, False, False), (DownPolicy.ALLOW, True, True)]
)
async def test_without_a_server_the_down_policy_decides(policy: DownPolicy, known: bool, unknown: bool) -> None:
    catalog = catalog_of(TOKENS)
    callers = Callers(catalog, "dc1", policy)
    await callers.permissions("web")
    catalog.upstream = ""
    callers.on_server_lost()
    for secret, is_allowed in (("web", known), ("never seen", unknown), ("never seen", unknown)):
        if is_allowed:
            assert (await callers.permissions(secret)).caller.allows(Resource.SERVICE, Level.WRITE, "web")
        else:
            with pytest.raises(NotServed):
                await callers.permissions(secret)


async def test_a_token_that_no_server_can_check_gets_an_error_that_clients_repeat() -> None:
    catalog = catalog_of(TOKENS)
    catalog.upstream = ""
    with pytest.raises(RostraError) as raised:
        await Callers(catalog, "dc1", DownPolicy.KEEP).permissions("web")
    for error in (raised.value, error_from_detail(detail_from_error(raised.value))):
        assert (http_status(error), grpc_status(error)) == (500, grpc.StatusCode.UNAVAILABLE)
        assert str(error) == "rpc error getting client: no server answers, so the token cannot be checked"
        assert any(text in str(error) for text in NOT_APPLIED_ERRORS)


async def test_without_access_control_tokens_share_nothing_and_their_permissions_end_when_it_begins() -> None:
    callers = Callers(catalog_of(TOKENS), "dc1")
    web, other = await callers.permissions("web"), await callers.permissions("other")
    assert len({web.scope, other.scope, EVERYBODY.scope}) == 3
    callers.set_enabled(is_on=True)
    assert not web.is_current
    assert not (await callers.permissions("web")).caller.allows(Resource.KEYRING, Level.READ)
    with pytest.raises(PermissionDenied, match="ACL not found"):
        await callers.permissions("other")


async def test_without_access_control_the_number_of_remembered_tokens_is_bounded() -> None:
    callers = Callers(catalog_of({}), "dc1")
    found = [await callers.permissions(f"secret {number}") for number in range(MAX_TOKENS + 1)]
    assert [permissions.is_current for permissions in found] == [False] + [True] * MAX_TOKENS


async def test_without_access_control_waiting_reads_do_not_displace_each_others_tokens(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.views.access.callers.MAX_TOKENS", 4)
    callers = Callers(catalog_of({}), "dc1")
    ended: list[str] = []
    for number in range(10):
        (await callers.permissions(f"waiting {number}")).listen(lambda: ended.append("ended"))
    others = [await callers.permissions(f"other {number}") for number in range(200)]
    assert not ended
    assert sum(permissions.is_current for permissions in others) <= 20
    callers.set_enabled(is_on=True)
    assert len(ended) == 10


async def test_a_token_ends_when_it_expires() -> None:
    now = [DAY_NS]
    catalog = catalog_of({"short": grants("1", expiration_ns=DAY_NS + 10_000_000)})
    callers = Callers(catalog, "dc1", DownPolicy.KEEP, clock_ns=lambda: now[0])
    permissions, ended = await callers.permissions("short"), asyncio.Event()
    permissions.listen(ended.set)
    async with asyncio.timeout(60):
        await ended.wait()
    now[0] += 10_000_000
    with pytest.raises(PermissionDenied):
        await callers.permissions("short")


async def test_a_visible_set_is_read_with_a_token_that_is_still_valid() -> None:
    catalog = catalog_of({"a": grants("1", visible="some"), "b": grants("2", visible="some")})
    callers = Callers(catalog, "dc1", DownPolicy.KEEP)
    (await callers.permissions("a"), await callers.permissions("b"))
    shown = Topic(TopicKind.NODES, "", "some")
    assert callers.token_of(shown) == "b"
    catalog.grant("b", None)
    assert callers.token_of(shown) == "a"
    catalog.grant("a", None)
    assert callers.token_of(shown) == ""


async def test_a_read_begins_again_when_the_permissions_change() -> None:
    catalog = catalog_of(TOKENS)
    callers, seen = Callers(catalog, "dc1", DownPolicy.KEEP), []

    async def work(permissions: object) -> int:
        seen.append(permissions)
        if len(seen) == 1:
            catalog.grant("web", grants("1"))
            await asyncio.Event().wait()
        return len(seen)

    async with asyncio.timeout(60):
        assert await callers.while_current("web", work) == 2


async def test_without_access_control_everybody_sees_everything() -> None:
    callers = Callers(catalog_of({}), "dc1")
    assert callers.cached_permissions("") is EVERYBODY
    assert (await callers.permissions("anything")).caller is EVERYBODY.caller
    assert EVERYBODY.scope_topics((NODES,)) == (NODES,)


async def test_listeners_hear_of_permissions_that_only_the_down_policy_gives() -> None:
    """A response that was built with them must not be reused once the server is back."""
    catalog, heard = catalog_of(TOKENS), []
    callers = Callers(catalog, "dc1", DownPolicy.ALLOW)
    callers.listen(lambda: heard.append(True))
    await callers.permissions("web")
    assert not heard
    catalog.upstream = ""
    await callers.permissions("never seen")
    assert heard
