"""Registers an application that has no agent of its own, through a gRPC stream to a rostra server or agent::

    async with registered(Service("web", port=80), servers=["10.0.0.1:8502", "10.0.0.2:8502"]):
        await serve()

The application is in the catalog within the block. If its server is lost, it reconnects to the next one, and clients see no change. If the
application dies, it is removed after the ``grace`` period, or up to a third of that period later.

This module needs grpcio and protobuf, which are imported with the first registration.
"""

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
from typing import Final, Self

from rostra.client.arguments import checked
from rostra.client.errors import BadSetting, ClientError, Forbidden, NotReachable, Refused
from rostra.client.program import Program as Program
from rostra.client.program import Result as Result
from rostra.client.settings import Settings
from rostra.client.values import CRITICAL, Check, Service, Status
lazy from rostra.client.stream_calls import Server, message_of

log = logging.getLogger("rostra.client")

SERVER: Final = "127.0.0.1:8502"
PAUSE_MIN_S, PAUSE_MAX_S = 0.1, 2.0
"""The bounds of the pause before the next server is tried. The pause doubles with each failure."""
ROUNDS_PER_GRACE: Final = 10
"""How often each server is tried per grace period, at least, while the application may still be in the catalog."""
HEARTBEAT_FRACTION: Final = 0.8
"""The next message is sent after this fraction of the interval that the server allows."""
DEREGISTER_TIMEOUT_S: Final = 2.0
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
    unique part. ``address`` is where clients reach the service, by default the address from which it reaches the first server: a cluster
    with other machines refuses that if it is a loopback address. ``grace`` is between 3 s and an hour. The checks of the service have no
    ``http``, ``tcp``, ``grpc`` or ``ttl``: the application reports their status.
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
    server_settings = [settings_of(server) for server in servers]
    own_id = str(uuid.uuid4())
    node = node or f"{socket.gethostname().partition('.')[0]}-{own_id[:8]}"
    return Registration(Program(own_id, node, address, grace, service, results_of(service)), server_settings)


class Registration:
    """An application registered in the catalog. Returned by ``registered``. A ``Program`` is the application's whole state: its node, its
    service and the results of its checks."""

    def __init__(self, program: Program, ways: Sequence[Settings]) -> None:
        """``ways`` has the connection settings of each server."""
        self._desired = self._confirmed = program
        """The state that the application wants in the catalog, and the last one that a server has confirmed."""
        self._server_settings = ways
        self._timeout = ways[0].timeout
        self._changed = asyncio.Event()
        self._waiting: list[asyncio.Future[None]] = []
        """One future for each caller whose change is not in the catalog yet, in order."""
        self._is_leaving = False
        self._failure: ClientError | None = None
        """The reason why the application is disconnected, or None while it is connected."""
        self._task: asyncio.Task[None] | None = None
        self._pid = 0
        """The ID of the process that registered."""

    @property
    def node(self) -> str:
        """The name of the application's node."""
        return self._desired.node

    @checked
    async def report(self, check_id: str, status: Status, output: str = "", *, timeout: float | None = None) -> None:
        """Reports the result of a check, and waits until the catalog has it. If that fails with ``NotReachable``, it is sent later."""
        if check_id not in self._desired.results:
            raise BadSetting(f"the service has no check {check_id!r}")
        results = {**self._desired.results, check_id: Result(status, output)}
        await self._change(replace(self._desired, results=results), timeout)

    @checked
    async def update(self, service: Service, *, timeout: float | None = None) -> None:
        """Replaces port, tags and so on, and waits as ``report`` does. Name, ID and checks must stay. Results are kept."""
        if results_of(service).keys() != self._desired.results.keys():
            raise BadSetting(
                "an update cannot add or remove checks, so the service must keep its checks: close the registration and start a new one"
            )
        await self._change(replace(self._desired, service=service), timeout)

    async def __aenter__(self) -> Self:
        servers = [Server(settings) for settings in self._server_settings]
        random.shuffle(servers)
        self._is_leaving = False
        self._pid = os.getpid()
        self._changed = asyncio.Event()  # the last one may belong to another event loop
        self._task = asyncio.get_running_loop().create_task(self._run(servers), name="rostra.client: registration")
        try:
            await self._change(self._desired, None)
        except BaseException:
            self._task.cancel()  # what a server may have registered is removed after the grace period
            self._task = None
            raise
        return self

    async def __aexit__(self, _: type[BaseException] | None, __: BaseException | None, ___: TracebackType | None) -> None:
        await self._leave()

    async def _change(self, program: Program, timeout: float | None) -> None:
        if self._task is None:
            raise ClientError("the registration is not active: use `async with`")
        if self._pid != os.getpid():
            raise ClientError("the registration belongs to the parent process: register after the fork")
        message_of(program)  # a value of a wrong type must fail here, not in the task
        confirmation: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._desired = program
        self._waiting.append(confirmation)
        self._changed.set()
        try:
            async with asyncio.timeout(self._timeout if timeout is None else timeout):
                await confirmation
        except TimeoutError:
            raise self._failure or NotReachable("timed out waiting for a server to respond") from None

    async def _leave(self) -> None:
        task, self._task = self._task, None
        if task is None or self._pid != os.getpid():
            return
        self._is_leaving = True
        self._changed.set()
        try:
            await asyncio.wait([task], timeout=DEREGISTER_TIMEOUT_S)
        finally:
            task.cancel()

    async def _run(self, servers: Sequence[Server]) -> None:
        """Tries the servers in turn, and stays registered through one until its connection fails."""
        clock, grace = asyncio.get_running_loop().time, self._desired.grace
        pause, retry_fast_until = PAUSE_MIN_S, 0.0
        for server in cycle(servers):
            try:
                await self._stay_registered(server)
                return
            except ClientError as error:
                # The first failure of an outage: retry quickly while the application may still be in the catalog.
                if self._failure is None:
                    pause, retry_fast_until = PAUSE_MIN_S, clock() + 2 * grace
                if str(error) != str(self._failure):
                    log.warning("registration of %s interrupted, retrying: %s", self.node, error)
                self._failure = error
                if isinstance(error, BadSetting | Forbidden) or (isinstance(error, Refused) and error.status == 400):
                    self._revert_refused_change(error)
            if clock() < retry_fast_until:
                pause = min(pause, grace / ROUNDS_PER_GRACE / len(servers))
            await asyncio.sleep(random.uniform(pause / 2, pause))
            pause = min(2 * pause, PAUSE_MAX_S)

    async def _stay_registered(self, server: Server) -> None:
        """Sends changes and heartbeats to one server. Returns after deregistering, or raises the error that broke the connection."""
        if not self._desired.address:
            address = await server.own_address()
            self._desired = replace(self._desired, address=address, is_address_detected=True)
        async with server.connected(self._desired.grace / 3) as connection:
            sent: Program | None = None
            while True:
                self._changed.clear()
                wanted, waiting, is_leaving = self._desired, len(self._waiting), self._is_leaving
                next_within_s = await connection.send(None if wanted is sent else wanted, is_leaving=is_leaving)
                self._confirmed = sent = wanted
                self._failure = None
                waiters, self._waiting = self._waiting[:waiting], self._waiting[waiting:]
                for each in waiters:
                    if not each.done():
                        each.set_result(None)
                if is_leaving:
                    return
                with suppress(TimeoutError):
                    async with asyncio.timeout(next_within_s * HEARTBEAT_FRACTION):
                        await self._changed.wait()

    def _revert_refused_change(self, error: ClientError) -> None:
        """Reverts to the state that the catalog has, so that a refused change does not terminate the registration.

        A new check status is kept if it is critical, or if no caller is waiting to learn of the refusal. Its output may have caused the
        refusal, and is dropped.
        """
        waiters, self._waiting = self._waiting, []
        is_unnoticed = all(each.done() for each in waiters)
        results = dict(self._confirmed.results)
        for check_id, result in self._desired.results.items():
            if result.status != results[check_id].status and (result.status == CRITICAL or is_unnoticed):
                results[check_id] = Result(result.status)
        self._desired = self._confirmed = replace(self._confirmed, results=results)
        for each in waiters:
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
