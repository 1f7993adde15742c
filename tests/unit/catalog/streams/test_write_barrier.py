"""A server that lags behind the leader applies no write with a revoked permission."""

import asyncio
import os

import pytest
from grpc import aio
from msgspec.structs import replace

from rostra.catalog.streams import backlog
from rostra.common.access.authorization_checks import AuthorizationCheck
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import AccessKind, RemoveAccess, SetAccess, digest
from rostra.common.role_clients.catalog_stream import NumberedWrite, prepare_write
from rostra.common.rpc.caller import TOKEN
from rostra.errors import NoLeader, PermissionDenied
from rostra.v1.sessions_pb2 import ElectRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.virtual_time import skip

from ..conftest import stop
from ..guarded import MANAGEMENT, in_process, on_stream, settings, start, token
from ..helpers import op

RULES = 'key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }'


@pytest.fixture
async def world(tmp_path):
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


def value(world):
    return world.role.driver.state.store.keys.get(b"app/x").value


async def revoke_before(world, request, what="token"):
    """The leader has committed the revocation, but this server gets it only after the request has reached consensus."""
    access, log = world.role.driver.state.store.access, world.consensus
    record = access.tokens.find(digest(TOKEN.get()))
    policy = access.policies.get(record.policies[0].id)
    log.ahead, before = 1, (len(log.rounds), len(log.proposals))
    task = asyncio.ensure_future(request)
    await world.until(lambda: (len(log.rounds), len(log.proposals)) != before)
    log.ahead = 0
    log.do(RemoveAccess(AccessKind.TOKEN, record.accessor_id) if what == "token" else SetAccess(replace(policy, rules="")))
    return await task


def numbered(number, timeout_s=60.0, secret=MANAGEMENT):
    return NumberedWrite(number, prepare_write(op("set", b"app/x", b"%d" % number), os.urandom(16)), timeout_s, secret)


async def receive(stream, count):
    results = []
    while len(results) < count:
        results += await stream.receive()
    return results


@pytest.mark.parametrize("what", ["token", "permission"])
@pytest.mark.parametrize("write", [on_stream, in_process])
async def test_a_write_waits_for_the_revocation(world, write, what):
    TOKEN.set(await token(world, RULES))
    await write(world, op("set", b"app/x", b"before"))
    with pytest.raises(PermissionDenied):
        await revoke_before(world, write(world, op("set", b"app/x", b"after")), what)
    assert value(world) == b"before"


async def test_a_round_does_not_cover_a_write_that_arrived_after_it(world):
    log, secret = world.consensus, await token(world, RULES)
    accessor = world.role.driver.state.store.access.tokens.find(digest(secret)).accessor_id
    async with world.streams.write() as stream:
        await stream.send([numbered(1, secret=secret)])
        await stream.receive()
        log.deaf = True
        log.rounds.clear()
        await stream.send([numbered(2)])
        await world.until(lambda: log.rounds)
        log.ahead = 1  # the leader has now committed the revocation
        await stream.send([numbered(3, secret=secret)])
        await skip(0)
        log.deaf = False
        log.answer_rounds()
        await skip(0)
        log.ahead = 0
        log.do(RemoveAccess(AccessKind.TOKEN, accessor))
        errors = {result.sequence: result.error for result in await receive(stream, 2)}
    assert (errors[2], isinstance(errors[3], PermissionDenied), value(world)) == (None, True, b"2")


async def test_so_does_the_check_for_the_ports_of_gossip_and_consensus(world):
    TOKEN.set(await token(world, 'operator = "write"'))
    with pytest.raises(PermissionDenied):
        await revoke_before(world, world.access.explain([AuthorizationCheck(Resource.OPERATOR, Level.WRITE, "")]))


async def test_so_does_the_new_value_of_an_elected_candidate(world):
    TOKEN.set(await token(world, RULES))
    call = SessionServiceStub(world.channel).Elect()
    await call.write(ElectRequest(key=b"app/x", value=b"before", session={"node": "n1", "ttl": "1h"}))
    while not (await call.read()).leads:
        pass
    await revoke_before(world, call.write(ElectRequest(value=b"after")))
    with pytest.raises(aio.AioRpcError):  # noqa: PT012
        while True:
            await call.read()
    assert not any(b"after" in proposal.data for proposal in world.consensus.proposals)


@pytest.mark.parametrize("has_room", [True, False])
async def test_held_writes_share_rounds_and_keep_their_order(world, monkeypatch, has_room):
    if not has_room:
        monkeypatch.setattr(backlog, "MAX_BYTES", 3 * backlog.TASK_OVERHEAD_BYTES)
    log = world.consensus
    log.deaf = True
    log.rounds.clear()
    async with world.streams.write() as stream:
        await stream.send([numbered(1)])
        await world.until(lambda: log.rounds)
        await stream.send([numbered(number) for number in range(2, 31)])
        log.deaf = False
        log.answer_rounds()
        results = await receive(stream, 30)
    assert [result.sequence for result in sorted(results, key=lambda result: result.index)] == list(range(1, 31))
    assert value(world) == b"30"
    assert (len(log.rounds) < 10) == has_room


async def test_a_write_that_times_out_at_the_barrier_is_not_applied_and_harms_no_other(world):
    world.consensus.deaf = True
    async with world.streams.write() as stream:
        await stream.send([numbered(1), numbered(2, timeout_s=0.01)])
        (late,) = await stream.receive()
        assert (late.sequence, isinstance(late.error, NoLeader)) == (2, True)
        world.consensus.deaf = False
        world.consensus.answer_rounds()
        assert [result.error for result in await stream.receive()] == [None]
    assert value(world) == b"1"


async def test_a_write_that_needs_no_round_does_not_overtake_a_held_one(world):
    log = world.consensus
    async with world.streams.write() as stream:
        await stream.send([numbered(3)])  # a new stream has a round of its own
        await stream.receive()
        log.deaf = True
        log.rounds.clear()
        await stream.send([numbered(1)])
        await world.until(lambda: log.rounds)
        log.deaf, log.knows_at_once = False, True
        await stream.send([numbered(2)])
        await skip(0)
        log.answer_rounds()
        await receive(stream, 2)
    assert value(world) == b"2"
