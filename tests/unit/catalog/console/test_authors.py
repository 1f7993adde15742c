"""Changes say by whom."""

from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.common.model.access import AccessKind, RemoveAccess, SetAccess
from rostra.common.model.authors import UNKNOWN, author_from_proto, client_author
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.commands import encode_command, with_author
from rostra.common.model.keys import Transaction
from rostra.common.rpc.caller import IS_SYNC, acting_for
from rostra.v1 import command_pb2, common_pb2, console_pb2

from ..conftest import World, stop
from ..guarded import MANAGEMENT, TOKEN, in_process, on_stream, settings, start, token
from ..helpers import member, op

KEYS = 'key_prefix "" { policy = "write" }'
WRITE = op("set", b"new", b"value")


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    world.gossip.change(member("joined"))
    await world.until(lambda: world.role.driver.state.store.nodes.get("joined"))
    yield world
    await stop(world.task)


async def changes(world: World, query: str, secret: str = MANAGEMENT) -> console_pb2.ListChangesResponse:
    with acting_for(secret):
        return await world.console.list_changes(console_pb2.ListChangesRequest(query=query))


async def in_transaction(world: World, command: object) -> object:
    return await world.keys.transact(Transaction((command,)))


@pytest.mark.ci
@pytest.mark.parametrize("write", [on_stream, in_process, in_transaction])
async def test_a_change_names_its_token_on_every_way(world: World, write: Callable[[World, object], Awaitable[object]]) -> None:
    described = replace(world.role.driver.state.store.access.tokens.get(TOKEN), description="deploys " * 30)
    await world.role.writes.write(SetAccess(described))
    with acting_for(MANAGEMENT):
        await write(world, WRITE)
    response = await changes(world, "new")
    assert response.rows[0].by == console_pb2.ChangeAuthor(kind=common_pb2.AUTHOR_KIND_TOKEN, accessor=TOKEN, description="deploys " * 25)
    assert MANAGEMENT not in str(response)


@pytest.mark.ci
@pytest.mark.parametrize("write", [on_stream, in_process])
async def test_an_agent_is_named_with_the_token_that_it_used(world: World, write: Callable[[World, object], Awaitable[object]]) -> None:
    IS_SYNC.set(True)
    with acting_for(MANAGEMENT):
        await write(world, Registration(Node("new", "10.0.0.2")))
    assert (await changes(world, "new")).rows[0].by == console_pb2.ChangeAuthor(kind=common_pb2.AUTHOR_KIND_AGENT, accessor=TOKEN)


async def test_only_a_token_with_acl_read_learns_authors(world: World) -> None:
    writer, auditor = await token(world, KEYS), await token(world, f'{KEYS} acl = "read"')
    with acting_for(writer):
        await on_stream(world, WRITE)
        overview = await world.console.get_overview()
    hidden = await changes(world, "new", writer)
    assert hidden.hides_authors
    assert [row.HasField("by") for row in (hidden.rows[0], overview.changes[0])] == [False, False]
    shown = await changes(world, "new", auditor)
    assert (shown.hides_authors, shown.rows[0].by.removed) == (False, False)
    await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, shown.rows[0].by.accessor))
    assert (await changes(world, "new", auditor)).rows[0].by.removed


@pytest.mark.ci
async def test_what_was_not_recorded_is_unknown(world: World) -> None:
    assert (await changes(world, "app/x")).rows[0].by.kind == common_pb2.AUTHOR_KIND_UNKNOWN
    assert (await changes(world, "joined")).rows[0].by.kind == common_pb2.AUTHOR_KIND_LEADER
    assert author_from_proto(command_pb2.Author(kind=99, accessor_id=TOKEN)) is UNKNOWN


def test_every_server_reads_the_author_from_the_log() -> None:
    encoded = with_author(encode_command(WRITE, b"id"), client_author(TOKEN))
    message = command_pb2.Command.FromString(encoded.data)
    assert (encoded.level, message.request_id, author_from_proto(message.author)) == (3, b"id", client_author(TOKEN))
