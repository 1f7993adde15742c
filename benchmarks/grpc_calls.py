"""The CPU time of small gRPC calls, compared with an empty call or with the equivalent HTTPS request to Consul.

- ``DnsService.Query``, ``GetKeys``: Wire-format queries for 100 services with 8 to 20 instances, and reads of one random key. The empty
  call is ``grpc.health.v1.Health/Check`` on the same 16 connections.
- ``UpdateTtl``, ``RegisterService``: A TTL update with the same status stays on the agent. Samples of 50 status changes or 32 new
  instances are measured until the catalog has them all.
"""

import asyncio
import itertools
import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import cache, partial
from typing import Final

import dns.message
import fleet_data as data
import grpc
import grpc_cluster as cluster
from fleet import CONNECTIONS, PAUSE_S, Side, keep_at_leader
from fleet_agent import Samples
from fleet_load import Connection
from fleet_operations import Traffic
from grpc_load import Benchmark, Client, Metadata, Meter, Sampler, alternate, call, cpu_us, expect, metadata, new_marker, send

from rostra.standard import health_pb2
from rostra.v1 import agent_pb2, catalog_pb2, dns_pb2, keys_pb2

EMPTY_CALL: Final = "empty gRPC call"
SERVING: Final = b"\x08\x01"
"""The encoded response to the empty call."""
REQUESTS: Final = 300
REGISTRATIONS: Final = 32
DNS_SERVICES: Final = 100
"""These services have 8 to 20 instances."""


def benchmarks(sides: Sequence[Side]) -> Iterator[Benchmark]:
    yield Benchmark({"`DnsService.Query`, via client": "µs"}, EMPTY_CALL, partial(_against_empty_call, sides, cluster.client, _query))
    yield Benchmark({"`GetKeys`, server": "µs"}, EMPTY_CALL, partial(_against_empty_call, sides, cluster.leader, _get_key))
    yield Benchmark({"`UpdateTtl`, same status, via client": "µs"}, "Consul", partial(_against_consul, sides, _ttl_sampler))
    yield Benchmark({"`UpdateTtl`, new status, via client": "µs"}, "Consul", partial(_against_consul, sides, _status_sampler))
    yield Benchmark({"`RegisterService`, via client": "µs"}, "Consul", partial(_against_consul, sides, _registration_sampler))


def _any_token() -> Metadata:
    return metadata(data.token(cluster.any_token()))


async def _empty(channel: grpc.aio.Channel) -> None:
    message = await call(channel, "/grpc.health.v1.Health/Check", health_pb2.HealthCheckRequest(), _any_token())
    expect(message == SERVING, message)


@cache
def _dns_request(service: int) -> dns_pb2.QueryRequest:
    return dns_pb2.QueryRequest(message=dns.message.make_query(f"{data.service(service)}.service.consul", "A").to_wire())


async def _query(channel: grpc.aio.Channel) -> None:
    service = random.randrange(DNS_SERVICES)
    response = dns_pb2.QueryResponse.FromString(await call(channel, "/rostra.v1.DnsService/Query", _dns_request(service), _any_token()))
    expect(any(address in response.message for address in data.addresses_of(service)), response)


async def _get_key(channel: grpc.aio.Channel) -> None:
    number = random.randrange(cluster.KEYS)
    request = keys_pb2.GetKeysRequest(keys=[data.key(number).encode()])
    message = await call(channel, "/rostra.v1.KeyValueService/GetKeys", request, metadata(data.token(number % data.TEAMS)))
    expect(keys_pb2.GetKeysResponse.FromString(message).results[0].record.value == data.value(number), message)


async def _against_empty_call(
    sides: Sequence[Side], host: Callable[[Side], str], request: Callable[[grpc.aio.Channel], Awaitable[None]]
) -> list[Samples]:
    ours = sides[0]
    meter = await Meter.calibrate(ours.fleet.processor_s)
    async with AsyncExitStack() as stack:
        channels = await cluster.channels(stack, ours, host(ours), CONNECTIONS)
        samplers = [meter.sampler([partial(each, channel) for channel in channels], REQUESTS) for each in (request, _empty)]
        return [cpu_us(await alternate(samplers))]


async def _against_consul(sides: Sequence[Side], sampler: Callable[[AsyncExitStack, Side, Meter], Awaitable[Sampler]]) -> list[Samples]:
    await keep_at_leader(sides[1])
    async with AsyncExitStack() as stack:
        return [cpu_us(await alternate([await sampler(stack, side, await Meter.calibrate(side.fleet.processor_s)) for side in sides]))]


async def _agent_clients(
    stack: AsyncExitStack,
    side: Side,
    over_grpc: Callable[[grpc.aio.Channel], Awaitable[None]],
    over_http: Callable[[Connection, Traffic], Awaitable[None]],
) -> list[Client]:
    host = cluster.client(side)
    if side.is_consul:
        return [partial(over_http, each, side.traffic()) for each in await cluster.https_connections(stack, side, host, CONNECTIONS)]
    return [partial(over_grpc, each) for each in await cluster.channels(stack, side, host, CONNECTIONS)]


async def _ttl_sampler(stack: AsyncExitStack, side: Side, meter: Meter) -> Sampler:
    def any_check() -> str:
        return f"service:local-{random.randrange(data.TTL_CHECKS)}"

    async def over_grpc(channel: grpc.aio.Channel) -> None:
        request = agent_pb2.UpdateTtlRequest(check_id=any_check(), status=catalog_pb2.HEALTH_STATUS_PASSING)
        message = await call(channel, "/rostra.v1.AgentService/UpdateTtl", request, _any_token())
        expect(agent_pb2.UpdateTtlResponse.FromString(message).ttl_ms > 0, message)

    async def over_http(connection: Connection, traffic: Traffic) -> None:
        await connection.ask(traffic.http("PUT", f"/v1/agent/check/pass/{any_check()}", token=cluster.any_token()))

    return meter.sampler(await _agent_clients(stack, side, over_grpc, over_http), REQUESTS)


async def _wait_for_catalog(reader: Connection, path: str, text: str, count: int) -> None:
    while True:
        await asyncio.sleep(PAUSE_S)
        if (await reader.ask(data.http("GET", path))).body.count(text.encode()) == count:
            return


async def _status_sampler(stack: AsyncExitStack, side: Side, meter: Meter) -> Sampler:
    """A sample changes the status of every TTL check, and ends when the catalog has all changes."""
    checks = itertools.cycle(f"service:local-{number}" for number in range(data.TTL_CHECKS))
    status, output = "passing", ""

    async def over_grpc(channel: grpc.aio.Channel) -> None:
        code = catalog_pb2.HealthStatus.Value(f"HEALTH_STATUS_{status.upper()}")
        request = agent_pb2.UpdateTtlRequest(check_id=next(checks), status=code, output=output)
        await call(channel, "/rostra.v1.AgentService/UpdateTtl", request, _any_token())

    async def over_http(connection: Connection, traffic: Traffic) -> None:
        body = {"Status": status, "Output": output}
        await connection.ask(traffic.http("PUT", f"/v1/agent/check/update/{next(checks)}", body, token=cluster.any_token()))

    async def update() -> None:
        nonlocal status, output
        status, output = "warning" if status == "passing" else "passing", new_marker()
        await send(clients, data.TTL_CHECKS)
        await _wait_for_catalog(reader, f"/v1/health/node/{side.fleet.agents[-1].node}", output, data.TTL_CHECKS)

    clients = await _agent_clients(stack, side, over_grpc, over_http)
    (reader,) = await cluster.https_connections(stack, side, cluster.leader(side), 1)
    return lambda: meter.measure(update(), data.TTL_CHECKS)


async def _registration_sampler(stack: AsyncExitStack, side: Side, meter: Meter) -> Sampler:
    """A sample registers the instances of a new service, and ends when the catalog has all of them."""
    name = ""

    async def over_grpc(channel: grpc.aio.Channel) -> None:
        request = agent_pb2.RegisterServiceRequest(service=catalog_pb2.Service(id=new_marker(), name=name, port=8000))
        message = await call(channel, "/rostra.v1.AgentService/RegisterService", request, _any_token())
        expect(agent_pb2.RegisterServiceResponse.FromString(message).service_id == request.service.id, message)

    async def over_http(connection: Connection, traffic: Traffic) -> None:
        body = {"ID": new_marker(), "Name": name, "Port": 8000}
        await connection.ask(traffic.http("PUT", "/v1/agent/service/register", body, token=cluster.any_token()))

    async def register() -> None:
        nonlocal name
        name = f"local-{new_marker()}"
        await send(clients, REGISTRATIONS)
        await _wait_for_catalog(reader, f"/v1/catalog/service/{name}", '"ServiceID"', REGISTRATIONS)

    clients = await _agent_clients(stack, side, over_grpc, over_http)
    (reader,) = await cluster.https_connections(stack, side, cluster.leader(side), 1)
    return lambda: meter.measure(register(), REGISTRATIONS)
