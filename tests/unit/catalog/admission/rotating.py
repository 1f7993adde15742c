"""A catalog that rotates the cluster's secrets."""

import uuid
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from rostra.agent.admission.keys import new_authority
from rostra.catalog.admission import admissions
from rostra.catalog.admission import secrets as keeper
from rostra.catalog.admission.reports import Reports
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.admission.invitation import read_invitation
from rostra.common.model.access import Invitation
from rostra.common.model.admission import ClusterSecrets

from ..acl.acl_catalog import check_rules, start
from ..conftest import ADMISSION, IDENTITY, World, stop
from ..discovery.membership import Servers
from ..helpers import member

OLD, NEW, NEWER = (bytes([number]) * 32 for number in range(3))
AUTHORITY = new_authority()
FIRST = ClusterSecrets(AUTHORITY.certificate.decode(), AUTHORITY.key.decode(), (OLD,), "consul")


@pytest.fixture
async def world(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    monkeypatch.setattr(keeper, "POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr(admissions, "RETRY_DELAY_S", 0.01)
    world = await start(AccessSettings(check_rules=check_rules), replace(ADMISSION, cluster_secrets=lambda: FIRST))
    Servers(world, IDENTITY.name)
    await world.show_issuer()
    access = world.role.driver.state.store.access
    # written later, it could replace a report
    await world.until(lambda: access.cluster_secrets and access.member(IDENTITY.name).membership)
    yield world
    await stop(world.task)


def reports(world: World) -> Reports:
    assert world.role.reports is not None
    return world.role.reports


async def admitted(world: World, name: str, address: str = "10.0.0.7", **tags: str) -> str:
    """Admits a living client, and returns its token."""
    assert world.role.admissions is not None
    invitation, secret = read_invitation((await world.access.invite(Invitation()))[1]), str(uuid.uuid4())
    await world.role.admissions.admit(invitation.secret, invitation.expires_s, name, secret)
    world.gossip.change(replace(member(name, **tags), address=address))
    await world.until(lambda: name in world.role.members.members)
    return secret
