"""Calls in batches, from the role clients to the methods of a listener, over a real connection."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.listener.rate_limited_methods import with_rates
from rostra.common.listener.rates import Rates, RateSettings
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.calls import OneServer
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.rpc.batches import calling, serving
from rostra.common.rpc.batches.calling import Batches
from rostra.common.rpc.batches.limits import MAX_CALLS, MAX_OPEN, MAX_REQUEST_BYTES
from rostra.common.rpc.batches.serving import RESULT_BYTES, with_batches
from rostra.common.rpc.caller import CLIENT, TOKEN, acting_for, client_addresses
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.status import NO_RESPONSE
from rostra.errors import Busy, NotConnected, NotFound, NotLeader, RostraError, Timeout, Unavailable
from rostra.v1 import batch_pb2, batch_pb2_grpc, keys_pb2, keys_pb2_grpc, sessions_pb2, sessions_pb2_grpc
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

RENEW = "/rostra.v1.SessionService/RenewSession"
ERRORS = {"gone": NotFound("no such session"), "follower": NotLeader("n2"), "busy": Busy("later", retry_after_s=2.0), "bug": KeyError()}


class Catalog(sessions_pb2_grpc.SessionServiceServicer, keys_pb2_grpc.KeyValueServiceServicer):
    """A session has the caller's token as its name, and its address as its node. A key is the size of its value."""

    def __init__(self) -> None:
        self.direct = 0
        self.waiting = 0
        self.order: list[str] = []

    async def _begin(self, context: Any, name: str) -> None:
        self.direct += not isinstance(context, serving._Call)
        self.order.append(name)
        if name in ERRORS:
            raise ERRORS[name]
        if name == "cancelled":
            raise asyncio.CancelledError
        if name == "slow":
            self.waiting += 1
            try:
                await asyncio.Event().wait()
            finally:
                self.waiting -= 1

    async def RenewSession(self, request: Any, context: Any) -> Any:  # noqa: N802
        await self._begin(context, request.id)
        return sessions_pb2.RenewSessionResponse(session={"id": request.id, "name": TOKEN.get(), "node": client_addresses()[0]})

    async def GetKeys(self, request: Any, context: Any) -> Any:  # noqa: N802
        await self._begin(context, "get")
        return keys_pb2.GetKeysResponse(results=[{"record": {"value": bytes(int(request.keys[0]))}}])

    async def ListKeyValues(self, request: Any, context: Any) -> AsyncIterator[Any]:  # noqa: N802
        """A part for each size in the prefix. Other words are for ``_begin``."""
        for word in request.prefix.decode().split():
            await self._begin(context, word)
            yield keys_pb2.ListKeyValuesResponse(records=[{"value": bytes(int(word))}], meta={"index": 1})


class World:
    def __init__(self, directory: Path, *, has_batches: bool) -> None:
        self.catalog, self.rates, handlers = Catalog(), Rates(lambda: 0.0), Handlers()
        handlers.add(sessions_pb2_grpc.add_SessionServiceServicer_to_server, self.catalog)
        handlers.add(keys_pb2_grpc.add_KeyValueServiceServicer_to_server, self.catalog)
        self.handlers = with_batches(with_rates(handlers, self.rates, for_clients=False), handlers.services if has_batches else ())
        self.listener = GrpcListener("test", [f"unix:{directory}/s"], self.handlers, {})
        self.channel, self.batches = connect(f"unix:{directory}/s"), Batches()
        server = OneServer(self.channel, self.batches)
        self.sessions, self.keys = SessionClient(server), KeyValueClient(server)

    async def sizes(self, prefix: str, found: list[int] | None = None) -> list[int]:
        found = [] if found is None else found
        async for part in (await self.keys.list(prefix.encode())).parts:
            found += (len(record.value) for record in part)
        return found

    async def carry(self, *requests: batch_pb2.CarryRequest) -> list[list[batch_pb2.CarriedResult]]:
        """The results of each message, on a stream of its own."""
        return [list(each.results) async for each in batch_pb2_grpc.BatchServiceStub(self.channel).Carry(iter(requests))][1:]


@asynccontextmanager
async def running(directory: Path, *, has_batches: bool = True) -> AsyncGenerator[World]:
    world = World(directory, has_batches=has_batches)
    await world.listener.start()
    try:
        yield world
    finally:
        await world.channel.close()
        await world.listener.stop()


@pytest.fixture
async def world(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[World]:
    """Its stream was opened by a task with a token."""
    async with running(tmp_path_factory.mktemp("b")) as made:
        with acting_for("of the opener"):
            await until(lambda: made.batches.stream_to(made.channel) is not None)
        yield made


def renewal(number: int, session: str = "s", **more: Any) -> batch_pb2.CarriedCall:
    request = sessions_pb2.RenewSessionRequest(id=session).SerializeToString()
    return batch_pb2.CarriedCall(**{"number": number, "method": RENEW, "request": request, **more})


async def test_each_call_has_its_own_token_client_and_answer(world: World) -> None:
    async def renew(number: int) -> tuple[str, str, str]:
        CLIENT.set(f"client {number}")
        with acting_for(f"token {number}" * (number % 2)):
            session, _ = await world.sessions.renew(str(number))
        return session.id, session.name, session.node

    assert await asyncio.gather(*map(renew, range(150))) == [(str(n), f"token {n}" * (n % 2), f"client {n}") for n in range(150)]
    assert world.catalog.direct == 0


async def test_the_results_of_one_turn_share_a_message(world: World) -> None:
    assert [len(each) for each in await world.carry(batch_pb2.CarryRequest(calls=map(renewal, range(20))))] == [20]


async def test_the_token_of_the_stream_gives_its_calls_nothing(world: World) -> None:
    with acting_for("root"):
        ((result,),) = await world.carry(batch_pb2.CarryRequest(calls=[renewal(1)]))
    assert sessions_pb2.RenewSessionResponse.FromString(result.answers[0]).session.name == ""


@pytest.mark.parametrize("name", ERRORS)
async def test_an_error_is_that_of_a_direct_call(world: World, name: str) -> None:
    both = [client.renew(name) for client in (world.sessions, SessionClient(world.channel))]
    carried, direct = await asyncio.gather(*both, return_exceptions=True)
    assert isinstance(direct, RostraError)
    assert (type(carried), str(carried), vars(carried), world.catalog.direct) == (type(direct), str(direct), vars(direct), 1)


async def test_each_call_counts_for_the_rate_limit(world: World) -> None:
    world.rates.configure(RateSettings(mode="enforcing", read_rate=3))
    results = await asyncio.gather(*(world.keys.get([b"1"]) for _ in range(5)), return_exceptions=True)
    assert [isinstance(each, Busy) for each in results] == [False] * 3 + [True] * 2


async def test_a_slow_call_holds_up_no_other_and_ends_with_its_caller(world: World) -> None:
    slow = asyncio.ensure_future(world.sessions.renew("slow"))
    await asyncio.ensure_future(world.sessions.renew("quick"))
    assert world.catalog.waiting == 1
    slow.cancel()
    await until(lambda: not world.catalog.waiting)


async def test_both_sides_keep_the_deadline(world: World) -> None:
    with pytest.raises(Timeout) as raised:
        await world.sessions.renew("slow", timeout_s=0.001)
    assert str(raised.value) == NO_RESPONSE
    ((result,),) = await world.carry(batch_pb2.CarryRequest(calls=[renewal(1, "slow", timeout_ms=1)]))
    assert result.code == grpc.StatusCode.DEADLINE_EXCEEDED.value[0]


async def test_a_renewal_overtakes_the_calls_that_wait(world: World) -> None:
    await asyncio.gather(*(world.keys.get([b"1"]) for _ in range(2 * MAX_CALLS)), world.sessions.renew("last"))
    assert world.catalog.order[0] == "last"


async def test_answers_of_any_size_arrive_whole_and_in_order(world: World) -> None:
    found = await world.keys.find([b"%d" % (5 << 20)], Consistency.DEFAULT)
    assert found.keys[0].record is not None
    assert len(found.keys[0].record.value) == 5 << 20
    for sizes in ([1, 2, 3], [1, RESULT_BYTES, 2, 3 * RESULT_BYTES, 3], [RESULT_BYTES]):
        assert await world.sizes(" ".join(map(str, sizes))) == sizes
    assert world.catalog.direct == 0


@pytest.mark.parametrize("size", [1, RESULT_BYTES])
async def test_a_list_that_fails_later_does_not_look_complete(world: World, size: int) -> None:
    found: list[int] = []
    with pytest.raises(NotFound):
        await world.sizes(f"1 {size} gone", found)
    assert found == [1, size]


@pytest.mark.parametrize("prefix", ["cancelled", "1 cancelled", f"{RESULT_BYTES} cancelled"])
async def test_a_method_that_is_cancelled_by_its_own_channel_fails_the_call(world: World, prefix: str) -> None:
    with pytest.raises(Unavailable, match="connection reset"):
        await world.sizes(prefix)
    world.keys = KeyValueClient(InProcessChannel(world.handlers))
    with pytest.raises(Unavailable, match="connection reset"):
        await world.sizes(prefix)


async def test_a_list_does_not_look_complete_when_its_stream_breaks(world: World) -> None:
    listing = asyncio.ensure_future(world.sizes(f"{RESULT_BYTES} slow", found := []))
    await until(lambda: bool(found and world.catalog.waiting))
    next(task for task in asyncio.all_tasks() if task.get_name() == "calls in batches" and task in world.batches._tasks).cancel()
    with pytest.raises(Unavailable):
        await listing


async def test_a_long_list_that_is_not_read_waits_alone_and_ends_when_it_is_closed(world: World) -> None:
    listed = await world.keys.list(f"1 {RESULT_BYTES} 2 3 4".encode())
    await anext(listed.parts)
    await world.sessions.renew("quick")
    assert "3" not in world.catalog.order
    await listed.parts.aclose()
    await until(lambda: not any("_Call._run" in repr(task) for task in asyncio.all_tasks()))


async def test_a_lost_server_fails_the_open_calls_as_maybe_done_and_later_ones_as_not_sent(world: World) -> None:
    slow = asyncio.ensure_future(world.sessions.renew("slow"))
    await until(lambda: bool(world.catalog.waiting))
    await world.listener.stop()
    with pytest.raises(Unavailable, match="connection reset") as raised:
        await slow
    assert not isinstance(raised.value, NotConnected)
    with pytest.raises(NotConnected):
        await world.sessions.renew("s")


async def test_a_stream_that_is_old_finishes_its_calls_and_closes(world: World) -> None:
    slow = asyncio.ensure_future(world.sessions.renew("slow"))
    await until(lambda: bool(world.catalog.waiting))
    stream, (task,) = world.batches.stream_to(world.channel), world.batches._tasks
    assert stream is not None
    stream.retire()
    await world.sessions.renew("s")
    assert (world.catalog.waiting, task.done()) == (1, False)
    slow.cancel()
    await until(lambda: task.done() and not world.catalog.waiting)


async def test_an_older_server_is_called_directly_and_asked_for_a_stream_once(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(calling, "BUSY_S", 1000.0)
    async with running(tmp_path_factory.mktemp("b"), has_batches=False) as old:
        await asyncio.gather(old.sessions.renew("s"), old.sessions.renew("s"))
        await until(lambda: not old.batches._tasks)
        await old.sessions.renew("s")
        assert (old.batches.stream_to(old.channel), old.batches._tasks, old.catalog.direct) == (None, set(), 3)


async def test_large_requests_and_calls_within_the_process_go_directly(world: World) -> None:
    await world.sessions.renew("s" * MAX_REQUEST_BYTES)
    in_process = SessionClient(OneServer(InProcessChannel(world.handlers), batches := Batches()))
    await asyncio.gather(in_process.renew("s"), in_process.renew("s"))
    assert (world.catalog.direct, batches._tasks) == (3, set())


@pytest.mark.ci
@pytest.mark.parametrize(
    ("call", "code"),
    [
        (renewal(1, method="/rostra.v1.BatchService/FetchRest"), grpc.StatusCode.UNIMPLEMENTED),
        (renewal(1, method="/rostra.v1.SessionService/Elect"), grpc.StatusCode.UNIMPLEMENTED),
        (renewal(1, method=""), grpc.StatusCode.UNIMPLEMENTED),
        (renewal(1, request=b"\xff"), grpc.StatusCode.INVALID_ARGUMENT),
        (renewal(1, token="t" * MAX_REQUEST_BYTES), grpc.StatusCode.INVALID_ARGUMENT),
    ],
    ids=["nested", "a stream of requests", "no method", "unreadable", "too large"],
)
async def test_a_bad_call_fails_alone(world: World, call: batch_pb2.CarriedCall, code: grpc.StatusCode) -> None:
    messages = await world.carry(batch_pb2.CarryRequest(calls=[call, renewal(2)]))
    assert {result.number: result.code for each in messages for result in each} == {1: code.value[0], 2: 0}


@pytest.mark.parametrize(
    "request_of",
    [
        lambda: batch_pb2.CarryRequest(calls=map(renewal, range(MAX_CALLS + 1))),
        lambda: batch_pb2.CarryRequest(cancelled=range(MAX_OPEN + 1)),
        lambda: batch_pb2.CarryRequest(calls=[renewal(1, "slow"), renewal(1)]),
    ],
)
async def test_a_bad_request_ends_the_stream_and_its_calls(world: World, request_of: Callable[[], batch_pb2.CarryRequest]) -> None:
    with pytest.raises(aio.AioRpcError) as raised:
        await world.carry(request_of())
    assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    await until(lambda: not world.catalog.waiting)


async def test_a_stream_and_a_listener_have_a_bound_for_their_calls(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(serving, "MAX_OPEN", 3)
    many = asyncio.ensure_future(world.carry(*(batch_pb2.CarryRequest(calls=[renewal(number, "slow")]) for number in range(9))))
    await until(lambda: world.catalog.waiting >= 3)
    for _ in range(9):
        await world.sessions.renew("s")
    assert world.catalog.waiting == 3
    monkeypatch.setattr(serving, "MAX_RUNNING", 3)
    with pytest.raises(Busy, match="limit of 3 concurrent batched calls"):
        await world.sessions.destroy("s")
    await world.sessions.renew("s")
    monkeypatch.setattr(serving, "MAX_RUNNING", 1)
    with pytest.raises(Busy):
        await world.sessions.renew("s")
    many.cancel()


async def test_the_next_stream_is_open_before_the_old_one_ends(tmp_path_factory, monkeypatch):
    monkeypatch.setattr(calling, "RENEW_SHARE", 0)
    async with running(tmp_path_factory.mktemp("b")) as world:
        await until(lambda: world.batches.stream_to(world.channel) is not None)
        streams = set()
        async with asyncio.timeout(20):
            while len(streams) < 4:
                streams.add(world.batches.stream_to(world.channel))
                await world.sessions.renew("s")
        assert world.catalog.direct == 0
        await until(lambda: len(world.batches._tasks) <= 2)


class SlowServer:
    """A channel and its stream. Like gRPC, it takes every message immediately. It handles eight per second."""

    def __init__(self):
        self.messages = asyncio.Queue()
        self.write = self.messages.put

    def stream_stream(self, *method, **options):
        return lambda: self

    unary_stream = stream_stream

    async def __aiter__(self):
        while message := await self.messages.get():
            await asyncio.sleep(1 / 8)
            yield batch_pb2.CarryResponse(results=[{"number": call.number, "answers": [b"ok"]} for call in message.calls])

    def cancel(self):
        self.messages.put_nowait(None)


@pytest.mark.parametrize("rate", [18, 180])
@in_virtual_time
async def test_a_backlog_is_batched(rate):
    stream = calling.BatchStream(SlowServer())

    async def call(number):
        await asyncio.sleep(number / rate)
        return await stream.call(RENEW, b"", 4.0)

    _, *responses = await asyncio.gather(stream.run(), *map(call, range(10 * rate)))
    assert set(responses) == {b"ok"}
