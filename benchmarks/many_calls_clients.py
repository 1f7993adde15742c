"""The clients of ``many_calls.py``. Each keeps one call open, and moves to the next server when its own fails."""

import asyncio
import itertools
import logging
import random
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import asynccontextmanager, closing, nullcontext
from functools import cached_property
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch

import fleet_data as data
import grpc
from fleet_cluster import PORTS, Fleet
from fleet_load import Connection, Http, WrongResponse, store_all
from grpc import aio

from rostra.client import Service, stream_calls
from rostra.client.stream import registered
from rostra.common.rpc import channels
from rostra.common.rpc.caller import TOKEN_KEY
from rostra.v1.catalog_pb2 import ListNodeServicesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.common_pb2 import ReadOptions

SERVICES: Final = 100
"""The services ``app-N``, each with one instance on the node of the same name. The watchers share them, and the bystander polls them."""
STARTING: Final = 32
"""How many clients start concurrently."""
POLL_S: Final = 0.05
RETRY_S: Final = (0.5, 1.5)
"""The bounds of a watcher's pause after a failure."""
WAIT_S: Final = 600


def name(number: int) -> str:
    return f"app-{number % SERVICES}"


def registrations(port: int) -> Iterator[Http]:
    """Yields the requests that create the watched services, or change their port."""
    for number in range(SERVICES):
        body = {"Node": name(number), "Address": data.address(number), "Service": {"Service": name(number), "Port": port}}
        yield data.http("PUT", "/v1/catalog/register", body, b"true")


class Clients(ABC):
    """``count`` clients of the servers at ``hosts``. ``errors`` counts their failed calls, by text."""

    def __init__(self, fleet: Fleet, hosts: Sequence[str], count: int) -> None:
        self.errors = Counter[str]()
        self.lateness_s = 0.0
        self.started = 0
        self._fleet = fleet
        self._hosts = hosts
        self._count = count
        self._served_at = [0.0] * count
        """When each client last received a confirmation or a change."""

    def unserved(self, since: float) -> int:
        """Returns how many clients have received nothing since this time."""
        return sum(at < since for at in self._served_at)

    async def run(self) -> None:
        """Starts the clients, and runs until cancelled."""
        numbers = iter(range(self._count))

        async def start_in_turn() -> None:
            for number in numbers:
                tasks.create_task(self._client(number, has_started := asyncio.Event()))
                await has_started.wait()
                self.started += 1

        async with asyncio.TaskGroup() as tasks:
            for _ in range(STARTING):
                tasks.create_task(start_in_turn())
            while True:
                due = time.monotonic() + POLL_S
                await asyncio.sleep(POLL_S)
                self.lateness_s = max(self.lateness_s, time.monotonic() - due)

    @abstractmethod
    async def _client(self, number: int, has_started: asyncio.Event) -> None: ...

    @cached_property
    def _channels(self) -> dict[str, aio.Channel]:
        """The clients share the connections to each server, because a gRPC port may use only 15 % of the open files."""
        credentials = grpc.ssl_channel_credentials((self._fleet.directory / "consul-agent-ca.pem").read_bytes())
        return {host: channels.connect(f"{host}:{PORTS.grpc}", credentials, "server.dc1.consul") for host in self._hosts}


class Applications(Clients, logging.Handler):
    """Applications that register with the Python client. It chooses their servers, and logs their errors."""

    def __init__(self, fleet: Fleet, hosts: Sequence[str], count: int, grace_s: float) -> None:
        Clients.__init__(self, fleet, hosts, count)
        logging.Handler.__init__(self)
        self._grace_s = grace_s
        self._numbers: dict[str, int] = {}
        """The number of each application, by the name of its node."""

    def emit(self, record: logging.LogRecord) -> None:
        self.errors[record.getMessage().partition("retrying: ")[2][:120]] += 1

    async def run(self) -> None:
        logging.getLogger("rostra.client").addHandler(self)
        connected = stream_calls.Server.connected

        @asynccontextmanager
        async def recording(server: stream_calls.Server, timeout_s: float) -> AsyncGenerator[Any]:
            number = 0

            async def send(program: Any, *, is_leaving: bool) -> float:
                nonlocal number
                number = self._numbers[program.node] if program else number
                next_within_s = await connection.send(program, is_leaving=is_leaving)
                self._served_at[number] = time.monotonic()
                return next_within_s

            async with connected(server, timeout_s) as connection:
                yield SimpleNamespace(send=send)

        shared: dict[str, Any] = {"connected": recording, "_channel": lambda server: nullcontext(self._channels[server._agent.host])}
        with patch.multiple(stream_calls.Server, **shared):
            await super().run()

    async def _client(self, number: int, has_started: asyncio.Event) -> None:
        service = Service(name(number) if number < SERVICES else f"pool-{number % SERVICES}", port=8080)
        servers, node = [f"{host}:{PORTS.grpc}" for host in self._hosts], f"app-{number}"
        self._numbers[node] = number
        # The block is never left, because 10,000 deregistrations would only prolong the run.
        await registered(
            service, servers, node=node, address=data.address(number), grace=self._grace_s, timeout=None, token=data.MANAGEMENT
        ).__aenter__()
        has_started.set()


class Watchers(Clients):
    """Clients that repeat a blocking read of one of the services. ``change`` wakes them all."""

    async def change(self) -> None:
        await store_all(self._fleet.listener(), registrations(8081), 8)

    async def _client(self, number: int, has_started: asyncio.Event) -> None:
        index = 0
        for turn in itertools.count(number):
            try:
                async with self._connected(self._hosts[turn % len(self._hosts)]) as connection:
                    while True:
                        before, index = index, await self._read(connection, name(number), index)
                        has_started.set()
                        if index > before:
                            self._served_at[number] = time.monotonic()
            except (OSError, WrongResponse, aio.AioRpcError) as error:
                self.errors[str(error.details() if isinstance(error, aio.AioRpcError) else error)[-120:]] += 1
            await asyncio.sleep(random.uniform(*RETRY_S))

    @abstractmethod
    def _connected(self, host: str) -> Any:
        """Returns an asynchronous context manager with the connection for ``_read``."""

    @abstractmethod
    async def _read(self, connection: Any, watched: str, index: int) -> int:
        """Waits for a change after ``index``, and returns the index of the response."""


class HttpWatchers(Watchers):
    """Blocking queries, which a gateway serves from its views."""

    @asynccontextmanager
    async def _connected(self, host: str) -> AsyncGenerator[Connection]:
        with closing((connection := await Connection.open(self._fleet.listener_at(host))).transport):
            yield connection

    async def _read(self, connection: Connection, watched: str, index: int) -> int:
        response = await connection.exchange(data.http("GET", f"/v1/health/service/{watched}?index={index}&wait={WAIT_S}s"))
        if response.status != 200:
            raise WrongResponse(f"{response.status} {response.body[:100]!r}")
        return response.log_index


class GrpcWatchers(Watchers):
    """Blocking reads, which a gateway forwards to a catalog."""

    @cached_property
    def _stubs(self) -> dict[str, Any]:
        return {host: CatalogServiceStub(channel) for host, channel in self._channels.items()}

    def _connected(self, host: str) -> Any:
        return nullcontext(self._stubs[host])

    async def _read(self, connection: Any, watched: str, index: int) -> int:
        request = ListNodeServicesRequest(node=watched, options=ReadOptions(wait_index=index, wait_ms=1000 * WAIT_S))
        return int((await connection.ListNodeServices(request, metadata=((TOKEN_KEY, data.MANAGEMENT),))).meta.index)
