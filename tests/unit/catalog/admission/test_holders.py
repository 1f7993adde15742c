"""Who can get a new secret, the replacement of the management token, and the export."""

import uuid

import pytest

from rostra.agent.admission import keys
from rostra.catalog.admission.invitations import changes_left, description
from rostra.common.admission.cluster_file import read_cluster_file
from rostra.common.model.access import MANAGEMENT_POLICY, AccessKind, AdmitNode, Invitation, Link, Membership, TemplatedPolicy, Token
from rostra.common.model.admission import MAX_FORMER
from rostra.common.role_clients.secrets import SecretsClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import PermissionDenied

from ..acl.acl_catalog import token
from ..conftest import World
from .rotating import FIRST, world  # noqa: F401 (a fixture)

# ruff: noqa: F811


async def manager(world: World) -> Token:
    return await token(world.access, Token("", policies=(Link(MANAGEMENT_POLICY),)))


async def test_a_token_with_acl_write_is_a_holder_but_gets_no_export(world: World) -> None:
    client = SecretsClient(world.channel)
    nomad = await token(world.access, Token("", templated_policies=(TemplatedPolicy("builtin/nomad-server"),)))
    await token(world.access, Token("", templated_policies=(TemplatedPolicy("builtin/dns"),)))
    assert [each.name for each in (await client.holders()).holders if each.kind == "token"] == [nomad.accessor_id]
    with acting_for(nomad.secret_id), pytest.raises(PermissionDenied, match="management token"):
        await client.export()


async def test_the_old_secret_stops_with_the_new_one_and_a_deleted_token_leaves_a_trace(world: World) -> None:
    client, old, new = SecretsClient(world.channel), await manager(world), str(uuid.uuid4())
    passing = await manager(world)
    await world.access.delete(AccessKind.TOKEN, passing.accessor_id)
    with acting_for(old.secret_id):
        await client.replace_token(new)
        with pytest.raises(PermissionDenied):
            await client.holders()
    with acting_for(new):
        seen = await client.holders()
    assert seen.write_indexes == (passing.modify_index, seen.token_index)
    assert world.role.driver.state.store.access.tokens.get(old.accessor_id).create_time_ns > passing.create_time_ns


async def test_an_export_keeps_its_invitations_and_replaces_a_revoked_one(world: World) -> None:
    client = SecretsClient(world.channel)
    other, _ = await world.access.invite(Invitation(for_servers=True), never_expires=True)
    with acting_for((await manager(world)).secret_id):
        first = await client.export()
        assert await client.export() == first
        listed = (await world.access.list(AccessKind.TOKEN, invitations=True)).value
        assert [each.expiration_time_ns for each in listed] == [0, 0, 0]
        (own,) = (each for each in listed if each.invitation.for_servers and each.accessor_id != other.accessor_id)
        await world.access.delete(AccessKind.TOKEN, own.accessor_id)
        old, new = (read_cluster_file(text.encode()).tokens for text in (first, await client.export()))
    assert (old.server_invitation == new.server_invitation, old.client_invitation == new.client_invitation) == (False, True)


async def test_the_removal_of_a_first_server_revokes_the_invitation_of_cluster_json(world: World) -> None:
    with acting_for((await manager(world)).secret_id):
        file = read_cluster_file((await SecretsClient(world.channel).export()).encode())
    await world.role.writes.write(AdmitNode(world.role.admissions._token("other", str(uuid.uuid4()), "", Membership(is_server=True))))
    assert (await world.access.remove_node("other", revoke_invitation=True)).is_revoked
    assert not world.role.access.is_secret(file.tokens.server_invitation)
    assert world.role.access.is_secret(file.tokens.client_invitation)


def test_an_invitation_is_outdated_when_the_secrets_forget_its_ca() -> None:
    secrets, invitation = FIRST, Token("", description=description(FIRST.fingerprints[0], for_servers=True, is_for_files=True))
    for left in range(MAX_FORMER, -2, -1):
        assert (changes_left(invitation, secrets), FIRST.fingerprints[0] in secrets.fingerprints) == (left, left >= 0)
        secrets = keys.with_new_authority(secrets)
    assert changes_left(Token("", description="invitation for servers"), secrets) == -1
