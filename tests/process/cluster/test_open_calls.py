"""The limits of open gRPC calls hold through every hop: on a server of separate processes, during its gateway's fallback to another
server, and through a client agent or a replica."""

import asyncio
import contextlib
import json
import uuid
from collections.abc import AsyncGenerator, Iterator
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.v1.catalog_pb2 import ListNodeServicesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.keys_pb2 import PutKeyRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.registration_pb2 import RegisterProgramRequest
from rostra.v1.registration_pb2_grpc import RegistrationServiceStub
from rostra.v1.sessions_pb2 import RenewSessionRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.waiting import eventually

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version
from ..harness.defaults import SOON_S
from ..harness.deployment import Deployment, durable_agent, six_processes
from ..harness.fleet import AGENTS, Fleet
from ..harness.replicas import Replica

pytestmark = pytest.mark.process

LIMIT = 10_000
"""The documented limit of streams and blocking reads."""
MANY = 1100
"""More calls than one connection carries."""
PER_CONNECTION = 500
WATCHED = "watched"
WAIT_S = 4 * SOON_S


@contextlib.asynccontextmanager
async def channels_to(address: str, calls: int) -> AsyncGenerator[list[aio.Channel]]:
    """Yields a channel for each call."""
    async with contextlib.AsyncExitStack() as stack:
        options = [("grpc.use_local_subchannel_pool", 1)]
        channels = [await stack.enter_async_context(aio.insecure_channel(address, options)) for _ in range(0, calls, PER_CONNECTION)]
        yield [channels[number // PER_CONNECTION] for number in range(calls)]


async def put_key(node: Deployment) -> None:
    async with aio.insecure_channel(node.grpc_address) as channel:
        await KeyValueServiceStub(channel).PutKey(PutKeyRequest(key=b"key"), timeout=SOON_S)


def add_service(node: Deployment, name: str) -> int:
    """Changes what the blocking reads wait for, and returns the index of the change."""
    node.api.put("/v1/catalog/register", {"Node": WATCHED, "Address": "10.0.0.1", "Service": {"Service": name}}).raise_for_status()
    return int(node.api.get(f"/v1/catalog/node/{WATCHED}").headers["X-Consul-Index"])


def blocking_reads(channels: list[aio.Channel], index: int) -> list[asyncio.Future[Any]]:
    request = ListNodeServicesRequest(node=WATCHED, options={"wait_index": index})
    stubs = {channel: CatalogServiceStub(channel) for channel in set(channels)}
    return [asyncio.ensure_future(stubs[channel].ListNodeServices(request)) for channel in channels]


async def register(channel: aio.Channel, name: str) -> Any:
    """Returns the open stream of a registered application."""
    call = RegistrationServiceStub(channel).RegisterProgram()
    registration = {"node": {"id": str(uuid.uuid4()), "name": name, "address": "10.0.0.1"}, "service": {"name": "app", "id": name}}
    await call.write(RegisterProgramRequest(registration=registration, grace_ms=600_000))
    assert (await call.read()).index
    return call


async def assert_own_work_goes_on(node: Deployment) -> None:
    await put_key(node)
    session = node.api.put("/v1/session/create", {"TTL": "600s"}).raise_for_status().json()["ID"]
    node.api.put(f"/v1/session/renew/{session}").raise_for_status()
    async with aio.insecure_channel(node.grpc_address) as channel:
        await SessionServiceStub(channel).RenewSession(RenewSessionRequest(id=session), timeout=SOON_S)


async def assert_all_wake(node: Deployment, reads: list[asyncio.Future[Any]]) -> None:
    assert not any(read.done() for read in reads)
    index = add_service(node, "second")
    assert {response.meta.index for response in await asyncio.wait_for(asyncio.gather(*reads), WAIT_S)} == {index}


@contextlib.contextmanager
def running(node: Deployment) -> Iterator[Deployment]:
    try:
        node.start()
        yield node
        node.assert_alive()
    finally:
        node.stop()


@pytest.mark.parametrize("layout", [durable_agent, six_processes])
async def test_both_ports_serve_their_limit_and_refuse_the_next_call(tmp_path, layout):
    with running(layout(tmp_path)) as node:
        index, reads = add_service(node, "first"), []
        async with contextlib.AsyncExitStack() as stack:
            for name, port in (("gRPC port", node.ports.grpc), ("server port", node.ports.server)):
                channels = await stack.enter_async_context(channels_to(f"{node.address}:{port}", LIMIT + 1))
                calls = blocking_reads(channels, index)
                (refused,), waiting = await asyncio.wait(calls, timeout=WAIT_S, return_when=asyncio.FIRST_COMPLETED)
                assert refused.exception().code() is grpc.StatusCode.RESOURCE_EXHAUSTED
                assert refused.exception().details() == f"the {name} has reached its limit of {LIMIT} concurrent streams and blocking reads"
                reads += waiting
            eventually(lambda: "limit of open calls" in json.dumps(node.api.get("/v1/console/status").json()), SOON_S, "status reports it")
            await assert_own_work_goes_on(node)
            await assert_all_wake(node, reads)


@pytest.mark.parametrize("entrance", ["server", "client agent", "replica"])
async def test_more_applications_register_than_one_connection_carries(tmp_path, entrance):
    fleet = Fleet(tmp_path, AGENTS, block=171, servers=1, apart=["dc1-s1"])
    node = fleet.add_client("client") if entrance == "client agent" else fleet.servers[0]
    with fleet.running(), contextlib.ExitStack() as stack:
        if entrance == "replica":
            node = stack.enter_context(running(Replica(tmp_path / "replica", fleet.servers)))
        async with channels_to(node.grpc_address, MANY) as channels, asyncio.timeout(WAIT_S):
            streams = await asyncio.gather(*(register(channel, f"app-{number}") for number, channel in enumerate(channels)))
            await put_key(node)
            await assert_own_work_goes_on(fleet.servers[0])
            assert len(node.api.get("/v1/catalog/service/app").json()) == len(streams)


@pytest.mark.parametrize("others", ["this version", LAST])
async def test_a_gateway_takes_its_blocking_reads_to_another_server(tmp_path, others):
    fleet = Fleet(tmp_path, AGENTS, block=172, apart=["dc1-s1"])
    node = fleet.servers[0]
    if others != "this version":
        try:
            for server in fleet.servers[1:]:
                server.program = prepared_version(commit_of(others))
        except NoHistory as error:
            pytest.skip(str(error))
    with fleet.running():
        async with channels_to(node.grpc_address, MANY) as channels:
            reads = blocking_reads(channels, add_service(node, "first"))
            await assert_own_work_goes_on(node)
            node.running["catalog"].kill()
            await asyncio.to_thread(eventually, lambda: "catalog_fallback" in node.running["gateway"].output, SOON_S, "the gateway moves")
            await assert_own_work_goes_on(node)
            await assert_all_wake(node, reads)
