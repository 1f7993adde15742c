"""A catalog that issues invitations and admits nodes."""

import uuid
from collections.abc import AsyncIterator

import pytest

from rostra.catalog.admission.admissions import Admissions
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.admission.invitation import Invite, read_invitation
from rostra.common.model.access import AccessKind, Invitation, Token
from rostra.common.model.admission import node_accessor

from ..conftest import ADMISSION, World, stop
from .acl_catalog import check_rules, start

HOST = "10.0.0.1"


@pytest.fixture
async def world() -> AsyncIterator[World]:
    world = await start(AccessSettings(check_rules=check_rules), ADMISSION)
    await world.show_issuer()
    await world.until(lambda: world.role.driver.state.store.access.cluster_secrets is not None)
    yield world
    await stop(world.task)


async def invite(world: World, **terms: int) -> Invite:
    return read_invitation((await world.access.invite(Invitation(**terms)))[1])


async def admit(admissions: Admissions, invitation: Invite, node: str, secret: str = "", host: str = HOST) -> Invitation:
    return await admissions.admit(invitation.secret, invitation.expires_s, node, secret or str(uuid.uuid4()), key=b"key", host=host)


def later(admissions: Admissions, time_ns: int) -> None:
    clock = admissions._clock_ns
    admissions._clock_ns = lambda: clock() + time_ns


def token_of(world: World, node: str) -> Token | None:
    return world.role.driver.state.store.access.tokens.get(node_accessor(node))


async def invitations(world: World) -> list[Token]:
    return list((await world.access.list(AccessKind.TOKEN, invitations=True)).value)
