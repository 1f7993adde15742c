"""The rule for outages on every path: a read that is not stale fails after one hold time without a leader, and further ones at once."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from grpc import aio

from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.hold_time import HOLD_S
from rostra.v1.catalog_pb2 import ListServiceInstancesRequest, WatchServiceInstancesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.common_pb2 import CONSISTENCY_DEFAULT, CONSISTENCY_STALE
from rostra.v1.keys_pb2 import WatchKeysRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.sessions_pb2 import ListSessionsRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.virtual_time import in_virtual_time

from .expectations import slices_never_end  # noqa: F401
from .port import port_at
from .site import SECRETS, Site

WHO = "management"
NOTICE_S = 4.0
"""The longest time from a fault until a process asks the leader for a confirmation."""
PATHS = (
    "/v1/kv/app/B1?",
    "/v1/kv/app/?recurse&",
    "/v1/health/service/web?",
    "/v1/catalog/nodes?near=_agent&",
    "/v1/session/list?",
    "/v1/query?",
)


def now():
    return asyncio.get_running_loop().time()


def lose_leader(site, port):
    site.log.lead(0)


def cut_agent(site, port):
    port.agent.tap.is_cut = True


def heal(site, port):
    port.agent.tap.is_cut = False
    site.log.lead(3)


FAULTS = pytest.mark.parametrize(("agent_kind", "fault"), [("server", lose_leader), ("client", lose_leader), ("client", cut_agent)])
HOLDS = pytest.mark.parametrize("hold", ["7s", pytest.param("60s", marks=pytest.mark.ci)])


@asynccontextmanager
async def running(tmp_path, monkeypatch, agent_kind, hold="7s"):
    load = Site._load
    monkeypatch.setattr(Site, "_load", lambda site, *flags: load(site, *flags, f'-hcl=performance {{ rpc_hold_timeout = "{hold}" }}'))
    async with port_at(tmp_path, agent_kind) as (site, port):
        site.catalog.reads._consensus.read_index_in_process = lambda _: site.log.last_index if site.log.term else 0
        TOKEN.set(SECRETS[WHO])
        yield site, port


async def http_wait(port, path):
    index = (await port.agent.get(path, WHO)).index
    return (await port.agent.get(f"{path}index={index}&wait=5m", WHO)).status == 500


async def grpc_wait(method, request):
    request.options.wait_index = max(1, (await method(request)).meta.index)
    request.options.wait_ms = 300_000
    try:
        await method(request)
    except aio.AioRpcError as error:
        return error.code().name == "UNAVAILABLE"
    return False


async def watch(call):
    try:
        async for _ in call:
            pass
    except aio.AioRpcError as error:
        return error.code().name == "UNAVAILABLE"
    return False


async def start_waits(site, port, fault, mode):
    """Returns a task for each kind of wait. Its result says whether the wait has ended with the error of an outage."""
    options = {"consistency": CONSISTENCY_STALE if mode == "stale&" else CONSISTENCY_DEFAULT}
    waits = {path: http_wait(port, path + mode) for path in PATHS}
    places = {"port": port.channel} | ({"catalog": site.channel} if fault is lose_leader else {})
    for place, channel in places.items():
        catalog = CatalogServiceStub(channel)
        waits[f"{place}: list"] = grpc_wait(catalog.ListServiceInstances, ListServiceInstancesRequest(service="web", options=options))
        waits[f"{place}: watch"] = watch(catalog.WatchServiceInstances(WatchServiceInstancesRequest(service="web", options=options)))
        if mode != "stale&":
            waits[f"{place}: keys"] = watch(KeyValueServiceStub(channel).WatchKeys(WatchKeysRequest(key=b"app/B1")))
    if fault is lose_leader:
        waits["sessions"] = grpc_wait(SessionServiceStub(site.channel).ListSessions, ListSessionsRequest(options=options))
    else:
        waits.pop("/v1/query?").close()  # the catalog holds it, so it ends with the connection
    tasks = {name: asyncio.create_task(wait) for name, wait in waits.items()}
    await asyncio.sleep(20)
    assert ended(tasks) == {}
    return tasks


def ended(tasks):
    return {name: task.result() for name, task in tasks.items() if task.done()}


async def cancel(tasks):
    for task in tasks.values():
        task.cancel()
    await asyncio.wait(tasks.values())


@FAULTS
@HOLDS
@pytest.mark.parametrize("mode", ["", pytest.param("consistent&", marks=pytest.mark.ci)])
@in_virtual_time
async def test_waiting_reads_fail_after_one_hold_time_and_further_ones_at_once(tmp_path, monkeypatch, agent_kind, fault, hold, mode):
    async with running(tmp_path, monkeypatch, agent_kind, hold) as (site, port):
        tasks = await start_waits(site, port, fault, mode)
        fault(site, port)
        await asyncio.sleep(HOLD_S - 0.1)
        assert ended(tasks) == {}
        await asyncio.sleep(NOTICE_S)
        assert ended(tasks) == dict.fromkeys(tasks, True)
        for path in (*PATHS, "/v1/kv/never-read?"):
            started = now()
            assert ((await port.agent.get(path + mode, WHO)).status, now() - started) == (500, pytest.approx(0, abs=0.6)), path
        heal(site, port)
        await asyncio.sleep(5)
        assert {(await port.agent.get(path + mode, WHO)).status for path in PATHS} <= {200, 404}


@FAULTS
@in_virtual_time
async def test_an_outage_shorter_than_the_hold_time_fails_nothing(tmp_path, monkeypatch, agent_kind, fault):
    async with running(tmp_path, monkeypatch, agent_kind) as (site, port):
        tasks = await start_waits(site, port, fault, "")
        fault(site, port)
        await asyncio.sleep(5)
        heal(site, port)
        await asyncio.sleep(30)
        assert ended(tasks) == {}
        await cancel(tasks)


@FAULTS
@in_virtual_time
async def test_stale_and_cached_reads_outlast_an_outage_beside_reads_that_fail(tmp_path, monkeypatch, agent_kind, fault):
    async with running(tmp_path, monkeypatch, agent_kind) as (site, port):
        failing = await start_waits(site, port, fault, "")
        tasks = await start_waits(site, port, fault, "stale&")
        tasks["cached"] = asyncio.create_task(http_wait(port, "/v1/health/service/web?cached&"))
        await asyncio.sleep(1)
        fault(site, port)
        await asyncio.sleep(60)
        assert (ended(tasks), ended(failing)) == ({}, dict.fromkeys(failing, True))
        for path in ("/v1/health/service/web?stale", "/v1/health/service/web?cached", *["/v1/kv/app/?keys&stale"] * (fault is lose_leader)):
            assert (await port.agent.get(path, WHO)).status == 200, path
        await cancel(tasks)


@pytest.mark.parametrize("agent_kind", ["server", "client"])
@in_virtual_time
async def test_a_server_that_knows_a_leader_but_cannot_serve_does_not_end_the_outage(tmp_path, monkeypatch, agent_kind):
    async with running(tmp_path, monkeypatch, agent_kind) as (site, port):
        site.has_lease, site.log.ahead = False, 1
        site.catalog.reads._consensus.read_index_in_process = lambda _: site.log.last_index + site.log.ahead
        site.log.notify()
        assert (await port.agent.get("/v1/catalog/nodes", WHO)).status == 500
        for _ in range(3):
            await asyncio.sleep(2)
            started = now()
            assert ((await port.agent.get("/v1/catalog/nodes", WHO)).status, now() - started) == (500, pytest.approx(0, abs=0.6))
        site.log.ahead = 0
        await asyncio.sleep(HOLD_S + 2)
        assert (await port.agent.get("/v1/catalog/nodes", WHO)).status == 200


@FAULTS
@in_virtual_time
async def test_a_write_waits_for_a_long_hold_time_although_reads_have_failed(tmp_path, monkeypatch, agent_kind, fault):
    async with running(tmp_path, monkeypatch, agent_kind, "60s") as (site, port):
        fault(site, port)
        assert (await port.agent.get("/v1/catalog/nodes", WHO)).status == 500
        write = asyncio.create_task(port.agent.hub.writer.write(KeyOperation(KeyVerb.SET, b"late")))
        await asyncio.sleep(30)
        heal(site, port)
        assert await write == site.log.last_index
