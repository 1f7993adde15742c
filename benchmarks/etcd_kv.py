"""KV reads, writes and watches over gRPC, compared with etcd.

Both clusters have three durable servers, mutual TLS between them, TLS to clients, and a token per key prefix. All requests go to the
leader, and every read is confirmed by a quorum.

- Requests go to the leader on 16 connections, or on one in the "sequential" rows. Each reads or writes one random key.
- Watchers each have their own connection, and all watch the same key.
- The load generator is the same single Python process for both. Its overhead narrows the differences in throughput and latency, so CPU
  time is the better comparison. etcd reaches higher throughput with its own benchmark tool.
"""

import itertools
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

import etcd
import fleet_data as data
import grpc
import grpc_cluster as cluster
from fleet import CONNECTIONS, Side
from fleet_agent import Samples
from fleet_cluster import process_cpu_s
from fleet_load import Http
from grpc_load import (
    WATCHERS,
    Benchmark,
    Cost,
    Metadata,
    Meter,
    alternate,
    call,
    cpu_ms,
    cpu_us,
    elapsed_ms,
    expect,
    metadata,
    open_channels,
    watching,
)

from rostra.etcd import wire_pb2
from rostra.v1 import common_pb2, keys_pb2

BASELINE: Final = "etcd"
WATCHED_KEY: Final = 0
SEQUENTIAL_REQUESTS: Final = 50

_versions: Final = itertools.count(1)


def stages() -> Iterator[tuple[str, Iterator[Http]]]:
    return (stage for stage in cluster.stages() if stage[0] in ("keys", *data.ACCESS_STAGES))


def _key(number: int) -> bytes:
    return data.key(number).encode()


class RostraStore:
    """The KV operations of rostra's API. Keys are identified by their number in the data set."""

    def __init__(self, side: Side) -> None:
        self._side = side

    def cpu_s(self) -> float:
        return cluster.server_cpu_s(self._side.fleet)

    async def connect(self, stack: AsyncExitStack, count: int) -> list[grpc.aio.Channel]:
        return await cluster.channels(stack, self._side, cluster.leader(self._side), count)

    async def get(self, channel: grpc.aio.Channel, number: int) -> bytes:
        request = keys_pb2.GetKeysRequest(keys=[_key(number)], consistency=common_pb2.CONSISTENCY_CONSISTENT)
        message = await call(channel, "/rostra.v1.KeyValueService/GetKeys", request, self._metadata(number))
        return keys_pb2.GetKeysResponse.FromString(message).results[0].record.value

    async def put(self, channel: grpc.aio.Channel, number: int, value: bytes) -> None:
        request = keys_pb2.PutKeyRequest(key=_key(number), value=value)
        message = await call(channel, "/rostra.v1.KeyValueService/PutKey", request, self._metadata(number))
        expect(keys_pb2.PutKeyResponse.FromString(message).applied, message)

    async def watch(self, channel: grpc.aio.Channel, number: int) -> AsyncIterator[bytes]:
        method: grpc.aio.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream("/rostra.v1.KeyValueService/WatchKeys")
        async for message in method(keys_pb2.WatchKeysRequest(key=_key(number)).SerializeToString(), metadata=self._metadata(number)):
            yield b"".join(record.value for record in keys_pb2.WatchKeysResponse.FromString(message).changed)

    def _metadata(self, number: int) -> Metadata:
        return metadata(data.token(number % data.TEAMS))


class EtcdStore:
    """The same operations in etcd's API."""

    def __init__(self, servers: etcd.Etcd) -> None:
        self._servers = servers
        self._tokens: list[str] = []

    async def fill(self) -> None:
        """Stores the keys, and enables authentication with a user for each team."""
        async with AsyncExitStack() as stack:
            (channel,) = await self.connect(stack, 1)
            for first in range(0, cluster.KEYS, data.IN_TRANSACTION):
                puts = [wire_pb2.PutRequest(key=_key(each), value=data.value(each)) for each in range(first, first + data.IN_TRANSACTION)]
                await call(
                    channel, "/etcdserverpb.KV/Txn", wire_pb2.TxnRequest(success=[wire_pb2.RequestOp(request_put=put) for put in puts])
                )
            self._tokens = await etcd.enable_authentication(channel, [data.key(team).partition("/")[0] for team in range(data.TEAMS)])

    def cpu_s(self) -> float:
        return sum(process_cpu_s(process.pid) for process in self._servers.processes if process)

    async def connect(self, stack: AsyncExitStack, count: int) -> list[grpc.aio.Channel]:
        """Connects to the current leader."""
        assert self._servers.tls is not None
        credentials = grpc.ssl_channel_credentials(self._servers.tls.ca.read_bytes())
        while True:
            for address in self._servers.addresses:
                async with AsyncExitStack() as probe:
                    (channel,) = await open_channels(probe, address, credentials, 1)
                    headers = self._metadata(0) if self._tokens else ()
                    message = await call(channel, "/etcdserverpb.Maintenance/Status", wire_pb2.StatusRequest(), headers)
                status = wire_pb2.StatusResponse.FromString(message)
                if status.leader == status.header.member_id:
                    return await open_channels(stack, address, credentials, count)

    async def get(self, channel: grpc.aio.Channel, number: int) -> bytes:
        message = await call(channel, etcd.RANGE, wire_pb2.RangeRequest(key=_key(number)), self._metadata(number))
        return wire_pb2.RangeResponse.FromString(message).kvs[0].value

    async def put(self, channel: grpc.aio.Channel, number: int, value: bytes) -> None:
        message = await call(channel, etcd.PUT, wire_pb2.PutRequest(key=_key(number), value=value), self._metadata(number))
        expect(wire_pb2.PutResponse.FromString(message).header.revision > 0, message)

    async def watch(self, channel: grpc.aio.Channel, number: int) -> AsyncIterator[bytes]:
        method: grpc.aio.StreamStreamMultiCallable[bytes, bytes] = channel.stream_stream("/etcdserverpb.Watch/Watch")
        stream = method(metadata=self._metadata(number))
        await stream.write(wire_pb2.WatchRequest(create_request=wire_pb2.WatchCreateRequest(key=_key(number))).SerializeToString())
        async for message in stream:
            response = wire_pb2.WatchResponse.FromString(message)
            expect(not response.canceled, response)
            yield b"".join(event.kv.value for event in response.events)

    def _metadata(self, number: int) -> Metadata:
        return metadata(self._tokens[number % data.TEAMS], "token")


type Store = RostraStore | EtcdStore
type Operation = Callable[[Store, grpc.aio.Channel], Awaitable[None]]


def benchmarks(stores: Sequence[Store]) -> Iterator[Benchmark]:
    for title, operation, requests in (("gRPC KV reads", _read, 500), ("gRPC KV writes", _write, 300)):
        units = {f"{title}: CPU time": "µs", f"{title}: throughput": "requests/s"}
        yield Benchmark(units, BASELINE, partial(_concurrent, stores, operation, requests))
        yield Benchmark({f"{title}, sequential: latency": "ms"}, BASELINE, partial(_sequential, stores, operation))
    title = f"{WATCHERS} gRPC KV watchers"
    yield Benchmark({f"{title}: CPU time": "ms", f"{title}: delivery time": "ms"}, BASELINE, partial(_watches, stores))


async def _read(store: Store, channel: grpc.aio.Channel) -> None:
    number = random.randrange(cluster.KEYS)
    value = await store.get(channel, number)
    expect(value.startswith(_key(number)), value)


async def _write(store: Store, channel: grpc.aio.Channel) -> None:
    number = random.randrange(cluster.KEYS)
    await store.put(channel, number, data.value(number, next(_versions)))


async def _write_marker(store: Store, channel: grpc.aio.Channel, marker: str) -> None:
    await store.put(channel, WATCHED_KEY, _key(WATCHED_KEY) + marker.encode())


async def _compare(stores: Sequence[Store], operation: Operation, connections: int, requests: int) -> list[list[Cost]]:
    async with AsyncExitStack() as stack:
        samplers = []
        for store in stores:
            clients = [partial(operation, store, channel) for channel in await store.connect(stack, connections)]
            samplers.append((await Meter.calibrate(store.cpu_s)).sampler(clients, requests))
        return await alternate(samplers)


async def _concurrent(stores: Sequence[Store], operation: Operation, requests: int) -> list[Samples]:
    costs = await _compare(stores, operation, CONNECTIONS, requests)
    return [cpu_us(costs), [[1 / cost.elapsed_s for cost in own] for own in costs]]


async def _sequential(stores: Sequence[Store], operation: Operation) -> list[Samples]:
    return [elapsed_ms(await _compare(stores, operation, 1, SEQUENTIAL_REQUESTS))]


async def _watches(stores: Sequence[Store]) -> list[Samples]:
    async with AsyncExitStack() as stack:
        samplers = []
        for store in stores:
            meter = await Meter.calibrate(store.cpu_s)
            writer, *channels = await store.connect(stack, WATCHERS + 1)
            streams = [store.watch(channel, WATCHED_KEY) for channel in channels]
            samplers.append(meter.change_sampler(await stack.enter_async_context(watching(streams, partial(_write_marker, store, writer)))))
        costs = await alternate(samplers)
    return [cpu_ms(costs), elapsed_ms(costs)]
