"""A lock has one holder, whatever becomes of the holder's agent. Two programs at two agents, on a virtual clock."""

import asyncio
import logging
import re
import textwrap
from contextlib import suppress
from contextvars import ContextVar
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from rostra.client import Client, ClientError, LockLost, sync
from rostra.client.connection import Connection
from tests.support import virtual_time
from tests.support.sizes import sized
from tests.support.tiers import examples

from .virtual_agent import OUTAGES, Outage, VirtualAgent, VirtualConnection

AGENT = ContextVar("agent")


class OwnAgent:
    """The agent of the present task. It can be away while the servers go on."""

    def __init__(self, servers):
        self.servers = servers
        self.outage = Outage()
        AGENT.set(self)

    async def ask(self, *request):
        await self.outage.passed()
        response = await self.servers.ask(*request)
        await self.outage.passed()
        return response


@pytest.fixture(scope="module", autouse=True)
def _connections():
    async def open_connection(*_):
        return VirtualConnection(AGENT.get())

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Connection, "open", open_connection)
        yield


async def survives(kind, ttl, outage, away_s, *, leaves, phase=1.0, **options):
    """Returns whether the first holder kept its lock. Fails if its rival enters before it has stopped."""
    servers = VirtualAgent()
    agent = OwnAgent(servers)
    first = getattr(Client(), kind)("k", ttl=ttl, **options)
    is_working = True

    async def rival():
        OwnAgent(servers)
        async with Client().lock("k") as second:
            assert not is_working
            assert not sync.Lock(first).is_held
            assert second.fence > first.fence

    with suppress(LockLost):
        async with first:
            ((name, session),) = servers.sessions.items()
            waiting = asyncio.create_task(rival())
            is_kept = False
            try:
                await asyncio.sleep(phase)
                agent.outage.begin(outage, away_s)
                if leaves or session.needs_live_node:
                    servers.end_session(name)
                await asyncio.sleep(away_s + 20)
                is_kept = True
            finally:
                is_working = False
    await asyncio.wait({waiting}, timeout=150)
    if not waiting.cancel():
        waiting.result()
    assert waiting.done() or not leaves
    return is_kept


@settings(max_examples=examples(sized(25, full=1000)), deadline=None)
@given(
    kind=st.sampled_from(["lock", "election"]),
    ttl=st.floats(10, 120) | st.floats(10, 86_400),
    outage=st.sampled_from(OUTAGES),
    away_s=st.floats(0, 100) | st.floats(0, 200_000),
    leaves=st.booleans(),
    phase=st.floats(0, 10),
)
@example(kind="lock", ttl=60, outage="refusing", away_s=35, leaves=False, phase=1)
@example(kind="lock", ttl=60, outage="refusing", away_s=35, leaves=True, phase=1)
@example(kind="election", ttl=600, outage="frozen", away_s=500, leaves=True, phase=0)
def test_a_lock_never_has_two_holders(kind, ttl, outage, away_s, leaves, phase):
    is_kept = virtual_time.run(survives(kind, ttl, outage, away_s, leaves=leaves, phase=phase))
    if leaves or away_s <= min(ttl, 60) * 4 / 5:
        assert is_kept != leaves


def test_with_a_short_lock_delay_the_holder_waits_for_its_whole_ttl():
    assert virtual_time.run(survives("lock", 200, "frozen", 160, leaves=False, lock_delay=15))


@pytest.mark.parametrize(("away_s", "reason"), [(0, "its session or its key was removed"), (99, "its session was not renewed for 15 s")])
def test_a_lost_lock_is_logged_once(caplog, away_s, reason):
    virtual_time.run(survives("lock", 15, "refusing", away_s, leaves=True))
    assert caplog.messages == [f"the lock 'k' was lost: {reason}"]


def test_the_election_of_the_guide_stands_again():
    guide = (Path(__file__).parents[3] / "docs/guides/use/python.md").read_text()
    (loop,) = (block for block in re.findall(r"(?s)```python\n(.*?)```", guide) if "await lead()" in block)

    async def scenario():
        agent = OwnAgent(VirtualAgent())
        terms = asyncio.Queue()

        async def lead():
            terms.put_nowait(None)
            await asyncio.Event().wait()

        names = {"client": Client(), "lead": lead, "asyncio": asyncio, "logging": logging, "ClientError": ClientError}
        exec("async def stand():\n" + textwrap.indent(loop, "    "), names)
        standing = asyncio.create_task(names["stand"]())
        await terms.get()
        agent.outage.begin("refusing", 90)
        await asyncio.wait_for(terms.get(), 120)
        assert standing.cancel()

    virtual_time.run(scenario())
