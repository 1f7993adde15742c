"""A first read takes one exchange, and is as fresh as after a barrier. The catalogs and hubs are real."""

import asyncio

import pytest

from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.errors import NoLeader
from tests.support.virtual_time import in_virtual_time

from .dns_agent import SECRET, WEB, agent_at, catalogs, hide
from .watching import record_requests

FRESH = [Consistency.DEFAULT, Consistency.CONSISTENT]
ON_B = Registration(Node("b", "10.0.0.2"), service=Service("web", "web"))


def ask(agent, consistency):
    result = asyncio.get_running_loop().create_future()
    assert agent.hub.read_once(agent.hub.callers.cached_permissions(SECRET).scope_topics((WEB,))[0], result.set_result, consistency)
    return result


def nodes(reading):
    return [instance.node.name for instance in reading.views[0].values()]


def hold_rounds(server, monkeypatch):
    """The server has no lease. Returns a list that gets a future for each of its waits for a fresh state."""
    reads, waits = server.role.stream_servicer._reads, []

    async def wait_until_fresh(*_):
        waits.append(asyncio.get_running_loop().create_future())
        await waits[-1]
        return server.role.driver.applied.index

    monkeypatch.setattr(reads, "local_read_index", lambda _: 0)
    monkeypatch.setattr(reads, "wait_until_fresh", wait_until_fresh)
    return waits


@pytest.mark.ci
@pytest.mark.parametrize("consistency", FRESH)
@pytest.mark.parametrize("by", ["ask", "read"])
@in_virtual_time
async def test_a_fresh_read_needs_no_barrier(monkeypatch, consistency, by):
    async with catalogs() as both, agent_at(both, "client") as agent:
        monkeypatch.setattr(WatchStream, "local_barrier_index", lambda *_: 0)
        sent = record_requests(agent, monkeypatch)
        reading = await (ask(agent, consistency) if by == "ask" else agent.reader.read((WEB,), consistency))
        assert (nodes(reading), reading.consistency, sent) == (["a"], consistency, ["subscribe"])


@pytest.mark.parametrize("wait_s", [0.01, pytest.param(0.4, marks=pytest.mark.ci)], ids=["prompt", "late"])
@in_virtual_time
async def test_the_answer_has_the_state_and_the_permissions_after_the_wait(monkeypatch, wait_s):
    async with catalogs() as both, agent_at(both, "client") as agent:
        waits = hold_rounds(agent.server, monkeypatch)
        reading = asyncio.create_task(agent.reader.read((WEB,), Consistency.DEFAULT))
        await asyncio.sleep(wait_s)
        for command in (ON_B, hide("a")):
            await agent.server.role.writes.write(command)
        assert not reading.done()
        monkeypatch.undo()
        for wait in waits:
            wait.set_result(None)
        assert nodes(await reading) == ["b"]


@pytest.mark.ci
@in_virtual_time
async def test_a_wait_serves_no_read_that_arrived_after_it_began(monkeypatch):
    async with catalogs() as both, agent_at(both, "client") as agent:
        waits = hold_rounds(agent.server, monkeypatch)
        ask(agent, Consistency.DEFAULT)
        await asyncio.sleep(0.01)
        second = ask(agent, Consistency.DEFAULT)
        await asyncio.sleep(0.01)
        waits[0].set_result(None)
        await asyncio.sleep(0.01)
        assert not second.done()
        waits[1].set_result(None)
        assert nodes(await second) == ["a"]


@pytest.mark.ci
@pytest.mark.parametrize("cause", ["no leader", "a stale read", "too many wait"])
@in_virtual_time
async def test_a_stale_answer_serves_no_default_read(monkeypatch, cause):
    async with catalogs() as both, agent_at(both, "client") as agent:
        waits = hold_rounds(agent.server, monkeypatch)
        if cause == "too many wait":
            monkeypatch.setattr("rostra.catalog.streams.servicer.MAX_WAITING_BYTES", 0)
        result = ask(agent, Consistency.DEFAULT)
        await asyncio.sleep(0.01)
        if cause == "no leader":
            waits[0].set_exception(NoLeader())
        elif cause == "a stale read":
            async with asyncio.timeout(0.05):
                assert nodes(await ask(agent, Consistency.STALE)) == ["a"]
        assert isinstance(await result, NoLeader)
