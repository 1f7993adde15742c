"""The troubles that a server has with etcd, and with the other servers of its log (docs/reference/status.md#troubles)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from rostra.common.telemetry import troubles

LOOK_S: Final = 0.5


async def report_troubles(find: Callable[[], Mapping[str, str]]) -> None:
    """Runs until cancelled. ``find`` returns the details of the present troubles, by kind."""
    found: Mapping[str, str] = {}
    try:
        while True:
            await asyncio.sleep(LOOK_S)
            before, found = found, find()
            for kind, details in found.items():
                troubles.report(kind, details, source=find)
            for kind in before.keys() - found.keys():
                troubles.clear(kind, source=find)
    finally:
        for kind in found:
            troubles.clear(kind, source=find)
