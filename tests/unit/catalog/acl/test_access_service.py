"""AclService: what clients write and read, and what the leader does by itself."""

import time
import uuid
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import patch

import pytest

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    MANAGEMENT_POLICY,
    AccessKind,
    AuthMethod,
    BeginAccess,
    BindingRule,
    Link,
    Policy,
    Role,
    ServiceIdentity,
    SetAccess,
    Token,
    digest,
)
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.catalog_stream import NumberedWrite, prepare_write
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import BadRequest, NotFound, PermissionDenied, RostraError

from ..conftest import World, stop
from ..helpers import ID_1, ID_2
from .acl_catalog import HOUR_NS, check_rules, start, token


@pytest.fixture
def settings(tmp_path: Path) -> AccessSettings:
    return AccessSettings(check_rules=check_rules, reset_file=tmp_path / "acl-bootstrap-reset")


@pytest.fixture
async def world(settings: AccessSettings) -> AsyncIterator[World]:
    """This server leads, and has begun access control."""
    world = await start(settings)
    yield world
    await stop(world.task)


@pytest.fixture
def access(world: World) -> AccessClient:
    return world.access


async def test_the_first_token_may_be_made_once_and_again_with_the_reset_file(access: AccessClient, settings: AccessSettings) -> None:
    first = await access.bootstrap()
    assert first.policies == (Link(MANAGEMENT_POLICY, "global-management"),)
    with pytest.raises(PermissionDenied, match="no longer allowed") as closed:
        await access.bootstrap()
    settings.reset_file.write_text("9999")
    with pytest.raises(BadRequest, match=r"Invalid bootstrap reset index \(specified 9999, reset index: \d+\)"):
        await access.bootstrap()
    settings.reset_file.write_text("does not contain a number")
    with pytest.raises(PermissionDenied, match="no longer allowed"):
        await access.bootstrap()
    settings.reset_file.write_text(str(closed.value).rpartition(" ")[2].strip(")") + "\n")
    second = await access.bootstrap()
    assert not settings.reset_file.exists()
    for each in (first, second):
        found, policies, _ = await access.resolve(each.secret_id)
        assert (found.accessor_id, found.secret_id) == (each.accessor_id, "")
        assert [policy.id for policy in policies] == [MANAGEMENT_POLICY]


async def test_the_leader_makes_the_configured_management_token(settings: AccessSettings) -> None:
    world = await start(AccessSettings(**{name: getattr(settings, name) for name in settings.__slots__} | {"initial_management": "root"}))
    assert (await world.access.resolve("root"))[0].policies == (Link(MANAGEMENT_POLICY, "global-management"),)
    with pytest.raises(PermissionDenied, match="no longer allowed"):
        await world.access.bootstrap()
    await stop(world.task)


async def test_links_are_found_by_name_and_stored_once(access: AccessClient) -> None:
    policy, warnings = await access.set(Policy("", "p1", rules="odd"), create=True)
    assert isinstance(policy, Policy)
    assert warnings == ["odd"]
    link = Link(policy.id, "p1")
    identities = (ServiceIdentity("web", ("dc2",)), ServiceIdentity("api"), ServiceIdentity("web", ("dc1",)))
    role, _ = await access.set(Role("", "r1", policies=(Link(name="P1"), Link(policy.id)), service_identities=identities), create=True)
    assert isinstance(role, Role)
    assert role.policies == (link,)
    assert role.service_identities == (ServiceIdentity("api"), ServiceIdentity("web", ("dc1", "dc2")))
    made = await token(access, Token("", roles=(Link(name="r1"),)))
    assert made.roles == (Link(role.id, "r1"),)
    assert (await access.get(AccessKind.TOKEN, made.accessor_id)).value == made
    assert (await access.get(AccessKind.ROLE, name="R1")).value == role
    (listed,) = (await access.list(AccessKind.TOKEN, role=role.id)).value
    assert isinstance(listed, Token)
    assert (listed.accessor_id, listed.secret_id) == (made.accessor_id, "")
    await access.delete(AccessKind.ROLE, role.id)
    with pytest.raises(NotFound):
        await access.get(AccessKind.ROLE, role.id)


async def test_a_clone_has_the_links_and_the_end_of_the_other_token(access: AccessClient) -> None:
    made = await token(access, Token("", description="one", policies=(Link(MANAGEMENT_POLICY),)), ttl_ns=HOUR_NS)
    assert made.expiration_time_ns == made.create_time_ns + HOUR_NS
    clone = await access.clone(made.accessor_id)
    assert (clone.policies, clone.expiration_time_ns, clone.description) == (made.policies, made.expiration_time_ns, "one")
    assert not {clone.accessor_id, clone.secret_id} & {made.accessor_id, made.secret_id}
    with pytest.raises(PermissionDenied, match="ACL not found"):
        await access.clone(ID_1)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("wish", "ttl_s", "text"),
    [
        (Token("abc"), 0, "Failed acl token lookup by accessor: failed acl token lookup: index error: UUID must be 36 characters"),
        (Token("", "abc"), 0, "Invalid Token: SecretID is not a valid UUID"),
        (Token(ANONYMOUS_TOKEN), 0, 'Invalid Token: UUIDs with the prefix "00000000-0000-0000-0000-0000000000" are reserved'),
        (Token("", auth_method="m"), 0, "AuthMethod field is disallowed outside of Login"),
        (Token("", policies=(Link(name="x"),)), 0, 'No such ACL policy with name "x"'),
        (Token("", roles=(Link(ID_1),)), 0, f'No such ACL role with ID "{ID_1}"'),
        (Token(""), 30, "ExpirationTime cannot be less than 1m0s in the future (was 30s)"),
        (Token(""), 25 * 3600, "ExpirationTime cannot be more than 24h0m0s in the future (was 25h0m0s)"),
        (Token(""), -300, "Token Expiration TTL '-5m0s' should be > 0"),
        (Token("", expiration_time_ns=1), 60, "Token Expiration TTL and Expiration Time cannot both be set"),
        (Token("", expiration_time_ns=1), 0, "ExpirationTime cannot be before CreateTime"),
        (
            Token("", is_local=True, service_identities=(ServiceIdentity("web", ("dc1",)),)),
            0,
            'Service identity "web" cannot specify a list of datacenters on a local token',
        ),
        (Policy("", "p", rules="bad"), 0, "Failed to parse ACL rules: At 1:1: bad"),
        (Policy("", "a b"), 0, "Invalid Policy: invalid Name. Only alphanumeric characters, '-' and '_' are allowed"),
        (Role("", ""), 0, "Invalid Role: no Name is set"),
        (
            BindingRule("", "m", "role", "r", "value.x =="),
            0,
            "invalid Binding Rule: Selector is invalid: 1:11 (10): expected a value",
        ),
        (AuthMethod("m", "x"), 0, "Invalid Auth Method: Type should be one of: [jwt kubernetes oidc]"),
        (AuthMethod("m", "jwt", max_token_ttl_ns=30 * 10**9), 0, "MaxTokenTTL 30s cannot be less than 1m0s"),
    ],
)
async def test_a_wrong_record_is_refused_and_changes_nothing(world: World, wish: Token | Policy, ttl_s: int, text: str) -> None:
    before = world.role.driver.state.applied_index
    with pytest.raises(RostraError) as refused:
        await world.access.set(wish, create=True, ttl_ns=ttl_s * 10**9)
    assert str(refused.value) == text
    assert world.role.driver.state.applied_index == before


async def test_a_token_cannot_delete_itself(access: AccessClient) -> None:
    made = await token(access, Token("", policies=(Link(MANAGEMENT_POLICY),)))
    with pytest.raises(BadRequest, match="Deletion of the request's authorization token is not permitted"), acting_for(made.secret_id):
        await access.delete(AccessKind.TOKEN, made.accessor_id)
    await access.delete(AccessKind.TOKEN, made.accessor_id)
    await access.delete(AccessKind.TOKEN, made.accessor_id)
    with pytest.raises(PermissionDenied, match="ACL not found"):
        await access.resolve(made.secret_id)


@pytest.mark.ci
async def test_a_secret_in_place_of_the_accessor_id_is_not_reported_as_deleted(access: AccessClient) -> None:
    made = await token(access, Token(""))
    with pytest.raises(BadRequest, match=r"^This is the SecretID of a token, not its AccessorID$"):
        await access.delete(AccessKind.TOKEN, made.secret_id)
    await access.resolve(made.secret_id)


@pytest.mark.ci
async def test_the_leader_removes_expired_tokens(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.catalog.acl.writes.MIN_TTL_S", 0.0)
    world.consensus.first_ns = time.time_ns()
    made = await token(world.access, Token(""), ttl_ns=1)
    await world.until(lambda: made.accessor_id not in world.role.driver.state.store.access.tokens)


async def test_a_blocking_list_waits_for_a_change_of_access_control(access: AccessClient) -> None:
    index = (await access.list(AccessKind.POLICY)).index
    await access.set(Policy("", "p1"), create=True)
    later = await access.list(AccessKind.POLICY, ReadOptions(wait_index=index))
    assert later.index > index
    assert [each.name for each in later.value if isinstance(each, Policy)] == ["global-management", "builtin/global-read-only", "p1"]


async def test_the_stream_for_writes_takes_no_command_of_access_control(world: World) -> None:
    """It would go past the checks of AclService."""
    async with world.streams.write() as writes:
        await writes.send([NumberedWrite(1, prepare_write(BeginAccess(Token(ID_1, ID_2)), b"1" * 16), 5.0)])
        (result,) = await writes.receive()
    assert isinstance(result.error, PermissionDenied)
    assert ID_1 not in world.role.driver.state.store.access.tokens


async def test_a_server_that_does_not_lead_passes_the_bootstrap_on(
    world: World, settings: AccessSettings, monkeypatch: pytest.MonkeyPatch
) -> None:
    follower = World(settings)
    follower.start(InProcessChannel(follower.handlers, verify=True))
    monkeypatch.setattr(follower.role._parts.leader, "_connect", lambda address, datacenter: InProcessChannel(world.handlers, verify=True))
    await follower.until(lambda: follower.role.ready)
    follower.consensus.lead(1, here=False)
    made = await follower.access.bootstrap()
    assert (await world.access.resolve(made.secret_id))[0].accessor_id == made.accessor_id
    with pytest.raises(PermissionDenied, match="no longer allowed"):
        await follower.access.bootstrap()
    await stop(follower.task)


@pytest.mark.ci
async def test_a_list_that_is_larger_than_a_message_comes_in_order_of_creation(world: World, access: AccessClient) -> None:
    tokens = world.role.driver.state.store.access.tokens
    for number in range(20_000):
        accessor_id = str(uuid.UUID(int=1000 + number * 7919 % 20_011))
        tokens.set(accessor_id, Token(accessor_id, f"secret {number}", "made by a login " * 16, create_index=1000 + number))
    found = (await access.list(AccessKind.TOKEN)).value
    assert [each.create_index for each in found][1:] == list(range(1000, 21_000))


@pytest.mark.parametrize("kind", [AccessKind.TOKEN, AccessKind.POLICY])
async def test_the_permissions_of_a_deleted_token_or_policy_are_freed(world: World, access: AccessClient, kind: AccessKind) -> None:
    grants = world.role.access._grants
    policy, _ = await access.set(Policy("", "p1", rules='key "a" { policy = "read" }'), create=True)
    made = await token(access, Token("", policies=(Link(policy.id),)))
    await world.role.access.caller(made.secret_id)
    world.role.access.forget_deleted(None)
    assert policy.id in grants.policies
    await access.delete(kind, made.accessor_id if kind is AccessKind.TOKEN else policy.id)
    await world.until(lambda: policy.id not in grants.policies)
    assert digest(made.secret_id).hex() not in grants.tokens


async def test_a_reset_returns_its_token_once_if_the_file_cannot_be_removed(access: AccessClient, settings: AccessSettings) -> None:
    settings.reset_file.write_text(str((await access.bootstrap()).create_index))
    with patch.object(Path, "unlink", side_effect=OSError("Device or resource busy")):
        assert (await access.bootstrap()).secret_id
    with pytest.raises(BadRequest, match="Invalid bootstrap reset index"):
        await access.bootstrap()


async def test_a_token_whose_accessor_id_is_its_own_secret_can_be_updated(access: AccessClient) -> None:
    await token(access, Token(ID_1, ID_1))
    changed, _ = await access.set(Token(ID_1, description="new"), create=False)
    assert changed.description == "new"


async def test_an_expired_token_cannot_be_cloned(world: World) -> None:
    await world.role.writes.write(SetAccess(Token(ID_1, ID_2, expiration_time_ns=time.time_ns() - HOUR_NS), create=True))
    with pytest.raises(PermissionDenied, match="ACL not found"):
        await world.access.clone(ID_1)
