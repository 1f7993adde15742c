"""What a bystander notices during a scale benchmark. At each of some agents, it holds a lock, keeps a TTL check passing, and polls DNS.

It runs in its own process, so that the load generator does not delay it.

It looks up its own instances and, except with agents, 100 instances of the load. A lock has a TTL of 15 s, and counts as lost if its
session expires, or if no renewal succeeds for 15 s.
"""

import asyncio
import itertools
import json
import socket
import ssl
import time
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass, field
from multiprocessing.connection import Connection as Pipe
from typing import Final

import uvloop
from fleet_cluster import PORTS
from fleet_data import http
from fleet_load import Connection, Http, Listener, Resolver, Response, WrongResponse

TTL_S: Final = 15
"""The TTL of the sessions and of the checks."""
RETRY_S: Final = 1.0
"""The pause after a failed request. Consul's Go library pauses as long after a failed renewal."""
POLL_S: Final = 0.05
SERVFAIL: Final = 2


@dataclass
class Findings:
    lost_locks: set[str] = field(default_factory=set)
    """The agents through which a lock was lost: its session had expired, or no renewal had succeeded for the TTL."""
    failed_renewals: int = 0
    slowest_renewal_s: float = 0.0
    """From the first attempt until one has succeeded."""
    lookups: int = 0
    failed_lookups: int = 0
    """Those with SERVFAIL or without a response."""
    missing: set[str] = field(default_factory=set)
    """The names of healthy instances that a DNS response has omitted."""


class Probe:
    """The bystander at the agent with the address ``host``."""

    def __init__(self, host: str, findings: Findings) -> None:
        self.service = f"probe-{host.rpartition('.')[2]}"
        self._listener = Listener(host, PORTS.http, 0, PORTS.dns, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        self._findings = findings
        self._session = ""

    async def start(self) -> None:
        """Registers an instance, and acquires the lock."""
        with closing((connection := await Connection.open(self._listener)).transport):
            check = {"TTL": f"{TTL_S}s", "Status": "passing"}
            await connection.ask(http("PUT", "/v1/agent/service/register", {"Name": self.service, "Check": check}))
            self._session = json.loads((await connection.ask(http("PUT", "/v1/session/create", {"TTL": f"{TTL_S}s"}))).body)["ID"]
            await connection.ask(http("PUT", f"/v1/kv/locks/{self.service}?acquire={self._session}", b"", b"true"))

    async def keep_lock(self) -> None:
        """Renews the session at half of its TTL, as Consul's Go library does."""
        findings, renewed_at = self._findings, time.monotonic()
        while True:
            await asyncio.sleep(TTL_S / 2)
            started_at = time.monotonic()
            while (status := (await self._send(http("PUT", f"/v1/session/renew/{self._session}"))).status) not in (200, 404):
                findings.failed_renewals += 1
                if time.monotonic() - renewed_at > TTL_S:
                    findings.lost_locks.add(self._listener.host)
                await asyncio.sleep(RETRY_S)
            if status == 404:
                findings.lost_locks.add(self._listener.host)
                return
            renewed_at = time.monotonic()
            findings.slowest_renewal_s = max(findings.slowest_renewal_s, renewed_at - started_at)

    async def check_lock(self) -> None:
        """Counts the lock as lost unless the leader confirms its holder."""
        if self._session.encode() not in (await self._send(http("GET", f"/v1/kv/locks/{self.service}?consistent"))).body:
            self._findings.lost_locks.add(self._listener.host)

    async def keep_passing(self) -> None:
        while True:
            response = await self._send(http("PUT", f"/v1/agent/check/pass/service:{self.service}"))
            await asyncio.sleep(TTL_S / 3 if response.status == 200 else RETRY_S)

    async def poll_dns(self, addresses: Mapping[str, str]) -> None:
        """Looks up the services in turn. ``addresses`` has the address of the only instance of each."""
        async with AsyncExitStack() as stack:
            resolver = await Resolver.open(self._listener, stack)
            for service, address in itertools.cycle(addresses.items()):
                await asyncio.sleep(POLL_S)
                self._findings.lookups += 1
                try:
                    response = await resolver.exchange(f"{service}.service.consul")
                except TimeoutError:
                    response = None
                if response is None or response[3] & 15 == SERVFAIL:
                    self._findings.failed_lookups += 1
                elif socket.inet_aton(address) not in response:
                    self._findings.missing.add(service)

    async def _send(self, request: Http) -> Response:
        """Returns a response with the status 0 if none arrives."""
        try:
            async with asyncio.timeout(TTL_S):
                with closing((connection := await Connection.open(self._listener)).transport):
                    return await connection.exchange(request)
        except OSError, WrongResponse:
            return Response(0, 0, b"")


async def _probe(pipe: Pipe, hosts: Sequence[str]) -> None:
    findings = Findings()
    probes = [Probe(host, findings) for host in hosts]
    await asyncio.gather(*(probe.start() for probe in probes))
    own = {probe.service: host for probe, host in zip(probes, hosts, strict=True)}
    tasks = [asyncio.create_task(work) for probe in probes for work in (probe.keep_lock(), probe.keep_passing())]
    await asyncio.sleep(2 * RETRY_S)  # the agents sync the instances to the catalog
    addresses: Mapping[str, str] | None = own
    pipe.send(None)
    while addresses is not None:
        tasks += [asyncio.create_task(probe.poll_dns(addresses)) for probe in probes]
        addresses = await asyncio.to_thread(pipe.recv)
    await asyncio.gather(*(probe.check_lock() for probe in probes))
    for task in filter(asyncio.Task.done, tasks):
        task.result()
    pipe.send(findings)


def serve(pipe: Pipe, hosts: Sequence[str]) -> None:
    """Sends None once it has started. It then receives the addresses of further services to poll, until None asks for the ``Findings``."""
    uvloop.run(_probe(pipe, hosts))
