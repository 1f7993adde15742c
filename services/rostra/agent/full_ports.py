"""Reports the ports that are at their limit of connections or calls, as a metric and as a trouble (a problem that ``rostra status`` shows).

gRPC refuses connections silently, so this module counts the connections to the gRPC ports itself.
"""

import contextlib
import os
import socket
import time
from collections import Counter
from typing import Final

from prometheus_client import Gauge

from rostra.agent.housekeeping import next_round
from rostra.agent.own_ports import DESCRIPTORS, own_sockets
from rostra.common.loop.time_slices import in_slices
from rostra.common.net.port_budgets import BUDGETS
from rostra.common.telemetry import troubles

REPORT_DURATION_S: Final = 15.0
"""How long a port is reported as full after it last was. During a flood, the handshake timeout keeps freeing connections."""
PAUSE_FACTOR: Final = 100
"""The pause after counting, as a multiple of the time that it took. Counting thousands of connections takes tens of milliseconds."""

_FULL = Gauge("rostra_port_full", "Whether the port was at its limit of connections or calls within the last 15 s", ["port"])


async def watch_ports() -> None:
    """Updates the metric and the trouble ``port_full`` until cancelled."""
    count_at = 0.0
    while True:
        if (started := time.monotonic()) >= count_at:
            with contextlib.suppress(OSError):  # no /proc, or no descriptor to read it
                await _count_grpc_connections()
            count_at = started + min(REPORT_DURATION_S / 2, PAUSE_FACTOR * (time.monotonic() - started))
        full = [name for name, budget in BUDGETS.items() if time.monotonic() - budget.full_at < REPORT_DURATION_S]
        for name in BUDGETS:
            _FULL.labels(name).set(name in full)
        if full:
            troubles.report("port_full", f"Ports: {', '.join(sorted(full))}.")
        else:
            troubles.clear("port_full")
        await next_round()


async def _count_grpc_connections() -> None:
    limits = [limit for budget in BUDGETS.values() for limit in budget.reserved.values()]
    counted_elsewhere = sum(len(budget.connections) for budget in BUDGETS.values())
    if not limits or len(os.listdir(DESCRIPTORS)) - counted_elsewhere < min(limits):
        return
    connections = Counter[tuple[str, str]]()
    async for each in in_slices(own_sockets()):
        with contextlib.suppress(OSError):  # a thread of gRPC has closed it
            if not each.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                name = each.getsockname()
                connections[(name[0], str(name[1])) if isinstance(name, tuple) else ("unix", name)] += 1
    for budget in BUDGETS.values():
        for address, limit in budget.reserved.items():
            by_host = [count for (_, port), count in connections.items() if address.endswith(f":{port}")]
            if max(by_host, default=0) >= limit or sum(by_host) >= sum(budget.reserved.values()):
                budget.report_full()
