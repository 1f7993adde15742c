"""The metrics port serves a slow scraper, but keeps no connection for one that has stopped reading."""

from unittest.mock import Mock

import pytest

from rostra.agent.node.metrics_port import MetricsPort
from tests.support.slow_client import LARGE, slow_client
from tests.support.virtual_time import skip


class LargeMetrics(MetricsPort):
    async def metrics(self) -> bytes:
        return LARGE


@pytest.mark.parametrize("keeps_reading", [True, False])
async def test_only_a_scraper_that_stops_reading_is_disconnected(keeps_reading):
    port = LargeMetrics("127.0.0.1:0", (), Mock(), None, may_share=False)
    await port.start()
    try:
        async with slow_client(f"127.0.0.1:{port._listeners[0]._listener.getsockname()[1]}") as client:
            client.socket.sendall(b"GET /metrics HTTP/1.1\r\n\r\n")
            await client.read_step()
            for _ in range(10):
                await skip(30)
                if keeps_reading:
                    await client.read_step()
            await client.read_up_to(2 * len(LARGE))
            is_complete = client.received.endswith(LARGE)
            assert is_complete == keeps_reading
    finally:
        await port.stop()
