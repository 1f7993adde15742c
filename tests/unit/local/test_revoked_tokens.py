"""An agent confirms a cached token before it changes its own state."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.errors import NoLeader, PermissionDenied
from rostra.local.servicer import AgentServicer
from rostra.v1 import agent_pb2
from rostra.views.access.callers import DownPolicy, TokenUnchecked
from tests.unit.views.access.known_tokens import callers_of

from .guarded_node import RULES, Agent
from .running_driver import living

CHECK = {"check_id": "c", "name": "c", "status": "HEALTH_STATUS_PASSING", "definition": {"ttl_ms": 3_600_000}}
CHANGES = {
    "RegisterService": {"service": {"id": "web", "name": "web"}, "checks": [CHECK]},
    "DeregisterService": {"service_id": "web"},
    "RegisterCheck": {"check": CHECK},
    "DeregisterCheck": {"check_id": "c"},
    "UpdateTtl": {"check_id": "c", "status": "HEALTH_STATUS_CRITICAL"},
    "SetMaintenance": {"enable": True},
    "Reload": {},
}


async def prepare(life, policy):
    callers, tokens = callers_of(RULES, policy)
    servicer = AgentServicer(life.driver, Agent(), callers=callers)

    def call(method, **fields):
        return getattr(servicer, method)(getattr(agent_pb2, f"{method}Request")(**CHANGES[method] | fields), None)

    TOKEN.set("everything")
    await call("RegisterService")
    return call, tokens


@pytest.mark.parametrize("method", CHANGES)
async def test_a_deletion_that_is_still_on_its_way_counts(tmp_path, method):
    async with living(tmp_path) as life:
        call, tokens = await prepare(life, DownPolicy.KEEP)

        async def look_up(secret, *, is_fresh, **_):
            if is_fresh:
                tokens.remove(secret)

        tokens.look_up = look_up
        with pytest.raises(PermissionDenied):
            await call(method)


@pytest.mark.parametrize("policy", DownPolicy)
async def test_without_a_confirmation_the_down_policy_decides_but_heartbeats_continue(tmp_path, policy):
    async with living(tmp_path) as life:
        call, tokens = await prepare(life, policy)
        tokens.refusal = NoLeader()
        await call("UpdateTtl", status="HEALTH_STATUS_PASSING")
        if policy is DownPolicy.DENY:
            with pytest.raises(TokenUnchecked):
                await call("DeregisterService")
        else:
            assert (await call("DeregisterService")).check_ids == ["c"]


@pytest.mark.parametrize(
    ("earlier", "later", "fields", "expected"),
    [
        ("UpdateTtl", "UpdateTtl", {"status": "HEALTH_STATUS_PASSING"}, {"c": "passing"}),
        ("RegisterService", "DeregisterService", {}, {}),
        ("DeregisterService", "RegisterService", {}, {"c": "passing"}),
        ("RegisterCheck", "DeregisterCheck", {}, {}),
        ("SetMaintenance", "SetMaintenance", {"enable": False}, {"c": "passing"}),
    ],
)
async def test_a_change_that_awaits_its_confirmation_is_not_overtaken(tmp_path, earlier, later, fields, expected):
    async with living(tmp_path) as life:
        call, tokens = await prepare(life, DownPolicy.KEEP)
        confirmed = asyncio.Event()
        tokens.look_up = lambda *_, **__: confirmed.wait()
        first = asyncio.create_task(call(earlier))
        await asyncio.sleep(0)
        tokens.look_up = AsyncMock()
        second = asyncio.create_task(call(later, **fields))
        await asyncio.sleep(0)
        confirmed.set()
        await asyncio.gather(first, second)
        assert {check.check_id: check.status.value for check in life.driver.state.checks().values()} == expected


@pytest.mark.parametrize(("token", "check_id"), [("everything", "other"), ("none", "c")])
async def test_a_heartbeat_does_not_wait_for_another_check_or_token(tmp_path, token, check_id):
    async with living(tmp_path) as life:
        call, tokens = await prepare(life, DownPolicy.KEEP)
        asked = asyncio.Event()

        async def hang(*_, **__):
            asked.set()
            await asyncio.Event().wait()

        tokens.look_up = hang
        with acting_for(token):
            waiting = asyncio.create_task(call("DeregisterCheck", check_id=check_id))
        await asked.wait()
        await call("UpdateTtl", status="HEALTH_STATUS_PASSING")
        assert waiting.cancel()
