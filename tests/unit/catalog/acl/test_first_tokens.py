"""The first tokens of a cluster that admits its nodes."""

import uuid
from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.catalog.acl.first_token import next_first_token
from rostra.catalog.acl.leader import AccessLeader
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.admission.cluster_file import FirstTokens
from rostra.common.model.access import MANAGEMENT_POLICY, AccessKind, Invitation, Link, RemoveAccess, Token, digest
from rostra.errors import PermissionDenied

from ..conftest import World, stop
from .acl_catalog import check_rules, start

SECRETS = [str(uuid.uuid4()) for _ in range(3)]
FIRST = FirstTokens(*SECRETS)
SETTINGS = AccessSettings(check_rules=check_rules, first_tokens=FirstTokens())


def found(world: World) -> list[Token | None]:
    return [world.role.driver.state.store.access.tokens.find(digest(secret)) for secret in SECRETS]


def next_leader(world: World, **settings: str) -> AccessLeader:
    return AccessLeader(world.role._parts, replace(SETTINGS, first_tokens=FIRST, **settings))


@pytest.mark.ci
@pytest.mark.parametrize("made_before", range(3))
async def test_any_leader_completes_them_and_none_makes_them_again(made_before: int) -> None:
    world = await start(SETTINGS)
    for _ in range(made_before):
        await world.role.writes.write(next_first_token(world.role.driver.state.store, FIRST, str(uuid.uuid4()), 1))
    leader = next_leader(world)
    assert leader.awaits_invitations
    await leader._step()
    assert not leader.awaits_invitations
    assert [(each.policies, each.invitation, each.expiration_time_ns) for each in found(world)] == [
        ((Link(MANAGEMENT_POLICY),), None, 0),
        ((), Invitation(for_servers=True), 0),
        ((), Invitation(), 0),
    ]

    for token in found(world):
        await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, token.accessor_id))
    await next_leader(world)._step()
    assert found(world) == [None] * 3

    await next_leader(world, initial_management=FIRST.management)._step()
    assert [each is not None for each in found(world)] == [True, False, False]
    await stop(world.task)


async def test_a_configured_management_token_does_not_replace_them() -> None:
    world = await start(SETTINGS)
    await next_leader(world, initial_management="root")._step()
    assert None not in found(world)
    assert (await world.access.resolve("root"))[0].policies
    await stop(world.task)


async def test_the_bootstrap_needs_the_reset_file_even_before_the_first_token(tmp_path: Path) -> None:
    world = await start(replace(SETTINGS, reset_file=tmp_path / "reset"))
    with pytest.raises(PermissionDenied, match=r"no longer allowed \(reset index: 1\)"):
        await world.access.bootstrap()
    (tmp_path / "reset").write_text("1\n")
    assert (await world.access.bootstrap()).secret_id
    with pytest.raises(PermissionDenied, match="no longer allowed"):
        await world.access.bootstrap()
    await stop(world.task)
