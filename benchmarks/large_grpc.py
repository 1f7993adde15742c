"""The long lists of gRPC, read as a program does: in pages or parts, with the default limits of its channel."""

from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any, NamedTuple

import grpc
from fleet_cluster import PORTS
from large_catalog import WIDE, Size
from large_server import Server

from rostra.v1 import catalog_pb2, catalog_pb2_grpc, keys_pb2, keys_pb2_grpc


class GrpcList(NamedTuple):
    """``target`` is the method. ``lengths`` yields the number of items in each message."""

    target: str
    lengths: Callable[[grpc.aio.Channel], AsyncIterator[int]]
    at_least: int
    compared: bool = False

    async def items(self, server: Server) -> int:
        async with grpc.aio.insecure_channel(f"{server.listener.host}:{PORTS.grpc}") as channel:
            return sum([length async for length in self.lengths(channel)])


def grpc_lists(size: Size) -> list[GrpcList]:
    def paged(method: str, field: str, at_least: int, **fields: str) -> GrpcList:
        return GrpcList(method, partial(_pages, method, field, fields), at_least)

    return [
        paged("ListNodes", "nodes", size.nodes),
        paged("ListServices", "services", size.services),
        paged("ListInventory", "services", size.services),
        paged("ListChecks", "checks", size.instances + size.nodes, state="HEALTH_STATUS_UNSPECIFIED"),
        paged("ListServiceInstances", "instances", size.wide, service=WIDE),
        GrpcList("WatchServiceInstances", _watched_instances, size.wide),
        GrpcList("ListKeyValues", _keys, size.keys),
        GrpcList("WatchKeys", _watched_keys, size.keys),
    ]


async def _pages(method: str, field: str, fields: dict[str, str], channel: grpc.aio.Channel) -> AsyncIterator[int]:
    call = getattr(catalog_pb2_grpc.CatalogServiceStub(channel), method)
    request: Any = getattr(catalog_pb2, f"{method}Request")(paged=True, **fields)
    while True:
        page = await call(request)
        yield len(getattr(page, field))
        if not page.next:
            return
        request.after = page.next


async def _watched_instances(channel: grpc.aio.Channel) -> AsyncIterator[int]:
    """Reads the first list of the watch."""
    request = catalog_pb2.WatchServiceInstancesRequest(service=WIDE, in_parts=True)
    async for part in catalog_pb2_grpc.CatalogServiceStub(channel).WatchServiceInstances(request):
        yield len(part.instances)
        if not part.more:
            return


async def _keys(channel: grpc.aio.Channel) -> AsyncIterator[int]:
    async for part in keys_pb2_grpc.KeyValueServiceStub(channel).ListKeyValues(keys_pb2.ListKeyValuesRequest()):
        yield len(part.records)


async def _watched_keys(channel: grpc.aio.Channel) -> AsyncIterator[int]:
    """Reads the first list of the watch."""
    async for part in keys_pb2_grpc.KeyValueServiceStub(channel).WatchKeys(keys_pb2.WatchKeysRequest(with_prefix=True)):
        yield len(part.changed)
        if not part.more:
            return
