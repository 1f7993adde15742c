"""The Python client's lock outlasts a failed agent for its whole TTL."""

import json
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from rostra.client import Client, locks
from rostra.common.model.authors import EXPIRY
from rostra.common.model.catalog import HealthStatus
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import DestroySession, Session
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


async def acquire(world: World, key: str, session: str) -> None:
    await world.keys.write(KeyOperation(KeyVerb.LOCK, key.encode(), b"value", locks.LOCK_FLAGS, session=session))


async def hold(world: World, lock: locks.Lock) -> str:
    """Acquires the lock with the session that the client requests, on a failed node that is named after the key."""
    with patch.object(locks, "create_session") as create:
        await lock._create_session()
    await set_health(world, lock.key, HealthStatus.CRITICAL)
    requested = new_session(json.dumps(create.call_args.args[1]).encode(), lock.key)
    session, _ = await world.sessions.create(requested)
    await acquire(world, lock.key, session)
    return session


def held(world: World) -> set[str]:
    store = world.role.driver.state.store
    return {key.decode() for session in store.sessions for key in store.keys.locks.held_by(session.id)}


@pytest.fixture
async def leader(in_process_world: World):
    in_process_world.consensus.lead(1, here=True)
    with stopped_clock():
        yield in_process_world


async def test_a_failed_node_does_not_shorten_the_ttl(leader: World) -> None:
    await hold(leader, Client().lock("lock", ttl=100))
    await hold(leader, Client().election("election", ttl=86_400))
    await pass_time(195)
    assert held(leader) == {"lock", "election"}
    await pass_time(10)
    assert held(leader) == {"election"}


async def test_the_entries_of_an_early_release_by_version_0_7_still_apply(leader: World) -> None:
    session = await hold(leader, Client().lock("lock", ttl=300))
    for command in (KeyOperation(KeyVerb.UNLOCK, b"lock", b"value", locks.LOCK_FLAGS, session=session), DestroySession(session)):
        await leader.role.writes.write(command, author=EXPIRY)
    rival, _ = await leader.sessions.create(Session("", "lock"))
    await acquire(leader, "lock", rival)
    assert leader.role.driver.state.store.keys.get(b"lock").session == rival
