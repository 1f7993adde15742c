"""A transaction finds and protects a node as a single write does."""

import asyncio

import pytest

from rostra.common.model.catalog import Node
from rostra.common.model.keys import CatalogVerb, NodeOperation, Transaction
from rostra.common.rpc.caller import acting_for
from rostra.errors import Conflict, PermissionDenied

from ..conftest import stop
from ..guarded import on_stream, settings, start, token
from ..helpers import ID_1, ID_2, ID_3, Book, member, registration

BEFORE = {"a": ID_1, "b": ID_2}


@pytest.fixture
async def world(in_process_world):
    in_process_world.consensus.lead(1, here=False)
    for name, node_id in BEFORE.items():
        await in_process_world.client.register(registration(name, node_id=node_id))
    return in_process_world


def operation(verb, name, node_id, index=0):
    return Transaction((NodeOperation(CatalogVerb(verb), Node(name, "10.0.0.9", node_id, modify_index=index)),))


def nodes(world):
    return {node.name: node.id for node in world.role.driver.state.store.nodes}


def index_of(world, name):
    return world.role.driver.state.store.nodes.get(name).modify_index if name else 0


async def transact(world, transaction):
    _, result = await world.keys.transact(transaction)
    if result.errors:
        raise Conflict(result.errors[0].message)


@pytest.mark.parametrize("write", [transact, on_stream])
@pytest.mark.parametrize(
    ("verb", "name", "node_id", "compared", "after"),
    [
        ("cas", "a", ID_3, "", None),
        ("cas", "a", ID_2, "b", None),
        ("cas", "a", ID_3, "a", {"a": ID_3, "b": ID_2}),
        ("cas", "new", ID_1, "", None),
        ("cas", "new", ID_1, "a", {"new": ID_1, "b": ID_2}),
        ("delete", "former", ID_1, "", BEFORE),
        ("delete", "a", ID_3, "", {"b": ID_2}),
        ("delete", "", ID_1, "", {"b": ID_2}),
        ("delete-cas", "a", ID_2, "b", None),
    ],
)
async def test_a_write_finds_the_node_by_its_name(world, write, verb, name, node_id, compared, after):
    transaction = operation(verb, name, node_id, index_of(world, compared))
    if after is None:
        with pytest.raises(Conflict, match="index is stale"):
            await write(world, transaction)
    else:
        await write(world, transaction)
    assert nodes(world) == (after or BEFORE)


async def test_only_one_of_two_concurrent_creations_succeeds(world):
    results = await asyncio.gather(*(world.keys.transact(operation("cas", "new", each)) for each in (ID_3, "f" + ID_3[1:])))
    assert sorted(len(result.errors) for _, result in results) == [0, 1]


async def test_a_repeated_request_gets_its_first_result(world):
    for number, transaction in enumerate((operation("cas", "a", ID_3, index_of(world, "a")), operation("delete", "b", ID_2))):
        first, second = [await on_stream(world, transaction, request_id=b"%16d" % number) for _ in range(2)]
        assert first == second


@pytest.mark.parametrize("verb", ["set", "cas"])
async def test_a_live_member_keeps_its_id(world, verb):
    world.gossip.change(member("a", id=ID_1))
    await world.until(lambda: "a" in world.role.members.members and world.role.members.is_current)
    with pytest.raises(Conflict, match="is alive in gossip"):
        await transact(world, operation(verb, "copy", ID_1, index_of(world, "a")))
    await transact(world, operation(verb, "a", ID_1, index_of(world, "a")))
    assert nodes(world) == BEFORE


def test_an_older_log_is_applied_as_before():
    book = Book()
    book.ok(registration("a", node_id=ID_1))
    book.ok(operation("cas", "a", ID_3))
    book.ok(operation("delete", "other", ID_3))
    assert not list(book.state.store.nodes)


@pytest.mark.parametrize("write", [transact, on_stream])
async def test_the_id_of_its_own_node_lets_no_token_delete_another(tmp_path, write):
    world = await start(settings(tmp_path))
    try:
        await world.role.writes.write(registration("own", node_id=ID_1))
        with acting_for(await token(world, 'node "own" { policy = "write" }')), pytest.raises((Conflict, PermissionDenied), match="denied"):
            await write(world, operation("delete", "n1", ID_1))
    finally:
        await stop(world.task)
