"""A caller without permission neither makes the log grow, nor learns which records exist."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest

from rostra.common.model.access import (
    AccessKind,
    AdmitNode,
    BeginAccess,
    ExpireTokens,
    Membership,
    NoteMember,
    Policy,
    RemoveAccess,
    SetAccess,
    SetSecrets,
    Token,
)
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import Check, CoordinateUpdate, Deregistration, Node, Registration, RestorePart, Service
from rostra.common.model.changes import CommandGroup, RaiseIndexes
from rostra.common.model.commands import COMMANDS
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.keys import CatalogVerb, CheckOperation, KeyVerb, NodeOperation, ServiceOperation, Transaction
from rostra.common.model.links import ClusterLink, RemoveLink, SetLink
from rostra.common.model.queries import RemoveQuery
from rostra.common.model.sessions import DestroySession
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Conflict, NotFound, PermissionDenied, RostraError
from rostra.v1.keys_pb2 import HistoryVerb

from ..conftest import World, stop
from ..guarded import MANAGEMENT, QUERY, SESSION, in_process, on_stream, settings, start, token
from ..helpers import ID_1, ID_2, op, session, set_query


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


@pytest.fixture(params=[on_stream, in_process])
def write(request: pytest.FixtureRequest, world: World):
    return partial(request.param, world)


def operations(node: str, service: str, check: str, key: bytes, node_id: str = "") -> list:
    """Every verb on these records."""
    found = [op(verb.value, key, index=1, session=SESSION) for verb in KeyVerb]
    for verb in CatalogVerb:
        found += [
            NodeOperation(verb, Node(node, "10.0.0.1", id=node_id)),
            ServiceOperation(verb, node, Service(service, "given")),
            CheckOperation(verb, Check(node, check, "given")),
            CheckOperation(verb, Check(node, check, "given", service_id=service)),
        ]
    return found


def commands(node: str, service: str, check: str, key: bytes, node_id: str = "") -> list:
    """Every command on these records of the catalog."""
    return [
        Registration(Node(node, "10.0.0.1", id=node_id)),
        Registration(Node(node, "10.0.0.1"), service=Service(service, "given")),
        Registration(Node(node, "10.0.0.1"), skip_node_update=True, checks=(Check(node, check, "given", service_id=service),)),
        Deregistration(node),
        Deregistration(node, service),
        Deregistration(node, check_id=check),
        CommandGroup((Deregistration(node, service),)),
        CoordinateUpdate(node, Coordinate()),
        session(ID_1, node),
        *(op(verb.value, key, session=SESSION) for verb in KeyVerb),
        *(Transaction((each,)) for each in operations(node, service, check, key, node_id)),
    ]


NOTHING_THERE = [
    (DestroySession(ID_1), None),
    (DestroySession("short"), BadRequest),
    (RemoveQuery(ID_1), NotFound),
    (set_query(ID_1, "", session=ID_2), BadRequest),
    (set_query(ID_1, "", session=SESSION, create=False), NotFound),
    (Transaction(()), None),
    (Transaction((op("get", b"app/x"), op("get-tree", b""))), None),
]
"""Commands for which no permission is required, with their errors."""
ALL = [
    *commands("n1", "web", "web-alive", b"app/x"),
    *commands("none", "none", "none", b"none"),
    *(command for command, _ in NOTHING_THERE),
    CommandGroup(()),
    DestroySession(SESSION),
    RemoveQuery(QUERY),
    set_query(QUERY, "", session=SESSION, create=False),
    set_query(ID_1, "", template=True),
    AutopilotChange(AutopilotConfiguration()),
    RestorePart(b"r" * 16, 0, b"", True),
    RaiseIndexes(2**40),
    SetAccess(Policy(ID_1, "p"), create=True),
    RemoveAccess(AccessKind.POLICY, ID_1),
    BeginAccess(),
    ExpireTokens(),
    *(HistoryChange(verb, b"app/x", 5) for verb in HistoryVerb.values()),
    AdmitNode(Token(ID_1, "secret")),
    NoteMember(ID_1, 1, Membership()),
    SetLink(ClusterLink("east", "id", "key", "link-west", "dc1", "server.dc1.consul", ("ca",))),
    RemoveLink("east"),
    SetSecrets(ClusterSecrets("a", "k", (), "consul.")),
]
READS_ALL = " ".join(f'{each}_prefix "" {{ policy = "read" }}' for each in ("key", "node", "query", "service", "session"))


@pytest.mark.ci
@pytest.mark.parametrize("rules", ["", READS_ALL])
async def test_no_command_reaches_the_log_without_a_permission_to_write(world: World, write, rules: str) -> None:
    assert {type(command) for command in ALL} == {row.type for row in COMMANDS}, "add the new type, also for a record that is missing"
    with acting_for(await token(world, rules) if rules else ""):
        before = world.consensus.last_index
        for command in ALL:
            with contextlib.suppress(RostraError):
                await write(command)
            assert world.consensus.last_index == before, command


async def test_the_answers_are_those_that_the_log_would_give(world: World, write) -> None:
    for command, kind in NOTHING_THERE:
        anonymous = await error_of(write(command))
        with acting_for(MANAGEMENT):
            assert anonymous == await error_of(write(command)), command
        assert anonymous[0] is kind


@pytest.mark.ci
async def test_a_transaction_that_only_reads_still_fails(world: World, write) -> None:
    with acting_for(await token(world, READS_ALL)), pytest.raises(Conflict, match='rolled back: key "none" doesn'):
        await write(Transaction((op("get", b"none"),)))


async def test_access_control_refuses_without_the_log(world: World) -> None:
    await world.access.bootstrap()
    before, access = world.consensus.last_index, world.access
    for work in (access.bootstrap(), access.bootstrap(ID_1), access.logout(), access.login("method", "x"), access.login("none", "x")):
        with pytest.raises(RostraError):
            await work
    assert world.consensus.last_index == before


async def test_a_query_without_a_name_needs_only_the_ids(world: World, write) -> None:
    queries = world.role.driver.state.store.queries
    await write(set_query(ID_1, "", session=SESSION))
    assert ID_1 in queries
    await write(RemoveQuery(ID_1))
    assert ID_1 not in queries


async def test_a_server_that_is_behind_does_not_take_a_new_session_for_a_missing_one(world: World, write) -> None:
    world.consensus.ahead = 1
    rounds = len(world.consensus.rounds)
    destroying = asyncio.ensure_future(write(DestroySession(ID_1)))
    await world.until(lambda: len(world.consensus.rounds) > rounds or destroying.done())
    world.consensus.ahead = 0
    world.consensus.do(session(ID_1, "n1"))
    with pytest.raises(PermissionDenied):
        await destroying
    assert ID_1 in world.role.driver.state.store.sessions


async def error_of(work) -> tuple[type | None, str]:
    try:
        await work
    except RostraError as error:
        return type(error), str(error)
    return None, ""


@pytest.mark.ci
@pytest.mark.parametrize("node", [("n1", ""), ("N1", ""), ("given", ID_2)])
async def test_the_answers_are_the_same_with_and_without_the_hidden_records(world: World, write, node: tuple[str, str]) -> None:
    async def answers() -> list:
        records = (node[0], "web", "web-alive", b"app/x", node[1])
        results = [(await world.keys.transact(Transaction((each,))))[1] for each in operations(*records)]
        return [*results, *[await error_of(write(command)) for command in commands(*records)]]

    await world.role.writes.write(Registration(Node("n1", "10.0.0.1", id=ID_2)))
    with_records = await answers()
    await world.role.writes.write(Deregistration("n1"))
    await world.role.writes.write(op("delete", b"app/x"))
    assert await answers() == with_records


@pytest.mark.ci
async def test_a_hidden_read_does_not_decide_about_a_transaction_that_writes(world: World, write) -> None:
    reads = (op("get", b"none"), NodeOperation(CatalogVerb.GET, Node("none", "")))
    with acting_for(await token(world, 'key "own" { policy = "write" }')):
        await write(Transaction((*reads, op("set", b"own"))))
        _, result = await world.keys.transact(Transaction((*reads, op("cas", b"own", index=1))))
    assert [error.operation for error in result.errors] == [2]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("command", "name"),
    [
        (DestroySession(SESSION), "n1"),
        (RemoveQuery(QUERY), "query"),
        (Registration(Node("n1", "10.0.0.1"), skip_node_update=True, service=Service("web", "own")), "web"),
        (Deregistration("n1", check_id="web-alive"), "web"),
    ],
)
async def test_a_refusal_names_a_stored_record_only_to_its_readers(world: World, write, command, name: str) -> None:
    own = 'service "own" { policy = "write" }'
    for rules, is_named in ((own, False), (f"{own} {READS_ALL}", True)):
        with acting_for(await token(world, rules)), pytest.raises(PermissionDenied) as refused:
            await write(command)
        assert (f'"{name}"' in str(refused.value)) is is_named
