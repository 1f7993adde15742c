"""What tokens permit in this process: the recovery token, and the time without a server."""

import pytest

from rostra.common.access.levels import Level, Resource
from rostra.common.model.topics import NODES
from rostra.common.rpc.caller import acting_for
from rostra.errors import NotServed, PermissionDenied
from rostra.views.access.callers import Callers, DownPolicy, current_caller

from .known_tokens import KnownTokens, callers_of

RECOVERY = "known to this agent only"
POLICIES = tuple(DownPolicy)


@pytest.mark.parametrize("down_policy", POLICIES)
async def test_the_recovery_token_operates_its_agent_also_without_servers(down_policy: DownPolicy) -> None:
    callers, tokens = callers_of({}, down_policy)
    tokens.upstream = ""
    callers.set_recovery(RECOVERY, "n1")
    permissions = await callers.permissions(RECOVERY)
    caller = permissions.caller
    assert caller.allows(Resource.AGENT, Level.WRITE, "n1")
    assert caller.allows(Resource.NODE, Level.READ, "any")
    assert not caller.allows(Resource.AGENT, Level.READ, "n2")
    assert not caller.allows(Resource.NODE, Level.WRITE, "n1")
    assert not caller.allows(Resource.SERVICE, Level.READ, "web")
    with pytest.raises(NotServed, match="no server answers"):
        permissions.scope_topics((NODES,))


async def test_a_secret_that_the_catalog_knows_too_has_the_permissions_of_both() -> None:
    callers, tokens = callers_of({"twin": 'operator = "write"'})
    callers.set_recovery(RECOVERY, "n1")
    alone = await callers.permissions(RECOVERY)
    with pytest.raises(PermissionDenied, match=r"^ACL not found$"):
        alone.scope_topics((NODES,))
    tokens.set(RECOVERY, 'operator = "write"')
    both, twin = await callers.permissions(RECOVERY), await callers.permissions("twin")
    assert not alone.is_current
    assert both.caller.allows(Resource.OPERATOR, Level.WRITE)
    assert both.caller.allows(Resource.AGENT, Level.WRITE, "n1")
    assert not both.caller.allows(Resource.AGENT, Level.READ, "n2")
    assert both.scope_topics((NODES,)) == twin.scope_topics((NODES,))
    assert both.scope != twin.scope, "they must not share answers"
    assert both.caller.visible_set(Resource.NODE) != twin.caller.visible_set(Resource.NODE)
    tokens.remove(RECOVERY)
    again = await callers.permissions(RECOVERY)
    assert not both.is_current
    assert again.caller.allows(Resource.AGENT, Level.WRITE, "n1")
    assert not again.caller.allows(Resource.OPERATOR, Level.WRITE)


async def test_the_permissions_of_the_catalog_come_back_with_a_server() -> None:
    tokens, now_ns = KnownTokens({RECOVERY: 'operator = "write"'}), [10**9]
    callers = Callers(tokens, "dc1", DownPolicy.DENY, clock_ns=lambda: now_ns[0])
    callers.set_recovery(RECOVERY, "n1")
    assert (await callers.permissions(RECOVERY)).caller.allows(Resource.OPERATOR, Level.WRITE)
    tokens.upstream = ""
    callers.on_server_lost()
    caller = (await callers.permissions(RECOVERY)).caller
    assert (caller.allows(Resource.AGENT, Level.WRITE, "n1"), caller.allows(Resource.OPERATOR, Level.WRITE)) == (True, False)
    tokens.upstream = "here"
    now_ns[0] += 2 * 10**9
    assert (await callers.permissions(RECOVERY)).caller.allows(Resource.OPERATOR, Level.WRITE)


async def test_a_new_recovery_token_replaces_the_former_one() -> None:
    callers, _ = callers_of({RECOVERY: 'operator = "write"'})
    assert (await callers.permissions(RECOVERY)).caller.allows(Resource.OPERATOR, Level.WRITE)
    callers.set_recovery(RECOVERY, "n1")
    permissions = await callers.permissions(RECOVERY)
    assert permissions.caller.allows(Resource.AGENT, Level.WRITE, "n1")
    callers.set_recovery("", "n1")
    assert not permissions.is_current
    assert not (await callers.permissions(RECOVERY)).caller.allows(Resource.AGENT, Level.WRITE, "n1")
    assert (await callers.permissions(RECOVERY)).caller.allows(Resource.OPERATOR, Level.WRITE)
    assert not (await callers.permissions("")).caller.allows(Resource.NODE, Level.READ)


@pytest.mark.parametrize("down_policy", POLICIES)
async def test_without_servers_an_unknown_token_may_do_nothing(down_policy: DownPolicy) -> None:
    callers, tokens = callers_of({}, down_policy)
    tokens.upstream = ""
    for _ in range(2):
        if down_policy is DownPolicy.ALLOW:
            assert (await callers.permissions("never seen")).caller.allows(Resource.AGENT, Level.READ, "n1")
        else:
            with pytest.raises(NotServed):
                await callers.permissions("never seen")


async def test_the_present_caller_is_that_of_the_task() -> None:
    callers, tokens = callers_of({"web": 'service "web" { policy = "read" }'})
    with acting_for("web"):
        caller = await current_caller(callers)
    assert caller is not None
    assert caller.allows(Resource.SERVICE, Level.READ, "web")
    assert await current_caller(None) is None
    assert await current_caller(Callers(KnownTokens({}), "dc1")) is None
    tokens.remove("web")
    with acting_for("web"), pytest.raises(PermissionDenied, match=r"^ACL not found$"):
        await current_caller(callers)
