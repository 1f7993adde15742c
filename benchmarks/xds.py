"""How soon a gRPC program that dials ``xds:///web`` calls another instance after a change in the catalog; and 1,000 of them on one agent:
until the last has a change, and the agent's memory and CPU time for each.

The first part is a real client with gRPC's own resolver. In the second, each client is a stream on a connection of its own, as gRPC would
open it. All are in this process, whose part in the time cannot be split from the agent's. Consul has no such service without a mesh.
"""

import argparse
import asyncio
import contextlib
import os
import resource
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc
import psutil
import rows
from grpc import aio
from http_agents import Agent, Program, dev_agent, put
from rows import Row

from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse, Node
from rostra.xds.resources import ENDPOINTS, METHOD, SERVICE

LIMIT_S = 60.0
OPEN_AT_ONCE = 50
SETTLE_S = 3.0
ROSTRA = str(Path(sys.executable).with_name("rostra"))


class Backend(grpc.GenericRpcHandler):
    """A server that answers every call with its port."""

    def __init__(self, host: str) -> None:
        self._server = grpc.server(ThreadPoolExecutor(2))
        self._server.add_generic_rpc_handlers((self,))
        self.port = self._server.add_insecure_port(f"{host}:0")
        self._server.start()

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any]:
        return grpc.unary_unary_rpc_method_handler(lambda request, context: str(self.port).encode())

    def stop(self) -> None:
        self._server.stop(0).wait()


def instance(port: int) -> tuple[str, object]:
    """A write that moves the only instance to another port."""
    service = {"ID": "web", "Service": "web", "Port": port}
    return "/v1/catalog/register", {"Node": "moved", "Address": "127.0.0.1", "Service": service}


def moves(agent: Agent, count: int) -> Sequence[float]:
    """Milliseconds from the start of each write until the first call to the new instance ends."""
    address = f"{agent.host}:{agent.ports.grpc}"
    bootstrap = subprocess.run([ROSTRA, "xds", "bootstrap", f"-grpc-addr={address}"], capture_output=True, text=True, check=True)
    os.environ["GRPC_XDS_BOOTSTRAP_CONFIG"] = bootstrap.stdout
    backends = [Backend("127.0.0.1"), Backend("127.0.0.1")]
    found: list[float] = []
    with contextlib.closing(agent.connect()) as connection, ThreadPoolExecutor(1) as writer, grpc.insecure_channel("xds:///web") as channel:
        ask: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary("/test.Backend/Who")
        put(connection, *instance(backends[0].port))
        ask(b"", timeout=LIMIT_S, wait_for_ready=True)
        for number in range(1, count + 1):
            port = backends[number % 2].port
            started = time.perf_counter()
            written = writer.submit(put, connection, *instance(port))
            while ask(b"", timeout=LIMIT_S) != str(port).encode():
                time.sleep(0.0005)
            found.append((time.perf_counter() - started) * 1000)
            written.result()
    for backend in backends:
        backend.stop()
    return found


@dataclass
class Crowd:
    """Streams that all watch the same service. ``arrivals`` are the times at which they got the last change."""

    arrivals: list[float] = field(default_factory=list)
    complete: asyncio.Event = field(default_factory=asyncio.Event)
    expected: int = 0

    async def follow(self, address: str) -> None:
        async with aio.insecure_channel(address, options=(("grpc.use_local_subchannel_pool", 1),)) as channel:
            stream = channel.stream_stream(
                f"/{SERVICE}/{METHOD}",
                request_serializer=DiscoveryRequest.SerializeToString,
                response_deserializer=DiscoveryResponse.FromString,
            )()
            await stream.write(DiscoveryRequest(type_url=ENDPOINTS, resource_names=["web"], node=Node(id="benchmark")))
            while isinstance(response := await stream.read(), DiscoveryResponse):
                self.arrivals.append(time.perf_counter())
                if len(self.arrivals) == self.expected:
                    self.complete.set()
                accepted = DiscoveryRequest(type_url=ENDPOINTS, resource_names=["web"], response_nonce=response.nonce)
                await stream.write(accepted)

    async def next_answers(self) -> Sequence[float]:
        """Waits until so many streams as ``expected`` have a response."""
        async with asyncio.timeout(LIMIT_S):
            await self.complete.wait()
        arrivals, self.arrivals = self.arrivals, []
        self.complete.clear()
        return arrivals


async def crowd_of(agent: Agent, count: int, changes: int) -> tuple[Sequence[float], Sequence[float], float]:
    """Milliseconds until the last client has each change; and for each client, the agent's CPU time for a change in milliseconds, and
    its memory in KiB."""
    crowd = Crowd()
    process = psutil.Process(agent.process.pid)
    with contextlib.closing(agent.connect()) as connection:
        put(connection, *instance(80))
        before = process.memory_info().rss
        tasks: list[asyncio.Task[None]] = []
        for _ in range(0, count, OPEN_AT_ONCE):
            crowd.expected = min(OPEN_AT_ONCE, count - len(tasks))
            tasks += [asyncio.create_task(crowd.follow(f"{agent.host}:{agent.ports.grpc}")) for _ in range(crowd.expected)]
            await crowd.next_answers()
        crowd.expected = count
        last: list[float] = []
        processor: list[float] = []
        for number in range(changes):
            await asyncio.sleep(SETTLE_S)
            started, used = time.perf_counter(), sum(process.cpu_times()[:2])
            await asyncio.to_thread(put, connection, *instance(81 + number))
            last.append((max(await crowd.next_answers()) - started) * 1000)
            processor.append((sum(process.cpu_times()[:2]) - used) * 1000 / count)
        each = (process.memory_info().rss - before) / 1024 / count
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
    return last, processor, each


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-clients", type=int, default=1000)
    parser.add_argument("-moves", type=int, default=100)
    parser.add_argument("-changes", type=int, default=5)
    rows.add_option(parser)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with dev_agent(Program("rostra", [ROSTRA], 81)) as agent:
        one = moves(agent, options.moves)
    with dev_agent(Program("rostra", [ROSTRA], 81)) as agent:
        last, processor, each = asyncio.run(crowd_of(agent, options.clients, options.changes))
    found = [
        Row(name="gRPC client (xDS) calls another instance", unit="ms", ours=one, more_is_better=False, limit=50.0),
        Row(name=f"last of {options.clients} gRPC clients (xDS) has a change", unit="ms", ours=last, more_is_better=False, limit=1000.0),
        Row(name="CPU time of the agent for each of them", unit="ms", ours=processor, more_is_better=False),
        Row(name="memory of the agent for each of them", unit="KiB", ours=[each], more_is_better=False, limit=60.0),
    ]
    print("|  | median | worst |\n| --- | --- | --- |")
    for row in found:
        print(f"| {row.name}, {row.unit} | {row.value:.2f} | {max(row.ours):.2f} |")
    rows.write(options.json, found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
