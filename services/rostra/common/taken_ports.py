"""Handles a default port that another process was using when the agent started: the agent runs without it, and opens it once it is free
(docs/design/channels.md#ports-and-sockets).

Until then the port is reported as a trouble, a persistent problem that ``rostra status`` shows.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from rostra.common.model.troubles import Trouble
from rostra.common.telemetry import troubles
from rostra.errors import AddressTaken, RostraError

log = logging.getLogger("rostra.agent")

PROBE_INTERVAL_S: Final = 1.0
FREE_FOR_S: Final = 10.0
"""How long a port must stay free before it is opened, because its owner may only be restarting."""
TROUBLE_KIND: Final = "port_closed"
_AFTER_NAME: Final = ": cannot listen on "
"""The text that follows the listener's name in the errors of ``rostra.common.net.listening``."""
_PARTLY_OPEN: Final = "Another address is open. "
"""The prefix of a trouble's details if the listener still serves clients on another address."""

type OpenPort = Callable[[], Awaitable[None]]


class TakenPorts:
    """The ports that one listener waits for. Each is reported as a trouble until it is open."""

    def __init__(self) -> None:
        self._waiting: list[asyncio.Task[None]] = []
        self._errors: set[str] = set()
        self._has_open_port = False

    def open_when_free(self, error: AddressTaken, is_free: Callable[[], bool], open_port: OpenPort) -> None:
        """Calls ``open_port`` in the background once ``is_free`` has been true for ``FREE_FOR_S``."""
        log.warning("%s; it stays closed until it is free", error)
        self._errors.add(str(error))
        self._report()
        self._waiting.append(asyncio.create_task(self._open(str(error), is_free, open_port), name="taken port"))

    def note_open(self) -> None:
        """Notes that the listener is open on an IP address."""
        self._has_open_port = True
        self._report()

    async def close(self) -> None:
        """Stops waiting. No further port is opened after this returns."""
        waiting, self._waiting = self._waiting, []
        for task in waiting:
            task.cancel()
        if waiting:
            await asyncio.wait(waiting)

    def _report(self) -> None:
        advice = (
            f"The port opens once it has been free for {FREE_FOR_S:.0f} s. Or set a different port in the ports block (-1 disables it)."
        )
        for error in self._errors:
            troubles.report(TROUBLE_KIND, f"{_PARTLY_OPEN if self._has_open_port else ''}{error}. {advice}", source=error)

    async def _open(self, error: str, is_free: Callable[[], bool], open_port: OpenPort) -> None:
        while True:
            with contextlib.suppress(RostraError, OSError):
                await _stays_free(is_free)
                await open_port()
                break
        self._errors.discard(error)
        troubles.clear(TROUBLE_KIND, source=error)
        self.note_open()


def closed_listeners(found: Iterable[Trouble]) -> list[str]:
    """Returns the listeners that are open on none of their IP addresses according to these troubles, for example "DNS port"."""
    taken = (each.details for each in found if each.kind == TROUBLE_KIND and _AFTER_NAME in each.details)
    return [details.partition(_AFTER_NAME)[0] for details in taken if not details.startswith(_PARTLY_OPEN)]


async def _stays_free(is_free: Callable[[], bool]) -> None:
    """Returns once the port has been free for ``FREE_FOR_S``. Counts probes instead of time, because a stalled process has not observed the
    port."""
    free_probes = 0
    while free_probes <= FREE_FOR_S / PROBE_INTERVAL_S:
        await asyncio.sleep(PROBE_INTERVAL_S)
        free_probes = free_probes + 1 if is_free() else 0
