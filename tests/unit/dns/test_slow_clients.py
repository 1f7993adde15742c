"""TCP clients that read slowly, or send faster than the agent responds."""

from itertools import groupby
from unittest.mock import Mock

import pytest

from tests.support.slow_client import STEP_BYTES, slow_client
from tests.support.virtual_time import skip
from tests.support.waiting import until

from .conftest import HOST
from .exchanges import frame, small_catalog
from .support import Catalog, make_instance

pytestmark = pytest.mark.ci

QUERIES = 200


@pytest.mark.parametrize("keeps_reading", [True, False])
async def test_only_a_client_that_stops_reading_is_disconnected(start, keeps_reading):
    catalog = Catalog()
    for number in range(250):
        catalog.add(make_instance(catalog.node(f"n{number}", f"10.0.0.{number}"), "web"))
    running = await start(catalog, tcp_idle_s=100.0)
    async with slow_client(f"{HOST}:{running.port}") as client:
        client.socket.sendall(frame("web.service.consul", 1) * QUERIES)
        await client.read_step()
        size = 2 + int.from_bytes(client.received[:2], "big")
        assert size * QUERIES > 12 * STEP_BYTES
        for _ in range(10):
            await skip(50)
            if keeps_reading:
                await client.read_step()
        assert len(running.role._driver._connections.open) == keeps_reading
        if keeps_reading:
            client.socket.sendall(frame("web.service.consul", 2))
            await client.read_up_to(size * (QUERIES + 1))
            assert len(client.received) == size * (QUERIES + 1)


async def test_no_data_is_read_while_received_queries_await_their_turn(start):
    running = await start(small_catalog())
    await until(lambda: running.role.ready)
    transport = Mock(**{"get_extra_info.return_value": (HOST, 1), "is_closing.return_value": False})
    connection = running.role._driver._connect()
    connection.connection_made(transport)
    connection.data_received(frame("web.service.consul", 1) * QUERIES)
    await until(lambda: transport.write.call_count == QUERIES)
    calls = [name for name, *_ in transport.method_calls if name in ("write", "pause_reading", "resume_reading")]
    assert [name for name, _ in groupby(calls)] == ["write", "pause_reading", "write", "resume_reading"]
    connection.connection_lost(None)
