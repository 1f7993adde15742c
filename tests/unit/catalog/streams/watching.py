"""Hubs and Watch streams on a real catalog."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from rostra.common.model.consistency import Contact
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.common.role_clients.messages import WatchEvent
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY

type AddHub = Callable[..., Hub]


def record_requests(agent, monkeypatch):
    sent, write = [], WatchStream.write

    def record(stream, message):
        if stream is agent.hub.stream._stream:
            sent.extend(each.WhichOneof("content") for each in message.batch.requests or [message])
        return write(stream, message)

    monkeypatch.setattr(WatchStream, "write", record)
    return sent


@pytest.fixture
async def add_hub() -> AsyncIterator[AddHub]:
    tasks: list[asyncio.Task[None]] = []

    def add(world: World, **more: Any) -> Hub:
        hub = Hub(FixedUpstreams([Upstream("here", world.channel)]), IDENTITY, **more)
        tasks.append(asyncio.create_task(hub.run()))
        return hub

    yield add
    for task in tasks:
        await stop(task)


async def next_event(watch: WatchStream) -> WatchEvent:
    """The next one but for contact."""
    while True:
        event = await watch.receive()
        if not isinstance(event, Contact):
            return event
