"""How a hub learns from a real catalog that its views show its write, and how many messages that takes."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.keys import Transaction
from rostra.common.model.topics import NODES
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.common.role_clients.messages import WatchEvent
from rostra.views import writer as writer_module
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from rostra.views.limits import HubLimits

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..helpers import op, registration

pytestmark = pytest.mark.parametrize("world", ["over a socket"], indirect=True)


class Events:
    """What the Watch stream has brought, without reports. Nothing arrives while ``flows`` is not set."""

    def __init__(self) -> None:
        self.seen: list[WatchEvent] = []
        self.flows = asyncio.Event()
        self.flows.set()


@pytest.fixture
def events(monkeypatch: pytest.MonkeyPatch) -> Events:
    events, read, receive = Events(), WatchStream.read, WatchStream.receive

    async def gated(stream: WatchStream) -> object:
        message = await read(stream)
        await events.flows.wait()
        return message

    async def noted(stream: WatchStream) -> WatchEvent:
        if not isinstance(event := await receive(stream), Contact):
            events.seen.append(event)
        return event

    monkeypatch.setattr(WatchStream, "read", gated)
    monkeypatch.setattr(WatchStream, "receive", noted)
    return events


@pytest.fixture
async def hub(world: World, events: Events, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Hub]:
    """No timer ends the wait of a write for the views, or sends a barrier."""
    monkeypatch.setattr(writer_module, "WATCH_MESSAGE_WAIT_S", 600.0)
    hub = Hub(FixedUpstreams([Upstream("catalog", world.channel)]), IDENTITY, limits=HubLimits(timeout_s=600.0))
    task = asyncio.create_task(hub.run())
    await hub.read([NODES], Consistency.DEFAULT)
    events.seen.clear()
    yield hub
    await stop(task)


async def test_a_lone_write_takes_no_message_but_itself_and_its_result(world: World, hub: Hub, events: Events) -> None:
    for number in range(5):
        async with asyncio.timeout(60):
            index = await hub.writer.write(Transaction((op("set", b"key%d" % number),)))
        assert hub.writer.is_visible(index)
        assert hub._subscriptions.history.position == world.role.driver.state.position, "the next server must have the write too"
    assert not events.seen


async def test_a_result_that_overtakes_the_change_waits_for_it(world: World, hub: Hub, events: Events) -> None:
    events.flows.clear()
    write = asyncio.create_task(hub.writer.write(registration("a")))
    await world.until(lambda: write.done() or len(hub.stream.applied) > 0)
    assert not write.done()
    events.flows.set()
    async with asyncio.timeout(60):
        index = await write
    reading = hub.peek([NODES])
    assert reading is not None
    assert reading.views[0].index == index
