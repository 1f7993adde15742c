"""Which machines the catalog admits."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import AsyncIterator

import pytest

from rostra.catalog.admission.admissions import ARRIVAL_NS, Admissions
from rostra.catalog.serving.access_control import AccessSettings
from rostra.common.admission.invitation import Invite, read_invitation
from rostra.common.model.access import AccessKind, Invitation, Token
from rostra.common.model.admission import node_accessor
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.members import MemberStatus
from rostra.errors import BadRequest, Conflict, NotReady, PermissionDenied

from ..conftest import ADMISSION, World, stop
from ..helpers import ID_2, ID_3, member
from .test_access_service import check_rules, start


@pytest.fixture
async def world() -> AsyncIterator[World]:
    world = await start(AccessSettings(check_rules=check_rules), ADMISSION)
    await world.show_issuer()
    yield world
    await stop(world.task)


@pytest.fixture
def admissions(world: World) -> Admissions:
    assert world.role.admissions is not None
    return world.role.admissions


async def invite(world: World, **terms: int) -> Invite:
    return read_invitation((await world.access.invite(Invitation(**terms)))[1])


async def admit(admissions: Admissions, invitation: Invite, node: str, secret: str = "") -> Invitation:
    return await admissions.admit(invitation.secret, invitation.expires_s, node, secret or str(uuid.uuid4()))


def later(admissions: Admissions, time_ns: int) -> None:
    clock = admissions._clock_ns
    admissions._clock_ns = lambda: clock() + time_ns


def token_of(world: World, node: str) -> Token | None:
    return world.role.driver.state.store.access.tokens.get(node_accessor(node))


async def test_a_limit_holds_for_machines_that_come_at_once(world: World, admissions: Admissions) -> None:
    invitation = await invite(world, max_uses=2)
    results = await asyncio.gather(*(admit(admissions, invitation, name) for name in "abcd"), return_exceptions=True)
    assert ["used up" in str(each) for each in results] == [False, False, True, True]
    assert [token_of(world, name) is not None for name in "abcd"] == [True, True, False, False]


async def test_of_two_machines_with_one_name_one_is_admitted_and_one_use_is_counted(world: World, admissions: Admissions) -> None:
    invitation = await invite(world)
    results = await asyncio.gather(admit(admissions, invitation, "a"), admit(admissions, invitation, "A"), return_exceptions=True)
    assert [isinstance(each, Conflict) for each in results] == [False, True]
    (listed,) = (await world.access.list(AccessKind.TOKEN, invitations=True)).value
    assert (listed.invitation, listed.secret_id) == (Invitation(uses=1), "")


async def test_only_the_same_machine_may_repeat_a_used_invitation(world: World, admissions: Admissions) -> None:
    for_servers, server, client = await invite(world, for_servers=True, max_uses=1), str(uuid.uuid4()), str(uuid.uuid4())
    for _ in range(2):
        assert (await admit(admissions, for_servers, "s", server)).for_servers
    assert not (await admit(admissions, await invite(world), "c", client)).for_servers
    with pytest.raises(PermissionDenied, match="used up"):
        await admit(admissions, for_servers, "c", client)


async def test_the_secret_of_another_token_is_refused_and_uses_nothing(world: World, admissions: Admissions) -> None:
    invitation = await invite(world, max_uses=1)
    with pytest.raises(Conflict):
        await admit(admissions, invitation, "a", invitation.secret)
    with pytest.raises(BadRequest):
        await admit(admissions, invitation, "a", "anonymous")
    await admit(admissions, invitation, "a")


async def test_a_name_is_free_only_when_its_node_is_gone(world: World, admissions: Admissions) -> None:
    invitation, store = await invite(world), world.role.driver.state.store
    await admit(admissions, invitation, "new")
    await world.role.writes.write(Registration(Node("printer", "10.0.0.9")))
    world.gossip.change(member("alive", id=ID_2))
    world.gossip.change(member("server", server=True, id=ID_3))
    await world.until(lambda: "server" in store.nodes)
    old, clock = token_of(world, "new"), admissions._clock_ns
    admissions._clock_ns = lambda: old.create_time_ns + ARRIVAL_NS - 1
    for name in ("new", "printer", "Alive", "server"):
        with pytest.raises(Conflict, match="a living node"):
            await admit(admissions, invitation, name)

    admissions._clock_ns = clock
    world.gossip.change(member("server", MemberStatus.FAILED, server=True, id=ID_3))
    await world.until(lambda: store.checks.get(("server", "serfhealth")).status.value == "critical")
    with pytest.raises(Conflict, match="a server has the name"):
        await admit(admissions, invitation, "server")
    await admit(admissions, await invite(world, for_servers=True), "server")
    admissions._clock_ns = lambda: old.create_time_ns + ARRIVAL_NS
    await admit(admissions, invitation, "new")
    assert not world.role.access.is_secret(old.secret_id)


async def test_nobody_is_admitted_after_the_end_or_while_it_is_unknown_who_lives(world: World, admissions: Admissions) -> None:
    invitation = await invite(world)
    world.role.members._current_since, since = None, world.role.members._current_since
    with pytest.raises(NotReady):
        await admit(admissions, invitation, "a")
    world.role.members._current_since = since
    later(admissions, 3601 * 10**9)
    with pytest.raises(PermissionDenied, match="expired on"):
        await admit(admissions, invitation, "a")
    with pytest.raises(PermissionDenied, match="wrong"):
        await admissions.admit(invitation.secret, 2**33, "a", str(uuid.uuid4()))


async def test_a_certificate_needs_the_token_of_that_node(world: World, admissions: Admissions) -> None:
    invitation, secret = await invite(world), str(uuid.uuid4())
    await admit(admissions, invitation, "a", secret)
    await world.role.check_renewal("a", secret)
    for node, wrong in (("b", secret), ("a", invitation.secret)):
        with pytest.raises(PermissionDenied):
            await world.role.check_renewal(node, wrong)
    await world.access.delete(AccessKind.TOKEN, node_accessor("a"))
    with pytest.raises(PermissionDenied):
        await world.role.check_renewal("a", secret)
