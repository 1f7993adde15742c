"""Registers an application that has no agent of its own, through a gRPC stream to a rostra server or agent::

    async with registered(Service("web", port=80), servers=["10.0.0.1:8502", "10.0.0.2:8502"]):
        await serve()

The application is in the catalog within the block. If its server is lost, it reconnects to the next one, and clients see no change. If the
application dies, it is removed after the ``grace`` period, or up to a third of that period later.

This module needs grpcio and protobuf, which are imported with the first registration.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
import random
import socket
import uuid
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import cycle
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self

from rostra.client.arguments import checked
from rostra.client.errors import BadSetting, ClientError, Forbidden, NotReachable, Refused
from rostra.client.program import Program as Program
from rostra.client.program import Result as Result
from rostra.client.settings import Settings
from rostra.client.values import CRITICAL, Check, Service, Status

if TYPE_CHECKING:
    from rostra.client.stream_calls import Server

log = logging.getLogger("rostra.client")

SERVER: Final = "127.0.0.1:8502"
PAUSE_MIN_S, PAUSE_MAX_S = 0.1, 2.0
"""The bounds of the pause before the next server is tried. The pause doubles with each failure."""
ROUNDS: Final = 10
"""How often each server is tried per grace period, at least, while the application may still be in the catalog."""
PUNCTUAL: Final = 0.8
"""The next message is sent after this fraction of the interval that the server allows."""
LEAVE_S: Final = 2.0
"""How long deregistering may take. Without a response, the application is removed after the grace period."""


@checked
def registered(
    service: Service,
    servers: Sequence[str] = (),
    *,
    node: str = "",
    address: str = "",
    grace: float = 10.0,
    timeout: float | None = 10.0,
    token: str = "",
    token_file: str = "",
    datacenter: str = "",
    ca_file: str = "",
    client_cert: str = "",
    client_key: str = "",
    tls_server_name: str = "",
) -> Registration:
    """Returns a registration, for use with ``async with``. The block starts once the application is in the catalog. Otherwise the first
    refusal is raised, or the last failure after ``timeout``.

    ``servers`` are the gRPC ports of agents or servers: ``HOST:PORT``, ``https://HOST:PORT`` with TLS, or ``unix://PATH``. Default:
    ``CONSUL_GRPC_ADDR``, or the agent of this machine. ``node`` is the name of the service's own node, by default the host name with a
    unique part. ``address`` is where clients reach the service, by default the address from which it reaches the first server: give one if
    that server is on the same machine. ``grace`` is between 3 s and an hour. The checks of the service have no ``http``, ``tcp``, ``grpc``
    or ``ttl``: the application reports their status.
    """
    settings_of = partial(
        Settings,
        timeout=math.inf if timeout is None else timeout,
        token=token,
        token_file=token_file,
        datacenter=datacenter,
        ca_file=ca_file,
        client_cert=client_cert,
        client_key=client_key,
        tls_server_name=tls_server_name,
    )
    servers = servers or os.environ.get("CONSUL_GRPC_ADDR", SERVER).split(",")
    ways = [settings_of(server) for server in servers]
    own_id = str(uuid.uuid4())
    node = node or f"{socket.gethostname().partition('.')[0]}-{own_id[:8]}"
    return Registration(Program(own_id, node, address, grace, service, results_of(service)), ways)


class Registration:
    """An application registered in the catalog. Returned by ``registered``."""

    def __init__(self, program: Program, ways: Sequence[Settings]) -> None:
        self._wanted = self._known = program
        self._ways = ways
        self._timeout = ways[0].timeout
        self._news = asyncio.Event()
        self._waiting: list[asyncio.Future[None]] = []
        """One future for each caller whose change is not in the catalog yet, in order."""
        self._is_leaving = False
        self._failure: ClientError | None = None
        """The reason why the application is disconnected, or None while it is connected."""
        self._task: asyncio.Task[None] | None = None
        self._process = 0
        """The ID of the process that registered."""

    @property
    def node(self) -> str:
        """The name of the application's node."""
        return self._wanted.node

    @checked
    async def report(self, check_id: str, status: Status, output: str = "", *, timeout: float | None = None) -> None:
        """Reports the result of a check, and waits until the catalog has it. If that fails with ``NotReachable``, it is sent later."""
        if check_id not in self._wanted.results:
            raise BadSetting(f"the service has no check {check_id!r}")
        results = {**self._wanted.results, check_id: Result(status, output)}
        await self._change(replace(self._wanted, results=results), timeout)

    @checked
    async def update(self, service: Service, *, timeout: float | None = None) -> None:
        """Replaces port, tags and so on, and waits as ``report`` does. Name, ID and checks must stay. Results are kept."""
        if results_of(service).keys() != self._wanted.results.keys():
            raise BadSetting("the service must keep its checks: close the registration and start a new one")
        await self._change(replace(self._wanted, service=service), timeout)

    async def __aenter__(self) -> Self:
        from rostra.client.stream_calls import Server

        servers = [Server(way) for way in self._ways]
        random.shuffle(servers)
        self._is_leaving = False
        self._process = os.getpid()
        self._news = asyncio.Event()  # the last one may belong to another event loop
        self._task = asyncio.get_running_loop().create_task(self._run(servers), name="rostra.client: registration")
        try:
            await self._change(self._wanted, None)
        except BaseException:
            self._task.cancel()  # what a server may have registered is removed after the grace period
            self._task = None
            raise
        return self

    async def __aexit__(self, _: type[BaseException] | None, __: BaseException | None, ___: TracebackType | None) -> None:
        await self._leave()

    async def _change(self, program: Program, timeout: float | None) -> None:
        if self._task is None:
            raise ClientError("the program is not registered now: use `async with`")
        if self._process != os.getpid():
            raise ClientError("the registration belongs to the parent process: register after the fork")
        from rostra.client.stream_calls import message_of

        message_of(program)  # a value of a wrong type must fail here, not in the task
        heard: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._wanted = program
        self._waiting.append(heard)
        self._news.set()
        try:
            async with asyncio.timeout(self._timeout if timeout is None else timeout):
                await heard
        except TimeoutError:
            raise self._failure or NotReachable("no server answered in time") from None

    async def _leave(self) -> None:
        task, self._task = self._task, None
        if task is None or self._process != os.getpid():
            return
        self._is_leaving = True
        self._news.set()
        try:
            await asyncio.wait([task], timeout=LEAVE_S)
        finally:
            task.cancel()

    async def _run(self, servers: Sequence[Server]) -> None:
        clock, grace = asyncio.get_running_loop().time, self._wanted.grace
        pause, hurry_until = PAUSE_MIN_S, 0.0
        for server in cycle(servers):
            try:
                await self._stay(server)
                return
            except ClientError as error:
                if self._failure is None:
                    pause, hurry_until = PAUSE_MIN_S, clock() + 2 * grace
                if str(error) != str(self._failure):
                    log.warning("registration of %s is interrupted, trying again: %s", self.node, error)
                self._failure = error
                if isinstance(error, BadSetting | Forbidden) or (isinstance(error, Refused) and error.status == 400):
                    self._give_up(error)
            if clock() < hurry_until:
                pause = min(pause, grace / ROUNDS / len(servers))
            await asyncio.sleep(random.uniform(pause / 2, pause))
            pause = min(2 * pause, PAUSE_MAX_S)

    async def _stay(self, server: Server) -> None:
        """Sends changes and heartbeats to one server. Returns after deregistering, or raises the error that broke the connection."""
        if not self._wanted.address:
            address = await server.own_address()
            self._wanted = replace(self._wanted, address=address)
        async with server.connected(self._wanted.grace / 3) as connection:
            sent: Program | None = None
            while True:
                self._news.clear()
                wanted, waiting, is_leaving = self._wanted, len(self._waiting), self._is_leaving
                next_within_s = await connection.say(None if wanted is sent else wanted, is_leaving=is_leaving)
                self._known = sent = wanted
                self._failure = None
                heard, self._waiting = self._waiting[:waiting], self._waiting[waiting:]
                for each in heard:
                    if not each.done():
                        each.set_result(None)
                if is_leaving:
                    return
                with suppress(TimeoutError):
                    async with asyncio.timeout(next_within_s * PUNCTUAL):
                        await self._news.wait()

    def _give_up(self, error: ClientError) -> None:
        """Reverts to the state that the catalog has, so that a refused change does not terminate the registration.

        A new check status is kept if it is critical, or if no caller is waiting to learn of the refusal. Its output may have caused the
        refusal, and is dropped.
        """
        heard, self._waiting = self._waiting, []
        is_unnoticed = all(each.done() for each in heard)
        results = dict(self._known.results)
        for check_id, result in self._wanted.results.items():
            if result.status != results[check_id].status and (result.status == CRITICAL or is_unnoticed):
                results[check_id] = Result(result.status)
        self._wanted = self._known = replace(self._known, results=results)
        for each in heard:
            if not each.done():
                each.set_exception(error)


def results_of(service: Service) -> dict[str, Result]:
    """Returns the initial results of the checks, by the IDs that an agent would give them."""
    return {
        check.id or f"service:{service.id or service.name}" + (f":{number}" if len(service.checks) > 1 else ""): Result(_status_of(check))
        for number, check in enumerate(service.checks, 1)
    }


def _status_of(check: Check) -> Status:
    if check.http or check.tcp or check.grpc or check.ttl or check.more:
        raise BadSetting(f"check {check.id or check.name!r}: no agent runs it, so it can only have an ID, a name and a status")
    return check.status
