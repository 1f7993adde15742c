"""Redirects admission requests to the host that runs a split server's catalog.

A split server runs its roles on several hosts, and only the catalog's host can admit nodes. Callers may know only one of the other hosts,
so ``Referral`` listens on the admission port there, and responds with the catalog's address.

A proxy would hide the caller's address, which the catalog needs for certificates and rate limits.
"""

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

from rostra.agent.admission.exchange import AdmissionResponse, Request, ShowAuthority, send_request
from rostra.agent.admission.port import AdmissionPort
from rostra.agent.housekeeping import next_round
from rostra.common.model.addresses import host_port, reachable_ip, same_host
from rostra.common.model.processes import ProcessState
from rostra.common.net.client_tls import client_context
from rostra.common.part import Part
from rostra.config.addresses.machine import is_unspecified, this_machine
from rostra.errors import AddressTaken, RostraError
from rostra.v1.processes_pb2 import NodeProcess

log = logging.getLogger("rostra.agent")

RELEASE_WINDOW_S: Final = 5.0
"""How long a catalog keeps trying to bind the port, and how long a ``Referral`` leaves it free."""
RETRY_S: Final = 0.2


class CatalogPort(AdmissionPort):
    """The admission port of a catalog. It takes precedence over a ``Referral`` on its host, which may belong to another server."""

    def __init__(
        self, bind: str, port: int, tls: ssl.SSLContext, handle: Callable[[Request, str], Awaitable[AdmissionResponse]], own_host: str
    ) -> None:
        super().__init__(bind, port, tls, handle)
        self._local_hosts = ("127.0.0.1", own_host) if is_unspecified(bind) else (bind,)

    async def start(self) -> None:
        clock = asyncio.get_running_loop().time
        deadline = clock() + RELEASE_WINDOW_S
        while clock() < deadline:
            with suppress(AddressTaken):
                return await super().start()
            await asyncio.gather(*map(self._request_release, self._local_hosts))
            await asyncio.sleep(RETRY_S)
        return await super().start()

    async def _request_release(self, host: str) -> None:
        with suppress(RostraError, TimeoutError):
            async with asyncio.timeout(RELEASE_WINDOW_S / 2):
                await send_request(host_port(host, self._port), client_context(is_verified=False), "server", ShowAuthority(needs_port=True))


class Referral(Part):
    """Responds to every admission request with the address of the node's catalog.

    It listens only while that catalog runs on another host, and releases the port when a catalog on this host needs it. ``own_host`` is the
    address that this process advertises, and ``processes`` returns the node's processes.
    """

    name = "admission referral"

    def __init__(self, bind: str, port: int, tls: ssl.SSLContext, own_host: str, processes: Callable[[], Sequence[NodeProcess]]) -> None:
        self._listener = AdmissionPort(bind, port, tls, self._redirect)
        self._port = port
        self._own_host = own_host
        self._processes = processes
        self._is_port_needed = False
        """Whether a catalog on this host has requested the release of the port."""
        self._wake = asyncio.Event()

    async def run(self) -> None:
        while True:
            if self._remote_catalog_ports():
                await self._serve()
            if self._is_port_needed:
                self._is_port_needed = False
                await asyncio.sleep(RELEASE_WINDOW_S)
            await next_round()

    async def _serve(self) -> None:
        try:
            await self._listener.start()
        except RostraError as error:  # usually another process of this server has the port
            log.debug("cannot redirect admission requests to the catalog", extra={"reason": error})
            return
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._listener.run(), name=self.name)
                while self._remote_catalog_ports() and not self._is_port_needed:
                    await next_round(self._wake)
                tasks.cancel()
        finally:
            await self._listener.stop()

    def _remote_catalog_ports(self) -> tuple[str, ...]:
        running = (each for each in self._processes() if "catalog" in each.roles and each.has_started and ProcessState(each.state).is_up)
        hosts = [host for each in running if (host := reachable_ip(each.advertise_address))]
        if any(same_host(host, self._own_host) for host in hosts):
            return ()
        return tuple(host_port(host, self._port) for host in hosts)

    async def _redirect(self, request: Request, host: str) -> AdmissionResponse:
        is_claim = isinstance(request, ShowAuthority) and request.needs_port
        if is_claim and any(same_host(host, each.address) for each in this_machine(reads_masks=False).addresses):
            self._is_port_needed = True
            self._wake.set()
        return AdmissionResponse(error="the catalog of this server runs on another host", issuers=self._remote_catalog_ports())
