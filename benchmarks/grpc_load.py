"""The load generator of the gRPC benchmarks. The same loops drive rostra, Consul and etcd; only the requests differ."""

import asyncio
import statistics
import time
import uuid
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import grpc
from fleet import CONNECTIONS, PAUSE_S, ROUNDS, turns
from fleet_agent import Samples
from fleet_load import WrongResponse
from google.protobuf.message import Message

IDLE_WINDOW_S: Final = 0.25
MAX_IDLE_SHARE: Final = 0.08
"""Of one core. An idle cluster uses 2 to 4 %."""
CLOSE_S: Final = 30.0
WATCHERS: Final = 400
"""Below the 500 streams that an agent forwards, so that releases without shared watches can be measured too."""

_max_rounds = ROUNDS

type Client = Callable[[], Awaitable[object]]
"""Sends one request on its own connection, and checks the response."""
type Metadata = tuple[tuple[str, str], ...]


class Benchmark(NamedTuple):
    """One measurement, which produces one or more rows."""

    units: dict[str, str]
    """The unit of each row, by row name."""
    baseline: str
    measure: Callable[[], Coroutine[Any, Any, Sequence[Samples]]]
    """Returns the samples of each row, in the order of ``units``."""


class Cost(NamedTuple):
    cpu_s: float
    elapsed_s: float


type Sampler = Callable[[], Awaitable[Cost]]
"""Takes one sample, and returns the cost per operation."""


@dataclass(frozen=True)
class Meter:
    """Measures the CPU time of a group of processes, minus their idle usage."""

    cpu_s: Callable[[], float]
    idle_share: float

    @classmethod
    async def calibrate(cls, cpu_s: Callable[[], float]) -> Meter:
        """Waits for three idle windows and uses the quietest, so that work left by an earlier row is not subtracted from this one."""
        shares: list[float] = []
        while len(shares) < 3:
            cost = await cls(cpu_s, 0.0).measure(asyncio.sleep(IDLE_WINDOW_S))
            if (share := cost.cpu_s / cost.elapsed_s) <= MAX_IDLE_SHARE:
                shares.append(share)
        return cls(cpu_s, min(shares))

    async def measure(self, work: Awaitable[object], operations: int = 1, *, settle: bool = False) -> Cost:
        """With ``settle``, the CPU time includes what the processes do shortly after ``work``. The elapsed time never does."""
        started, before_s = time.monotonic(), self.cpu_s()
        await work
        elapsed_s = time.monotonic() - started
        if settle:
            await asyncio.sleep(PAUSE_S)
        cpu_s = self.cpu_s() - before_s - self.idle_share * (time.monotonic() - started)
        return Cost(cpu_s / operations, elapsed_s / operations)

    def sampler(self, clients: Sequence[Client], requests: int) -> Sampler:
        return lambda: self.measure(send(clients, requests), requests)

    def change_sampler(self, change: Callable[[], Awaitable[None]]) -> Sampler:
        return lambda: self.measure(change(), settle=True)


def shrink() -> None:
    """Takes fewer samples, for a trial run."""
    global _max_rounds
    _max_rounds = 3


def expect(is_correct: object, response: object) -> None:
    if not is_correct:
        raise WrongResponse(f"unexpected response: {str(response)[:300]}")


def metadata(token: str, key: str = "x-consul-token") -> Metadata:
    """Returns the token and a unique trace header, as the HTTP requests have."""
    trace = uuid.uuid4().hex
    return (key, token), ("traceparent", f"00-{trace}-{trace[:16]}-01")


async def open_channels(stack: AsyncExitStack, address: str, credentials: grpc.ChannelCredentials, count: int) -> list[grpc.aio.Channel]:
    """Opens TLS channels, each with its own TCP connection."""
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.ssl_target_name_override", "localhost"), ("grpc.enable_http_proxy", 0)]
    channels = [await stack.enter_async_context(grpc.aio.secure_channel(address, credentials, options)) for _ in range(count)]
    for first in range(0, count, CONNECTIONS):
        await asyncio.gather(*(channel.channel_ready() for channel in channels[first : first + CONNECTIONS]))
    return channels


async def call(channel: grpc.aio.Channel, path: str, request: Message, headers: Metadata = ()) -> bytes:
    """Makes a unary call, and returns the encoded response."""
    method: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(path)
    return await method(request.SerializeToString(), metadata=headers)


async def send(clients: Sequence[Client], requests: int) -> None:
    """Sends ``requests`` in total. Each client has one request in flight."""
    remaining = iter(range(requests))

    async def run(client: Client) -> None:
        for _ in remaining:
            await client()

    async with asyncio.TaskGroup() as group:
        for client in clients:
            group.create_task(run(client))


async def alternate(samplers: Sequence[Sampler], rounds: int = ROUNDS, *, warm_up: bool = True) -> list[list[Cost]]:
    """Returns the samples of each sampler, taken in alternating order."""
    if warm_up:
        for sampler in samplers:
            await sampler()
    costs: list[list[Cost]] = [[] for _ in samplers]
    for _, which in turns(len(samplers), min(rounds, _max_rounds)):
        costs[which].append(await samplers[which]())
    return costs


def averaged(sampler: Sampler, count: int) -> Sampler:
    async def sample() -> Cost:
        costs = [await sampler() for _ in range(count)]
        return Cost(*map(statistics.mean, zip(*costs, strict=True)))

    return sample


def cpu_us(costs: Sequence[Sequence[Cost]]) -> Samples:
    return [[cost.cpu_s * 1e6 for cost in own] for own in costs]


def cpu_ms(costs: Sequence[Sequence[Cost]]) -> Samples:
    return [[cost.cpu_s * 1e3 for cost in own] for own in costs]


def elapsed_ms(costs: Sequence[Sequence[Cost]]) -> Samples:
    return [[cost.elapsed_s * 1e3 for cost in own] for own in costs]


def new_marker() -> str:
    """Returns a unique text. A write stores it, and readers search for it."""
    return uuid.uuid4().hex


@asynccontextmanager
async def watching(
    streams: Sequence[AsyncIterator[bytes]], write: Callable[[str], Awaitable[object]]
) -> AsyncGenerator[Callable[[], Awaitable[None]]]:
    """Reads all streams. Yields a function that writes a new marker, and waits until every stream has delivered it.

    Each stream must start with a message that confirms the watch. A stream that fails or ends fails the block.
    """
    marker = new_marker().encode()
    pending: set[int] = set()
    delivered = asyncio.Event()

    async def follow(number: int) -> None:
        async for message in streams[number]:
            if marker in message:
                pending.discard(number)
                if not pending:
                    delivered.set()
        raise WrongResponse("a watch ended early")

    async def change() -> None:
        nonlocal marker
        marker = new_marker().encode()
        pending.update(range(len(streams)))
        delivered.clear()
        await write(marker.decode())
        await delivered.wait()

    earlier_tasks = asyncio.all_tasks()
    unopened = iter(streams)
    await send([lambda: anext(next(unopened))] * CONNECTIONS, len(streams))
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(follow(number)) for number in range(len(streams))]
        yield change
        for task in tasks:
            task.cancel()
    # gRPC finishes each cancelled call in a task. Closing a channel inspects every task, so it is slow while they remain.
    if closing := asyncio.all_tasks() - earlier_tasks:
        await asyncio.wait(closing, timeout=CLOSE_S)
