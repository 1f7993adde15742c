"""A request ID gives its outcome only to the same request, and a token only to the same credentials."""

import asyncio
import json
import uuid
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest

from rostra.catalog.acl.first_token import REPEAT_WINDOW_NS
from rostra.catalog.core.request_ids import subject_of
from rostra.catalog.core.results import CommandOutcome, Results
from rostra.common.model.access import AuthMethod, BeginAccess, BindingRule, SetAccess, Token
from rostra.common.model.catalog import Deregistration, Node, Registration
from rostra.common.model.keys import CatalogVerb, ServiceOperation, Transaction
from rostra.common.model.queries import RemoveQuery
from rostra.common.model.sessions import Session
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Conflict, PermissionDenied, UnknownOutcome
from rostra.v1 import acl_pb2
from rostra.v1.acl_pb2_grpc import AclServiceStub

from ..acl.logins.credentials import CURVE, pem, signed
from ..conftest import World, stop
from ..guarded import MANAGEMENT, QUERY, SESSION, in_process, on_stream, settings, start, token
from ..helpers import ID_1, ID_2, Book, load, op, save, service
from .audited_commands import TOUCHED

pytestmark = pytest.mark.ci

R = b"r" * 16
AS_RELEASED = str(uuid.uuid5(uuid.NAMESPACE_OID, R.hex()))
"""The ID that version 0.2.0 gives to a record that request R makes."""
APP = 'key_prefix "app/" { policy = "write" }'


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


@pytest.fixture(params=[on_stream, in_process])
def write(request: pytest.FixtureRequest, world: World):
    return partial(request.param, world)


async def call(world: World, method: str, request_id: bytes = R, **fields):
    request = getattr(acl_pb2, f"{method}Request")(header={"request_id": request_id}, **fields)
    return await response_of(getattr(AclServiceStub(world.channel), method)(request))


async def test_a_repeated_write_is_applied_once_and_needs_its_permission_again(world: World, write) -> None:
    with acting_for(await token(world, APP)):
        index = await write(op("set", b"app/x", b"1"), request_id=R)
        assert await write(op("set", b"app/x", b"1"), request_id=R) == index
    with pytest.raises(PermissionDenied):
        await write(op("set", b"app/x", b"1"), request_id=R)
    assert world.consensus.last_index == index


async def test_another_write_with_the_id_is_refused_and_learns_nothing(world: World, write) -> None:
    other = await token(world, APP)
    with acting_for(MANAGEMENT), pytest.raises(Conflict, match="hidden"):
        await write(op("cas", b"hidden", index=7), request_id=R)
    before = world.consensus.last_index
    for secret, command in ((other, op("set", b"app/x")), ("", RemoveQuery(ID_1)), ("", Transaction(()))):
        with acting_for(secret), pytest.raises(BadRequest, match="request_id was already used for a different request"):
            await write(command, request_id=R)
    assert world.consensus.last_index == before


async def test_the_result_of_another_transaction_is_not_given(world: World) -> None:
    with acting_for(MANAGEMENT):
        await world.keys.transact(Transaction((op("set", b"a"), op("check-session", b"app/x", session=SESSION))), request_id=R)
    with acting_for(await token(world, APP)), pytest.raises(BadRequest, match="a different request"):
        await world.keys.transact(Transaction((op("set", b"app/y"),)), request_id=R)


async def test_a_pending_write_is_not_shared_with_another_request(world: World) -> None:
    world.consensus.deaf = True
    before = len(world.consensus.proposals)
    first = asyncio.ensure_future(world.role.writes.write(op("set", b"a"), request_id=R))
    await world.until(lambda: len(world.consensus.proposals) > before)
    with pytest.raises(BadRequest, match="a different request"):
        await world.role.writes.write(op("set", b"b"), request_id=R)
    world.consensus.do(op("set", b"c"), R)  # through another server
    with pytest.raises(BadRequest, match="a different request"):
        await first


async def test_only_a_writer_of_services_repeats_a_removal(world: World, write) -> None:
    removal = Deregistration("n1", "web")
    with acting_for(await token(world, 'service "web" { policy = "write" }')):
        index = await write(removal, request_id=R)
        assert await write(removal, request_id=R) == index
        with pytest.raises(PermissionDenied):
            await write(Deregistration("n1", "other"), request_id=R)
    with pytest.raises(PermissionDenied):
        await write(removal, request_id=R)


async def test_a_transaction_that_removed_a_service_can_be_repeated(world: World) -> None:
    removal = Transaction((ServiceOperation(CatalogVerb.DELETE, "n1", service("web", "web")),))
    with acting_for(await token(world, 'service "web" { policy = "write" }')):
        first = await world.keys.transact(removal, request_id=R)
        assert not first[1].errors
        assert await world.keys.transact(removal, request_id=R) == first


async def test_a_repeated_removal_of_a_query_has_its_first_answer(world: World, write) -> None:
    with acting_for(await token(world, 'query "query" { policy = "write" }')):
        assert await write(RemoveQuery(QUERY), request_id=R) == await write(RemoveQuery(QUERY), request_id=R)


async def test_a_session_is_found_again_only_with_the_permission_on_its_node(world: World) -> None:
    """A server binds a session without a node to itself, so the node may differ between two attempts."""
    await world.role.writes.write(Registration(Node("n2", "10.0.0.2")))
    with acting_for(await token(world, 'session_prefix "n" { policy = "write" }')):
        first = await world.sessions.create(Session("", "n1"), request_id=R)
        assert await world.sessions.create(Session("", "n2"), request_id=R) == first
    with acting_for(await token(world, 'session "n2" { policy = "write" }')), pytest.raises(PermissionDenied):
        await world.sessions.create(Session("", "n2"), request_id=R)


@pytest.mark.parametrize("has_subjects", [True, False])
@pytest.mark.parametrize("made_by", [BeginAccess, partial(SetAccess, create=True)])
async def test_an_id_from_an_old_audit_log_finds_no_token(world: World, made_by, has_subjects: bool) -> None:
    await with_logins(world)
    index = await world.role.writes.write(made_by(Token(AS_RELEASED, ID_2)), request_id=R)
    results = world.role.driver.state.results
    if not has_subjects:
        results.load(results.capture().items())
    world.role.acl_servicer._clock_ns = lambda: world.role.driver.state.time_ns
    for method, fields in (("BootstrapAcl", {}), ("BootstrapAclWithSecret", {"secret_id": ID_1})):
        with pytest.raises((PermissionDenied, BadRequest), match=r"no longer allowed|a different request"):
            await call(world, method, **fields)
    with pytest.raises(BadRequest if has_subjects else UnknownOutcome):
        await call(world, "LoginAcl", auth_method="jwt", bearer_token=signed())
    assert world.consensus.last_index == index


async def with_logins(world: World) -> None:
    method = AuthMethod("jwt", "jwt", config=json.dumps({"JWTValidationPubKeys": [pem(CURVE)], "JWTSupportedAlgs": ["ES256"]}))
    await world.role.writes.write(SetAccess(method, create=True))
    await world.role.writes.write(SetAccess(BindingRule(ID_1, "jwt", "service", "web"), create=True))


async def test_a_login_is_repeated_only_with_its_credentials(world: World) -> None:
    await with_logins(world)
    login = partial(call, world, "LoginAcl", auth_method="jwt")
    own, other = signed(), signed()
    first = await login(bearer_token=own)
    assert await login(bearer_token=own) == first
    with pytest.raises(BadRequest, match="a different request"):
        await login(bearer_token=other)
    assert world.consensus.last_index == first.token.create_index


async def test_a_clone_is_made_once(world: World) -> None:
    with acting_for(MANAGEMENT):
        accessor_id = (await world.access.resolve(MANAGEMENT))[0].accessor_id
        first = await call(world, "CloneAclToken", accessor_id=accessor_id)
        assert await call(world, "CloneAclToken", accessor_id=accessor_id) == first
    assert first.token.accessor_id == AS_RELEASED, "a server of the released version finds it too"


async def test_a_repeated_bootstrap_returns_its_token_for_a_short_time(world: World) -> None:
    first = await call(world, "BootstrapAcl")
    world.role.acl_servicer._clock_ns = lambda: world.role.driver.state.time_ns + REPEAT_WINDOW_NS
    assert await call(world, "BootstrapAcl") == first
    world.role.acl_servicer._clock_ns = lambda: world.role.driver.state.time_ns + REPEAT_WINDOW_NS + 1
    with pytest.raises(PermissionDenied, match="no longer allowed"):
        await call(world, "BootstrapAcl")


async def test_an_outcome_from_an_old_snapshot_is_neither_returned_nor_applied_again(world: World, write) -> None:
    with acting_for(MANAGEMENT):
        index = await write(op("set", b"a"), request_id=R)
        results = world.role.driver.state.results
        results.load(results.capture().items())
        with pytest.raises(UnknownOutcome, match="already applied"):
            await write(op("set", b"a"), request_id=R)
    assert world.consensus.last_index == index


def test_a_snapshot_keeps_the_subjects() -> None:
    book = Book()
    outcome = book.do(op("set", b"a"), R).outcome
    results = load(save(book.state)).results
    assert results.outcome_for_subject(R, subject_of(op("set", b"a")), outcome) == outcome
    assert isinstance(results.outcome_for_subject(R, subject_of(op("set", b"b")), outcome).error, BadRequest)


def test_a_subject_is_forgotten_with_its_outcome() -> None:
    results = Results(limit=1)
    for request_id in (b"1", b"2"):
        results.remember(request_id, CommandOutcome(1), b"subject")
    assert results.capture_subjects() == {b"2": b"subject"}


def test_subjects_differ_and_stay_the_same_in_later_versions() -> None:
    assert len({subject_of(command) for command, _ in TOUCHED}) == len(TOUCHED)
    assert subject_of(op("set", b"a", b"value")).hex() == "ef50fa6a20f71e91e2217c56"
