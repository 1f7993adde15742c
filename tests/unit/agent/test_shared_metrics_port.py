"""A process that finds its metrics port in use warns only if the listener is not a process of its node."""

import logging
import socket
from types import SimpleNamespace

import pytest

from rostra.agent.node.metrics_port import RETRIES_BEFORE_WARNING, RETRY_DELAY_S, MetricsPort
from rostra.v1.processes_pb2 import NodeProcess
from tests.support.waiting import until


@pytest.mark.parametrize(
    ("other", "warnings"),
    [({}, 0), ({"state": "unknown", "metrics_address": ""}, 0), ({"metrics_address": ""}, 1), ({"state": "down"}, 1), ({"host": "far"}, 1)],
)
async def test_only_a_foreign_listener_causes_a_warning(caplog, monkeypatch, other, warnings):
    monkeypatch.setattr("rostra.agent.node.metrics_port.RETRY_DELAY_S", RETRY_DELAY_S / 1000)
    retries = []
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        listed = NodeProcess(**{"id": "other", "state": "running", "host": socket.gethostname(), "metrics_address": address, **other})
        node = SimpleNamespace(own=SimpleNamespace(id="own", metrics_address=""), listed=lambda: retries.append(1) or [listed])
        port = MetricsPort(address, (), node, None, may_share=True)
        await port.start()
        await until(lambda: len(retries) > 2 * RETRIES_BEFORE_WARNING)
        assert (sum(line.levelno >= logging.WARNING for line in caplog.records), node.own.metrics_address) == (warnings, "")
    await until(lambda: node.own.metrics_address == address)
    await port.stop()
