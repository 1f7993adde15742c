"""What the large catalog is asked: every list, and steady small requests."""

import asyncio
import base64
import random
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Final, NamedTuple
from urllib.parse import quote

import grpc
from fleet_data import http
from fleet_load import Dns, Http, Request, WrongResponse, send_all
from large_catalog import DIRECTORIES, TEAMS, WIDE, Size, addresses_of, key_name, node_name, service_name
from large_grpc import GrpcList, grpc_lists
from large_server import Server

LIST_S: Final = 180.0
SMALL_S: Final = 10.0
"""A list or a small request that takes longer has failed."""
PAUSE_S: Final = 0.05
"""Between a response and the next small request of the same kind to the same server."""
FAILURES: Final = (WrongResponse, OSError, grpc.RpcError)

type Draw = Callable[[Size, random.Random], Request]


class List(NamedTuple):
    """The response must have ``text`` ``at_least`` so many times. ``compared``: it is long, and Consul 1.8 gives the same one."""

    target: str
    text: bytes = b""
    at_least: int = 0
    compared: bool = False

    async def items(self, server: Server) -> int:
        response = await server.ask(http("GET", quote(self.target, safe="/?&=:"), token=""))
        return response.body.count(self.text)


def lists(size: Size) -> list[List | GrpcList]:
    """Each route that lists what the catalog holds. Those without a text have a page of the list, or nothing in this catalog."""
    node, team, checks = node_name(0), TEAMS[0], size.instances + size.nodes
    of_team = len(range(0, size.services, len(TEAMS)))
    return [
        List("/v1/catalog/nodes", b'"node-', size.nodes, compared=True),
        List("/v1/catalog/nodes?node-meta=zone:eu-0", b'"node-', size.nodes // 3, compared=True),
        List("/v1/catalog/services", b'"http"', size.services, compared=True),
        List("/v1/catalog/services?node-meta=zone:eu-0", b'"http"', size.services // 3, compared=True),
        List(f"/v1/catalog/services?filter=ServiceMeta.team=={team}", f'"{team}-'.encode(), of_team),
        List(f"/v1/health/service/{WIDE}", b'"Service":"wide"', size.wide, compared=True),
        List(f"/v1/catalog/service/{WIDE}", b'"ServiceID"', size.wide, compared=True),
        List(f"/v1/health/checks/{WIDE}", b'"CheckID"', size.wide, compared=True),
        List("/v1/health/state/any", b'"CheckID"', checks, compared=True),
        List("/v1/health/state/any?filter=CheckID==disk", b'"CheckID"', size.nodes, compared=True),
        List("/v1/health/state/passing", b'"CheckID"', checks * 9 // 10, compared=True),
        List("/v1/health/state/critical"),
        List("/v1/internal/ui/services", b'"ChecksPassing"', size.services, compared=True),
        List("/v1/kv/1/?recurse", b'"Key"', size.keys // DIRECTORIES, compared=True),
        List("/v1/kv/?recurse", b'"Key"', size.keys, compared=True),
        List("/v1/kv/?keys", b"/", size.keys, compared=True),
        List("/v1/kv/?keys&separator=/", b"/", DIRECTORIES),
        List(f"/v1/catalog/node/{node}", b'"Port"', size.instances // size.nodes),
        List(f"/v1/catalog/node-services/{node}", b'"Port"', size.instances // size.nodes),
        List(f"/v1/health/node/{node}", b'"CheckID"', size.instances // size.nodes),
        List("/v1/coordinate/nodes"),
        List("/v1/session/list"),
        List("/v1/query"),
        List("/v1/operator/usage"),
        List("/v1/console/now"),
        List("/v1/console/services"),
        List("/v1/console/nodes"),
        List(f"/v1/console/instances?service={WIDE}"),
        List(f"/v1/console/impact?node={node}"),
        List(f"/v1/console/find?q={team}"),
        List("/v1/console/locks"),
        List("/v1/console/changes"),
        List("/v1/console/coordinates"),
        *grpc_lists(size),
    ]


async def is_answered(server: Server, wanted: List | GrpcList) -> bool:
    """Reads the list, and prints why its response is wrong."""
    try:
        if (count := await asyncio.wait_for(wanted.items(server), LIST_S)) < wanted.at_least:
            raise WrongResponse(f"{count} items instead of {wanted.at_least}")
    except FAILURES as error:
        print(f"{server.name} did not respond to {wanted.target}: {error!r}", flush=True)
        return False
    return True


def read_key(size: Size, chance: random.Random) -> Http:
    name = key_name(chance.randrange(size.keys))
    return http("GET", f"/v1/kv/{name}", b"", b'"Value":"' + base64.b64encode(name.encode()), token="")


def write_key(size: Size, chance: random.Random) -> Http:
    return http("PUT", f"/v1/kv/written/{chance.randrange(100)}", chance.randbytes(100), b"true", token="")


def read_health(size: Size, chance: random.Random) -> Http:
    return health_of(chance.randrange(size.services))


def health_of(number: int) -> Http:
    name = service_name(number)
    return http("GET", f"/v1/health/service/{name}", b"", f'"Service":"{name}"'.encode(), token="")


def ask_dns(size: Size, chance: random.Random) -> Dns:
    """Leaves out the services that gave their slots to ``WIDE``: the only instance of such a service may be critical."""
    number = chance.randrange(1, size.services, 2)
    return Dns(f"{service_name(number)}.service.consul", addresses_of(size, number))


READS: Final[Sequence[Draw]] = (read_key, read_health, ask_dns)


@dataclass
class Tally:
    """``waits_ms`` has the time that each request took, by the clock on the wall."""

    failed: int = 0
    waits_ms: list[float] = field(default_factory=list)


@asynccontextmanager
async def steady_requests(servers: Sequence[Server], size: Size, draws: Sequence[Draw]) -> AsyncGenerator[Tally]:
    """Sends each kind of request to each server, again and again. The end of the block waits for the open ones."""
    tally, chance, has_ended = Tally(), random.Random(1), asyncio.Event()

    async def keep_asking(server: Server, draw: Draw) -> None:
        while not has_ended.is_set():
            request, began = draw(size, chance), time.monotonic()
            try:
                await asyncio.wait_for(send_all(server.listener, iter([request]), 1), SMALL_S)
            except FAILURES as error:
                tally.failed += 1
                if tally.failed.bit_count() == 1:
                    print(f"failed request {tally.failed}, {draw.__name__} at {server.listener.host}: {error!r}", flush=True)
            tally.waits_ms.append((time.monotonic() - began) * 1000)
            await asyncio.sleep(PAUSE_S)

    async with asyncio.TaskGroup() as group:
        for server in servers:
            for draw in draws:
                group.create_task(keep_asking(server, draw))
        yield tally
        has_ended.set()
