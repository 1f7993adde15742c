"""The Python client's long lock passes on soon after its machine has died, and never while its holder may trust it."""

from __future__ import annotations

import json
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from rostra.client import Client, locks
from rostra.common.model.catalog import HealthStatus
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import Session
from rostra.errors import NoLeader, NotFound
from rostra.gateway.api.kv.session_requests import new_session
from tests.support.virtual_time import skip, stopped_clock

from ..conftest import World
from ..helpers import alive, registration

pytestmark = pytest.mark.ci


async def pass_time(seconds: float) -> None:
    for _ in range(round(seconds * 2)):
        await skip(0.5)


async def set_health(world: World, node: str, status: HealthStatus) -> None:
    await world.client.register(registration(node, checks=tuple(replace(check, status=status) for check in alive())))


async def acquire(world: World, key: str, session: str, flags: int = locks.FLAGS) -> None:
    await world.keys.write(KeyOperation(KeyVerb.LOCK, key.encode(), b"value", flags, session=session))


async def hold(world: World, lock: locks.Lock, flags: int = locks.FLAGS, **changes: Any) -> str:
    """Acquires the lock with the session that the client requests, on a failed node that is named after the key."""
    with patch.object(locks, "create_session") as create:
        await lock._create_session()
    await set_health(world, lock.key, HealthStatus.CRITICAL)
    requested = new_session(json.dumps(create.call_args.args[1]).encode(), lock.key)
    session, _ = await world.sessions.create(replace(requested, **changes))
    await acquire(world, lock.key, session, flags)
    return session


def held(world: World) -> set[str]:
    store = world.role.driver.state.store
    return {key.decode() for session in store.sessions for key in store.keys.locks.held_by(session.id)}


@pytest.fixture
async def leader(near: World):
    near.consensus.lead(1, here=True)
    with stopped_clock():
        yield near


async def test_the_lock_of_a_dead_machine_passes_on_after_the_lease_of_its_holder(leader: World) -> None:
    session = await hold(leader, Client().lock("lock", ttl=300))
    await hold(leader, Client().election("election", ttl=86_400))
    await pass_time(locks.MAX_DELAY_S + 2)
    assert held(leader) == {"lock", "election"}
    await pass_time(10)
    assert held(leader) == set()
    assert leader.role.driver.state.store.keys.get(b"lock").value == b"value"
    with pytest.raises(NotFound):
        await leader.sessions.renew(session)
    rival, _ = await leader.sessions.create(Session("", "lock"))
    await acquire(leader, "lock", rival)
    assert held(leader) == {"lock"}


async def test_a_lock_that_may_still_be_trusted_is_kept(leader: World) -> None:
    lock = Client().lock
    renewed = await hold(leader, lock("renewed", ttl=300))
    await hold(leader, lock("recovered", ttl=300))
    await hold(leader, lock("flapping", ttl=300))
    await hold(leader, lock("short-delay", ttl=300, lock_delay=15))
    await hold(leader, lock("other-name", ttl=300), name="lock of another client")
    await hold(leader, lock("other-flags", ttl=300), flags=0)
    await hold(leader, lock("no-ttl", ttl=300), ttl="")
    await acquire(leader, "second-key", await hold(leader, lock("first-key", ttl=300)))
    before = held(leader)
    await pass_time(30)
    await leader.sessions.renew(renewed)
    for node in ("recovered", "flapping"):
        await set_health(leader, node, HealthStatus.PASSING)
    await pass_time(3)
    await set_health(leader, "flapping", HealthStatus.CRITICAL)
    await pass_time(45)
    assert held(leader) == before
    await pass_time(30)
    assert before - held(leader) == {"flapping"}, "a holder that has outlived its node may only have blocked its event loop"


async def test_a_new_leader_waits_for_a_whole_lease(leader: World) -> None:
    await hold(leader, Client().lock("lock", ttl=300))
    await pass_time(20)
    leader.consensus.lead(2, here=True)
    await pass_time(locks.MAX_DELAY_S)
    assert held(leader) == {"lock"}
    await pass_time(12)
    assert held(leader) == set()


async def test_a_session_is_not_renewed_while_its_release_may_still_be_applied(leader: World) -> None:
    session = await hold(leader, Client().lock("lock", ttl=300))
    await pass_time(locks.MAX_DELAY_S)
    with patch.object(leader.role.session_expiry._writes, "write", side_effect=NoLeader):
        await pass_time(12)
        assert held(leader) == {"lock"}
        with pytest.raises(NotFound):
            await leader.sessions.renew(session)
    await pass_time(3)
    assert held(leader) == set()
