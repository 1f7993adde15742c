"""The limit that a server puts on the logins of one address."""

import asyncio
import json
import time

import pytest
from msgspec.structs import replace

from rostra.catalog.acl.logins import service
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.model.access import AccessKind, AuthMethod, BindingRule, SetAccess
from rostra.common.rpc.caller import acting_for
from rostra.errors import Busy, PermissionDenied, Unavailable
from tests.unit.catalog.conftest import World, stop

from ..acl_catalog import check_rules, start
from .credentials import CURVE, STRANGER, pem, signed
from .provider import key_set, provider


@pytest.mark.ci
async def test_an_address_is_limited_but_not_a_gateway_in_the_same_process(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "FAILURES_PER_S", 1e-6)
    logins = service.Logins(world.role.driver, "dc1", time.time)
    for source in ["ipv4:127.0.0.1", ""] * service.FAILURE_BURST + ["", "ipv4:127.0.0.2"]:
        with pytest.raises(PermissionDenied, match="ACL not found"):
            await logins.verify("absent", "x", source)
    with pytest.raises(Busy, match="too many failed logins from this address"):
        await logins.verify("absent", "x\n", "ipv4:127.0.0.1")


@pytest.fixture
async def guarded():
    world = await start(AccessSettings(check_rules=check_rules))
    yield world
    await stop(world.task)


@pytest.mark.ci
@pytest.mark.parametrize("changes_keys", [True, False])
async def test_keys_that_are_replaced_during_a_login_grant_nothing(guarded: World, changes_keys: bool) -> None:
    async with provider() as slow:
        slow.pages["/keys"] = key_set(one=CURVE)
        method = AuthMethod("m", "jwt", config=json.dumps({"JWKSURL": f"{slow.url}/keys"}))
        await guarded.role.writes.write(SetAccess(method, create=True))
        slow.release.clear()
        login = asyncio.create_task(guarded.access.login("m", signed(), {}))
        await slow.asked.wait()
        config = json.dumps({"JWTValidationPubKeys": [pem(STRANGER)]}) if changes_keys else method.config
        await guarded.role.writes.write(SetAccess(replace(method, description="new", config=config)))
        await guarded.access.set(BindingRule("", "m", "service", "db"), create=True)
        slow.release.set()
        if changes_keys:
            with pytest.raises(Unavailable, match="changed during the login"):
                await login
        else:
            assert (await login).service_identities


async def test_a_token_that_is_deleted_while_its_write_waits_for_the_provider_stores_no_method(guarded: World) -> None:
    manager = await guarded.access.bootstrap()
    async with provider() as slow:
        slow.pages["/keys"] = key_set(one=CURVE)
        slow.release.clear()
        method = AuthMethod("m", "jwt", config=json.dumps({"JWKSURL": f"{slow.url}/keys"}))
        with acting_for(manager.secret_id):
            write = asyncio.create_task(guarded.access.set(method, create=True))
        await slow.asked.wait()
        await guarded.access.delete(AccessKind.TOKEN, manager.accessor_id)
        slow.release.set()
        with pytest.raises(PermissionDenied, match="ACL not found"):
            await write
