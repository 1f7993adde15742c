"""Publishes the persistent problems (troubles) that a server has with etcd or with the other servers, so that ``rostra status`` shows them
(docs/reference/status.md#troubles)."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from rostra.common.telemetry import troubles

POLL_INTERVAL_S: Final = 0.5


async def report_troubles(find: Callable[[], Mapping[str, str]]) -> None:
    """Polls ``find`` until cancelled, reports the problems that it returns, and clears those that are gone. ``find`` returns a map from the
    kind of each current problem to its details."""
    found: Mapping[str, str] = {}
    try:
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            before, found = found, find()
            for kind, details in found.items():
                troubles.report(kind, details, source=find)
            for kind in before.keys() - found.keys():
                troubles.clear(kind, source=find)
    finally:
        for kind in found:
            troubles.clear(kind, source=find)
