"""The data set of the gRPC benchmarks, and connections to the clusters that hold it.

The cluster and catalog are those of ``fleet``, with ACLs, 10,000 keys and 100 tokens. rostra is called over gRPC with TLS. Consul 1.8 has
no equivalent gRPC API, so it receives the corresponding HTTPS request, without gzip. Both use their default consistency mode. Unless a
row says otherwise, values are the CPU time of all agents per request or change, minus idle usage.
"""

import asyncio
import itertools
import json
import random
import subprocess
from collections.abc import AsyncGenerator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

import fleet_data as data
import grpc
import httpx
from fleet import CONNECTIONS, SERVERS, Side
from fleet_cluster import PORTS, Fleet, agent_settings, processor_s
from fleet_load import Connection, Http
from grpc_load import open_channels, send

from tests.support.consul import Agent

KEYS: Final = 10_000
TOKENS: Final = data.TEAMS
"""Each token has its own policy."""
REPLICA: Final = 9
"""The agent number that determines the replica's address."""
PROBE_PORT: Final = 9090
POLL_S: Final = 0.05


def stages() -> Iterator[tuple[str, Iterator[Http]]]:
    """Stores the catalog of the HTTP benchmarks, with fewer keys and tokens."""
    limits = {"keys": KEYS // data.IN_TRANSACTION, "tokens": TOKENS}
    return ((name, itertools.islice(requests, limits.get(name))) for name, requests in data.stages() if name != "queries")


def any_token() -> int:
    return random.randrange(TOKENS)


def leader(side: Side) -> str:
    return side.fleet.listener(of_leader=True).host


def client(side: Side) -> str:
    return side.fleet.listener().host


def server_cpu_s(fleet: Fleet) -> float:
    return sum(map(processor_s, fleet.agents[:SERVERS]))


def set_check_output(service: str, node: int, output: str) -> Http:
    check = data.check(service, node, "passing")["Check"]["Check"]
    body = {"Node": f"node-{node}", "SkipNodeUpdate": True, "Check": check | {"Output": output}}
    return data.http("PUT", "/v1/catalog/register", body, b"true")


async def channels(stack: AsyncExitStack, side: Side, host: str, count: int) -> list[grpc.aio.Channel]:
    credentials = grpc.ssl_channel_credentials((side.fleet.directory / "consul-agent-ca.pem").read_bytes())
    return await open_channels(stack, f"{host}:{PORTS.grpc}", credentials, count)


async def https_connections(stack: AsyncExitStack, side: Side, host: str, count: int) -> list[Connection]:
    """Sends a first request on each connection, because an agent closes connections that stay silent."""
    connections = []

    async def connect() -> None:
        connection = await Connection.open(side.fleet.listener_at(host), secure=True)
        stack.callback(connection.transport.abort)
        await connection.ask(data.http("GET", "/v1/status/leader"))
        connections.append(connection)

    await send([connect] * CONNECTIONS, count)
    return connections


@asynccontextmanager
async def running_replica(fleet: Fleet, role: str) -> AsyncGenerator[Agent]:
    """Runs a new ``dns`` or ``gateway`` replica with the credentials of a client agent, and waits until it is ready."""
    servers = [agent.host for agent in fleet.agents[:SERVERS]]
    host = f"{servers[0].rpartition('.')[0]}.{fleet.program.hosts + REPLICA}"
    settings = agent_settings(fleet.directory, REPLICA, servers, fleet.access)
    for key in ("data_dir", "retry_join", "retry_interval", "encrypt"):
        del settings[key]
    file = fleet.directory / "replica.json"
    file.write_text(json.dumps(settings))
    flags = [f"-config-file={file}", f"-servers={','.join(servers)}", f"-bind={host}", f"-client={host}", *PORTS.flags()]
    flags += [f"-metrics-addr={host}:{PROBE_PORT}", "-log-level=err"]
    with subprocess.Popen([*fleet.program.command, role, *flags], stdout=subprocess.DEVNULL) as process:  # noqa: ASYNC220
        try:
            while not await asyncio.to_thread(_is_ready, host):
                if process.poll() is not None:
                    raise RuntimeError(f"the {role} replica exited with code {process.returncode}")
                await asyncio.sleep(POLL_S)
            yield Agent("replica", host, PORTS, process)
        finally:
            process.kill()


def _is_ready(host: str) -> bool:
    try:
        return httpx.get(f"http://{host}:{PROBE_PORT}/health/ready", trust_env=False, verify=False).is_success
    except httpx.TransportError:
        return False
