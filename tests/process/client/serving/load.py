"""Requests to a service while its processes are replaced: by DNS, with responses kept as long as resolvers keep them, and by ``choose``."""

import asyncio
import threading
from collections import Counter, deque
from types import TracebackType
from typing import Any, Self

import dns.asyncquery
import dns.message
import dns.rdatatype
import httpx

from rostra.client import Client
from tests.support.pressure import stretched

from ...harness.deployment import HOST, Deployment
from ...harness.http import PLAIN

KEPT_S = 0.5
"""How long a response of DNS is used, although its TTL is 0."""
PAUSE_S = 0.01
LIMIT_S = 10.0


class Load:
    """Begins with the block. ``responses`` counts them by way and process; ``failures`` has everything else that a client met with."""

    def __init__(self, agent: Deployment, service: str) -> None:
        self.responses: Counter[tuple[str, int]] = Counter()
        self.failures: list[str] = []
        self._agent = agent
        self._service = service
        self._is_over = False
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), name="load")

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._is_over = True
        self._thread.join()

    def has_answers_of(self, process: int) -> bool:
        """Of each way."""
        return all(self.responses[way, process] for way in ("dns", "client"))

    async def _run(self) -> None:
        no_pool = httpx.Limits(max_keepalive_connections=0)
        async with (
            Client(self._agent.http_address) as client,
            httpx.AsyncClient(**PLAIN) as pool,
            httpx.AsyncClient(**PLAIN, limits=no_pool) as once,
        ):
            await asyncio.gather(self._ask_by_dns(once), self._ask_by_client(client, pool))

    async def _ask_by_dns(self, http: httpx.AsyncClient) -> None:
        """Uses all addresses in turn."""
        addresses, until = deque([""]), 0.0
        while not self._is_over:
            now = asyncio.get_running_loop().time()
            try:
                if now > until:
                    addresses, until = deque(await self._look_up()), now + KEPT_S
                addresses.rotate()
                await self._ask("dns", http, addresses[0])
            except Exception as error:
                self.failures.append(f"dns, {addresses[0]}: {error!r}")
            await asyncio.sleep(PAUSE_S)

    async def _ask_by_client(self, client: Client, http: httpx.AsyncClient) -> None:
        """Keeps its connections, as most programs do."""
        while not self._is_over:
            address = ""
            try:
                instance = await client.health.choose(self._service)
                address = f"{instance.address}:{instance.port}"
                await self._ask("client", http, address)
            except Exception as error:
                self.failures.append(f"client, {address}: {error!r}")
            await asyncio.sleep(PAUSE_S)

    async def _look_up(self) -> list[str]:
        question = dns.message.make_query(f"{self._service}.service.consul.", "SRV")
        response = await dns.asyncquery.udp(question, HOST, port=self._agent.ports.dns, timeout=stretched(LIMIT_S))
        (records,) = (rrset for rrset in response.answer if rrset.rdtype == dns.rdatatype.SRV)
        return [f"{HOST}:{record.port}" for record in records]

    async def _ask(self, way: str, http: httpx.AsyncClient, address: str) -> None:
        response = await http.get(f"http://{address}/", timeout=stretched(LIMIT_S))
        assert response.status_code == httpx.codes.OK, response
        found: Any = response.json()
        self.responses[way, found["process"]] += 1
