"""Opens a default port that another process used at the start, once it is free (docs/design/configuration.md#ports-and-sockets)."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, TypeAlias

from rostra.common.model.troubles import Trouble
from rostra.common.telemetry import troubles
from rostra.errors import AddressTaken, RostraError

log = logging.getLogger("rostra.agent")

AGAIN_S: Final = 1.0
KIND: Final = "port_closed"
_AFTER_NAME: Final = ": cannot listen on "
"""Follows the listener's name in the errors of ``rostra.common.listening``."""

Open: TypeAlias = Callable[[], Awaitable[None]]


class TakenPorts:
    """The ports that one listener waits for. Each is reported as a trouble until it is open."""

    def __init__(self) -> None:
        self._waiting: list[asyncio.Task[None]] = []

    def open_when_free(self, error: AddressTaken, open_port: Open) -> None:
        """Calls ``open_port`` in the background until it raises no ``RostraError``."""
        log.warning("%s; it stays closed until it is free", error)
        advice = "It opens once it is free. Otherwise, set another in the ports block (-1 disables it)."
        troubles.report(KIND, f"{error}. {advice}", source=str(error))
        self._waiting.append(asyncio.create_task(_retry(open_port, str(error)), name="taken port"))

    async def close(self) -> None:
        """Returns when no further port can open."""
        waiting, self._waiting = self._waiting, []
        for task in waiting:
            task.cancel()
        if waiting:
            await asyncio.wait(waiting)


def taken_in(found: Iterable[Trouble]) -> list[str]:
    """Returns the listeners that wait for their port according to these troubles, for example "DNS port"."""
    return [each.details.partition(_AFTER_NAME)[0] for each in found if each.kind == KIND and _AFTER_NAME in each.details]


async def _retry(open_port: Open, source: str) -> None:
    while True:
        await asyncio.sleep(AGAIN_S)
        with contextlib.suppress(RostraError, OSError):
            await open_port()
            troubles.clear(KIND, source=source)
            return
