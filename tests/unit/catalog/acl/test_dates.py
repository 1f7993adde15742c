"""Tokens and invitations end at their date, whatever the time of the log is."""

import asyncio
import time
import uuid
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from rostra.catalog.acl.expired_tokens import CONFIRMATION_DELAY_S, RemovalDate
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.model.access import AccessKind, SetAccess, Token
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.consensus import encode_date
from rostra.errors import NotFound, Unavailable
from rostra.v1 import raft_pb2
from tests.support.virtual_time import in_virtual_time

from ..conftest import ADMISSION, World, stop
from .acl_catalog import HOUR_NS, check_rules, start
from .admitting import admit, invite

pytestmark = pytest.mark.ci

DAY_NS = 24 * HOUR_NS


@pytest.fixture
async def world() -> AsyncIterator[World]:
    """As in a mixed cluster, the log does not get the secrets, which need level 4."""

    def unread() -> ClusterSecrets:
        raise Unavailable("no files")

    world = await start(AccessSettings(check_rules=check_rules), replace(ADMISSION, cluster_secrets=unread))
    await world.show_issuer()
    yield world
    await stop(world.task)


async def token_until(world: World, date_ns: int) -> str:
    token = Token(str(uuid.uuid4()), str(uuid.uuid4()), expiration_time_ns=date_ns)
    await world.role.writes.write(SetAccess(token, create=True))
    return token.accessor_id


@pytest.mark.parametrize(("ahead_ns", "within_s"), [(0, 5), (DAY_NS, CONFIRMATION_DELAY_S + 120), (-DAY_NS, CONFIRMATION_DELAY_S + 120)])
@in_virtual_time
async def test_the_leader_removes_only_the_token_that_has_expired(ahead_ns: int, within_s: float) -> None:
    world, date_ns = await start(AccessSettings(check_rules=check_rules)), time.time_ns() - 60 * 10**9
    world.consensus.first_ns = time.time_ns() + ahead_ns
    tokens = world.role.driver.state.store.access.tokens
    lasting, ended = await token_until(world, date_ns + 8 * HOUR_NS), await token_until(world, date_ns)
    await asyncio.sleep(within_s)
    assert (lasting in tokens, ended in tokens) == (True, False)
    await stop(world.task)


async def test_an_expired_token_is_not_shown_while_its_removal_waits(world: World) -> None:
    ended = await token_until(world, time.time_ns())
    assert ended not in [each.accessor_id for each in (await world.access.list(AccessKind.TOKEN)).value]
    with pytest.raises(NotFound):
        await world.access.get(AccessKind.TOKEN, ended)
    assert ended in world.role.driver.state.store.access.tokens


@pytest.mark.parametrize("ahead_ns", [-DAY_NS, 0, HOUR_NS // 2, DAY_NS])
async def test_a_valid_invitation_admits_even_if_the_log_is_past_its_end(world: World, ahead_ns: int) -> None:
    world.consensus.first_ns = time.time_ns() + ahead_ns
    world.consensus.commit(encode_date(time.time_ns()), kind=raft_pb2.ENTRY_KIND_NO_OP)
    invitation, admissions = await invite(world), world.role.admissions
    assert admissions is not None
    await admit(admissions, invitation, "a")
    with pytest.raises(Unavailable, match="may still be running"):
        await admit(admissions, invitation, "a")


@pytest.mark.parametrize("log_ns", [0, DAY_NS, DAY_NS + 12 * HOUR_NS, 3 * DAY_NS])
def test_a_clock_that_is_ahead_for_a_while_confirms_no_later_date(log_ns: int) -> None:
    for begins_s in range(0, 1800, 60):  # also from the first poll on, as on a machine that has just started
        date = RemovalDate()
        for now in range(0, 3600, 60):
            true_ns = DAY_NS + now * 10**9
            wall_ns = true_ns + (DAY_NS if begins_s <= now < begins_s + CONFIRMATION_DELAY_S else 0)
            assert date.at(wall_ns, log_ns, now) <= true_ns


def test_a_clock_that_stays_ahead_of_the_log_is_believed_in_the_end() -> None:
    date = RemovalDate()
    found = [date.at(2 * DAY_NS + now * 10**9, DAY_NS, now) for now in range(0, 3600, 60)]
    assert found[-1] >= 2 * DAY_NS + (3540 - 2 * CONFIRMATION_DELAY_S) * 10**9
