"""Copies of the primary datacenter's access control: the comparison, and how the state machine stores them."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import nullcontext

import pytest
from grpc import aio
from msgspec.structs import replace

from rostra.catalog.acl.copies import REPLICATED_KINDS, missing, to_remove, to_write
from rostra.catalog.authorization.access_control import AccessSettings, ReplicaSettings
from rostra.catalog.store.access_tables import access_key, kind_of
from rostra.common.access.rules import read_rules
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    MANAGEMENT_POLICY,
    AccessKind,
    AccessRecord,
    AuthMethod,
    BeginAccess,
    BindingRule,
    Copied,
    Link,
    Policy,
    RemoveAccess,
    Role,
    SetAccess,
    TemplatedPolicy,
    Token,
)
from rostra.common.model.commands import encode_command
from rostra.common.role_clients.access_replication import changes_from_proto
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import BadRequest, Conflict, NoPath, PermissionDenied
from rostra.v1 import acl_pb2, acl_replication_pb2, common_pb2
from rostra.v1.acl_pb2_grpc import AclServiceStub
from rostra.v1.acl_replication_pb2_grpc import AclReplicationServiceStub

from ..conftest import World, stop
from ..helpers import Book

P1, P2, R1, T1, T2 = (f"{number}0000000-0000-0000-0000-000000000000" for number in range(1, 6))
S1, S2 = "aaaaaaaa-0000-0000-0000-000000000000", "bbbbbbbb-0000-0000-0000-000000000000"


class Pair:
    """A primary and a secondary datacenter."""

    def __init__(self) -> None:
        self.one, self.two = Book(), Book()
        self.one.ok(BeginAccess(Token(T2, "root")))
        self.two.ok(BeginAccess())

    def records(self) -> list[Copied]:
        tables = self.one.state.store.access
        return [record for kind in REPLICATED_KINDS for record in tables.by_kind[kind] if not getattr(record, "is_local", False)]

    def copy(self) -> int:
        """Makes the secondary one equal. Returns the number of commands."""
        received, tables = self.records(), self.two.state.store.access
        keys = {kind: {access_key(record) for record in received if kind_of(record) is kind} for kind in REPLICATED_KINDS}
        commands = [*to_write(tables, received, "dc1"), *to_remove(tables, missing(tables, keys, tokens=True))]
        for command in commands:
            self.two.ok(command)
        return len(commands)

    def differences(self) -> list[Copied]:
        return [command.record for command in to_write(self.two.state.store.access, self.records(), "dc1")]


@pytest.fixture
def pair() -> Pair:
    pair = Pair()
    pair.one.ok(SetAccess(Policy(P1, "one", rules="a"), create=True))
    pair.one.ok(SetAccess(Policy(P2, "two"), create=True))
    pair.one.ok(SetAccess(Role(R1, "role", policies=(Link(P1),)), create=True))
    pair.one.ok(SetAccess(Token(T1, S1, roles=(Link(R1),), create_time_ns=5, expiration_time_ns=10**18, auth_method=""), create=True))
    return pair


def test_a_copy_has_everything_but_the_indexes(pair: Pair) -> None:
    assert pair.copy() == 7
    assert pair.copy() == 0, "what is equal is not written again"
    token = pair.two.state.store.access.tokens.get(T1)
    assert token is not None
    assert (token.secret_id, token.create_time_ns, token.expiration_time_ns, token.origin) == (S1, 5, 10**18, "dc1")


def test_changed_and_removed_records_are_found(pair: Pair) -> None:
    pair.copy()
    pair.one.ok(SetAccess(Policy(P1, "one", rules="b")))
    pair.one.ok(RemoveAccess(AccessKind.POLICY, P2))
    assert pair.copy() == 2
    policies = pair.two.state.store.access.policies
    assert P2 not in policies
    assert policies.get(P1).rules == "b"


def test_names_and_secrets_may_change_hands(pair: Pair) -> None:
    pair.copy()
    for policy_id, name in ((P1, "three"), (P2, "one"), (P1, "two")):
        pair.one.ok(SetAccess(Policy(policy_id, name)))
    pair.one.ok(RemoveAccess(AccessKind.TOKEN, T1))
    pair.one.ok(SetAccess(Token(T1.replace("4", "9"), S1), create=True))
    pair.copy()
    assert pair.differences() == []
    tables = pair.two.state.store.access
    assert (tables.policies.find("one").id, tables.policies.find("two").id) == (P2, P1)
    assert [token.secret_id for token in tables.tokens].count(S1) == 1


def test_what_was_made_here_stays_unless_a_copy_has_its_name_or_secret(pair: Pair) -> None:
    pair.two.ok(SetAccess(Policy(R1, "own"), create=True))
    pair.two.ok(SetAccess(Policy(T1, "ONE"), create=True))
    pair.two.ok(SetAccess(Token(P1, S1), create=True))
    pair.two.ok(SetAccess(Token(P2, S2, is_local=True), create=True))
    pair.copy()
    tables = pair.two.state.store.access
    assert sorted(policy.name for policy in tables.policies) == ["global-management", "one", "own", "two"]
    assert sorted(token.accessor_id for token in tables.tokens) == [ANONYMOUS_TOKEN, P2, T1, T2]


def test_copies_stay_if_an_auth_method_of_the_same_name_is_removed_here(pair: Pair) -> None:
    pair.copy()
    method = AuthMethod("k8s", "jwt", config='{"JWKSURL": "https://example.test"}')
    pair.two.ok(SetAccess(method, create=True))
    pair.two.ok(SetAccess(Token(P1, S2, auth_method="k8s"), create=True))
    copy = pair.two.state.store.access.tokens.get(T1)
    pair.two.ok(SetAccess(replace(copy, auth_method="k8s")))
    pair.two.ok(RemoveAccess(AccessKind.AUTH_METHOD, "k8s"))
    assert T1 in pair.two.state.store.access.tokens
    assert P1 not in pair.two.state.store.access.tokens


@pytest.mark.parametrize("left_out", [MANAGEMENT_POLICY, ANONYMOUS_TOKEN])
def test_an_answer_without_the_built_in_records_removes_nothing(pair: Pair, left_out: str) -> None:
    pair.copy()
    keys = {AccessKind.POLICY: {MANAGEMENT_POLICY} - {left_out}, AccessKind.ROLE: set(), AccessKind.TOKEN: {ANONYMOUS_TOKEN} - {left_out}}
    with pytest.raises(Conflict):
        missing(pair.two.state.store.access, keys, tokens=True)


# --- the services ---


def settings(replica: ReplicaSettings | None = None) -> AccessSettings:
    return AccessSettings(check_rules=lambda text: read_rules(text).warnings, initial_management="root", replica=replica)


async def started(world: World) -> World:
    world.start(InProcessChannel(world.handlers, verify=True))
    await world.until(lambda: world.role.ready)
    world.consensus.lead(1, here=True)
    await world.until(lambda: world.role.access.caller_now("root") is not None)
    return world


@pytest.fixture
async def source() -> AsyncIterator[World]:
    """A primary datacenter."""
    world = await started(World(settings()))
    write = world.role.writes.write
    await write(SetAccess(Policy(P1, "look", rules='acl = "read"'), create=True))
    await write(SetAccess(Token(T1, S1, policies=(Link(P1),)), create=True))
    await write(SetAccess(Token(T2, S2, is_local=True), create=True))
    yield world
    await stop(world.task)


@pytest.fixture
async def secondary() -> AsyncIterator[World]:
    """A datacenter that cannot reach its primary one."""
    world = await started(World(settings(ReplicaSettings("dc9", True, lambda: "root"))))
    yield world
    await stop(world.task)


async def test_the_stream_has_all_records_and_then_the_changes(source: World) -> None:
    with acting_for("root"):
        call = AclReplicationServiceStub(source.channel).WatchAclRecords(acl_replication_pb2.WatchAclRecordsRequest(tokens=True))
        first = [await changes_from_proto(await call.read()) for _ in range(2)]
        assert [change.is_complete for change in first] == [False, True]
        tokens = {record.accessor_id: record.secret_id for record in first[0].records if isinstance(record, Token)}
        assert tokens[T1] == S1
        assert T2 not in tokens, "a local token stays"
        await source.role.writes.write(RemoveAccess(AccessKind.TOKEN, T1))
        change = await changes_from_proto(await call.read())
        assert (list(change.records), list(change.removed)) == ([], [(AccessKind.TOKEN, T1)])
        call.cancel()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("secret", "tokens", "message"), [(S1, True, "acl:write"), ("", False, "acl:read"), ("nobody", False, "not found")]
)
async def test_the_stream_needs_a_permission(source: World, secret: str, tokens: bool, message: str) -> None:
    with acting_for(secret):
        call = AclReplicationServiceStub(source.channel).WatchAclRecords(acl_replication_pb2.WatchAclRecordsRequest(tokens=tokens))
        with pytest.raises(aio.AioRpcError, match=message):
            await call.read()


async def test_only_writes_for_the_primary_datacenter_need_it(secondary: World) -> None:
    with acting_for("root"):
        for record in (Policy("", "p"), Role("", "r"), Token("")):
            with pytest.raises(NoPath):
                await secondary.access.set(record, create=True)
        with pytest.raises(NoPath):
            await secondary.access.delete(AccessKind.POLICY, P1)
        with pytest.raises(BadRequest, match="can only be used in the primary datacenter"):
            await secondary.access.set(AuthMethod("m", "jwt", token_locality="global"), create=True)
        token, _ = await secondary.access.set(Token("", is_local=True), create=True)
        assert isinstance(token, Token)
        await secondary.access.delete(AccessKind.TOKEN, token.accessor_id)
    status = await secondary.access.replication()
    assert (status.primary, status.is_running, status.error) == ("dc9", True, str(NoPath()))


async def test_two_datacenters_that_call_each_other_the_primary_one_do_not_forward_without_end(secondary: World) -> None:
    header = common_pb2.RequestHeader(secondary="dc9")
    request = acl_pb2.SetAclRecordRequest(header=header, record=acl_pb2.AclRecord(policy=acl_pb2.AclPolicy(name="p")), create=True)
    with acting_for("root"), pytest.raises(aio.AioRpcError, match="is not the primary datacenter"):
        await AclServiceStub(secondary.channel).SetAclRecord(request)


OIDC = dict.fromkeys(("OIDCDiscoveryURL", "OIDCClientID", "OIDCClientSecret", "AllowedRedirectURIs"), "x")


@pytest.mark.parametrize(
    ("record", "level"),
    [
        (Token("a", account="https://login.example#7"), 5),
        (Token("a", replaces="b"), 10),
        (AuthMethod("m", "oidc", config=json.dumps(OIDC)), 4),
        (AuthMethod("m", "oidc", config=json.dumps({**OIDC, "oidcdisableuserinfo": False})), 5),
        (Policy(P1, "web"), 2),
        (Policy(P1, "team/web"), 3),
        (Token(T1, S1, name="n1"), 3),
        (Token(T1, S1, templated_policies=(TemplatedPolicy("builtin/dns"),)), 2),
        (Role(R1, "r", templated_policies=(TemplatedPolicy("builtin/nomad-client"),)), 3),
        (Role(R1, "r", templated_policies=(TemplatedPolicy("builtin/nomad-client"),), origin="dc1"), 2),
        (BindingRule(R1, "m", "policy", "${value.a/b}"), 2),
        (BindingRule(R1, "m", "policy", "a/b"), 3),
        (AuthMethod("m", "jwt", config='{"ClaimMappings": {"a": "a"}, "ListClaimMappings": []}'), 2),
        (AuthMethod("m", "jwt", config='{"claimmappings": [{"a": "a"}]}'), 3),
    ],
)
def test_only_what_the_released_version_cannot_handle_needs_a_newer_level(record: AccessRecord, level: int) -> None:
    assert encode_command(SetAccess(record), b"").level == level


async def test_a_server_that_lags_keeps_the_deletion_of_a_local_token_in_its_datacenter(secondary: World) -> None:
    secondary.consensus.lead(2)
    await secondary.until(lambda: not secondary.role.leadership.current.is_leader)
    secondary.consensus.ahead = 1
    rounds = len(secondary.consensus.rounds)
    with acting_for("root"):
        deletion = asyncio.create_task(secondary.access.delete(AccessKind.TOKEN, T1))
    await secondary.until(lambda: deletion.done() or len(secondary.consensus.rounds) > rounds)
    secondary.consensus.ahead = 0
    secondary.consensus.do(SetAccess(Token(T1, S1, is_local=True), create=True))
    await deletion
    assert not secondary.role.access.is_secret(S1)


async def test_the_secret_of_a_local_token_is_not_sent_to_the_primary_datacenter_as_an_id(secondary: World) -> None:
    await secondary.role.writes.write(SetAccess(Token(T1, S1, is_local=True), create=True))
    with acting_for("root"), pytest.raises(BadRequest, match="This is the SecretID"):
        await secondary.access.delete(AccessKind.TOKEN, S1)


@pytest.mark.parametrize("origin", ["dc9", ""])
async def test_a_server_that_lags_logs_a_token_out_in_the_datacenter_that_made_it(secondary: World, origin: str) -> None:
    config = json.dumps({"JWTValidationPubKeys": ["unused"]})
    await secondary.role.writes.write(SetAccess(AuthMethod("m", "jwt", config=config), create=True))
    secondary.consensus.lead(2)
    await secondary.until(lambda: not secondary.role.leadership.current.is_leader)
    secondary.consensus.ahead = 1
    rounds = len(secondary.consensus.rounds)
    with acting_for(S1):
        logout = asyncio.create_task(secondary.access.logout())
    await secondary.until(lambda: logout.done() or len(secondary.consensus.rounds) > rounds)
    secondary.consensus.ahead = 0
    secondary.consensus.do(SetAccess(Token(T1, S1, auth_method="m", is_local=not origin, origin=origin), create=True))
    with pytest.raises(NoPath) if origin else nullcontext():
        await logout
    assert secondary.role.access.is_secret(S1) == bool(origin)


@pytest.mark.parametrize("secret", ["", S1])
async def test_a_logout_with_an_unknown_token_is_refused_without_the_primary_datacenter(secondary: World, secret: str) -> None:
    with acting_for(secret), pytest.raises(PermissionDenied, match="ACL not found"):
        await secondary.access.logout()
