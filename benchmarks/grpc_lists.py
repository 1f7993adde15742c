"""The CPU time of repeated reads of a changing list at the leader: rostra over gRPC, and Consul over HTTPS.

One write and 20 reads on four connections to the leader. Every read must reflect the write, whose cost is included. The lists have 1,000
nodes, 300 instances or 1,000 checks.
"""

import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Final, NamedTuple

import fleet_data as data
import grpc
import grpc_cluster as cluster
from fleet import Side
from fleet_agent import Samples
from fleet_load import Connection, Http
from fleet_operations import Traffic
from grpc_load import Benchmark, Meter, Sampler, alternate, call, cpu_ms, expect, metadata, new_marker, send

from rostra.v1 import catalog_pb2

READS_PER_CHANGE: Final = 20
CONNECTIONS: Final = 4


class Listing(NamedTuple):
    """The same list in both APIs."""

    method: str
    arguments: dict[str, str]
    field: str
    """The repeated field of the gRPC response."""
    path: str
    item: bytes
    """Occurs once per item in the HTTP response."""
    length: int
    """The minimum number of items. The node list also contains the agents."""


LISTINGS: Final = (
    Listing("ListNodes", {}, "nodes", "/v1/catalog/nodes", b'"Node":', data.NODES),
    Listing("ListServiceInstances", {"service": "wide"}, "instances", "/v1/health/service/wide", b'"Checks":', data.LARGE["wide"]),
    Listing("ListChecks", {"service": "wide-checks"}, "checks", "/v1/health/checks/wide-checks", b'"CheckID":', data.NODES),
)


def benchmarks(sides: Sequence[Side]) -> Iterator[Benchmark]:
    for listing in LISTINGS:
        yield Benchmark({f"repeated `{listing.method}` with changes": "ms"}, "Consul", partial(_compare, sides, listing))


def _change(listing: Listing, marker: str) -> Http:
    node = random.randrange(listing.length)
    if service := listing.arguments.get("service"):
        return cluster.set_check_output(service, node, marker)
    body = {"Node": f"node-{node}", "Address": data.address(node), "NodeMeta": {"rack": marker}}
    return data.http("PUT", "/v1/catalog/register", body, b"true")


async def _read_grpc(channel: grpc.aio.Channel, listing: Listing, marker: str) -> None:
    request = getattr(catalog_pb2, f"{listing.method}Request")(**listing.arguments)
    message = await call(channel, f"/rostra.v1.CatalogService/{listing.method}", request, metadata(data.token(cluster.any_token())))
    response = getattr(catalog_pb2, f"{listing.method}Response").FromString(message)
    expect(len(getattr(response, listing.field)) >= listing.length and marker.encode() in message, response)


async def _read_http(connection: Connection, traffic: Traffic, listing: Listing, marker: str) -> None:
    response = await connection.ask(traffic.http("GET", listing.path, b"", marker.encode(), token=cluster.any_token()))
    expect(response.body.count(listing.item) >= listing.length, response)


async def _sampler(stack: AsyncExitStack, side: Side, listing: Listing) -> Sampler:
    """A sample is one write and the reads after it, all of which must reflect the write."""
    host = cluster.leader(side)
    meter = await Meter.calibrate(side.fleet.processor_s)
    (writer,) = await cluster.https_connections(stack, side, host, 1)
    readers: list[Callable[[str], Awaitable[None]]]
    if side.is_consul:
        connections = await cluster.https_connections(stack, side, host, CONNECTIONS)
        readers = [partial(_read_http, connection, side.traffic(), listing) for connection in connections]
    else:
        readers = [partial(_read_grpc, channel, listing) for channel in await cluster.channels(stack, side, host, CONNECTIONS)]

    async def change_and_read() -> None:
        marker = new_marker()
        await writer.ask(_change(listing, marker))
        await send([partial(read, marker) for read in readers], READS_PER_CHANGE)

    return lambda: meter.measure(change_and_read(), READS_PER_CHANGE)


async def _compare(sides: Sequence[Side], listing: Listing) -> list[Samples]:
    async with AsyncExitStack() as stack:
        return [cpu_ms(await alternate([await _sampler(stack, side, listing) for side in sides]))]
