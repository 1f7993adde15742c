"""When a listener reports the wait in its backlog. ``tests/process/replicas/test_agentless_delays.py`` checks the value."""

import asyncio
import socket
from contextlib import ExitStack

import pytest

from rostra.common.net.accepting import ACCEPT_BATCH_SIZE, Acceptor
from tests.support.waiting import until


async def reported_waits(family, address, clients):
    waits, accepted = [], []

    class Closing(asyncio.Protocol):
        def connection_made(self, transport):
            transport.close()

        def connection_lost(self, error):
            accepted.append(self)

    with ExitStack() as stack:
        bound = stack.enter_context(socket.socket(family))
        bound.setblocking(False)
        bound.bind(address)
        stack.callback(Acceptor("http", bound, Closing, on_wait=waits.append).close)
        for _ in range(clients):
            client = stack.enter_context(socket.socket(family))
            client.connect(bound.getsockname())
            client.send(b"PUT")
        await until(lambda: len(accepted) == clients)
    return waits


@pytest.mark.parametrize(("clients", "reports"), [(ACCEPT_BATCH_SIZE - 1, 0), (2 * ACCEPT_BATCH_SIZE + 1, 2)])
async def test_each_full_turn_reports_the_wait(clients, reports):
    assert len(await reported_waits(socket.AF_INET, ("127.0.0.1", 0), clients)) == reports


async def test_a_backlog_is_served_where_the_wait_is_unknown():
    assert await reported_waits(socket.AF_UNIX, "", ACCEPT_BATCH_SIZE) == [0.0]
