"""The hub's write path: sends a command to the catalog, and waits until the views of this process show it (docs/design/views.md)."""

import asyncio
import contextlib
import os
from typing import Final

from rostra.common.model.changes import Command
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.catalog_stream import prepare_write
from rostra.errors import NoLeader, RostraError
from rostra.views.access.callers import Callers
from rostra.views.metrics import count_request
from rostra.views.reader import CatalogWriter
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.streams.write_driver import WriteDriver

CATCH_UP_S: Final = 1.0
"""How long an applied write waits until the views of this process show it. A busy machine needs a part of this time; views without a server
need all of it."""
IN_PROCESS_TURNS: Final = 20
"""Event loop iterations within which a message from an in-process catalog arrives. The next message may take a second."""
WATCH_MESSAGE_WAIT_S: Final = 0.050
"""How long an applied write waits for the next messages of the Watch stream, which usually bring the views far enough. After that, it sends
a barrier."""


class HubWriter:
    """Implements ``Writer``. ``hold_s`` is how long a write waits for a leader. ``in_process_writer`` is a catalog in this process."""

    def __init__(
        self, stream: WatchDriver, write_driver: WriteDriver, callers: Callers, in_process_writer: CatalogWriter | None, hold_s: float
    ) -> None:
        self._stream = stream
        self._write_driver = write_driver
        self._callers = callers
        self._in_process_writer = in_process_writer
        self._hold_s = hold_s

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        try:
            index = await self._write(command, request_id or os.urandom(16), self._hold_s if timeout_s is None else timeout_s)
        except RostraError as error:
            count_request(error)
            raise
        count_request()
        if not self.is_visible(index):
            await self.wait_until_visible(index)
        return index

    async def _write(self, command: Command, request_id: bytes, timeout_s: float) -> int:
        """Writes directly to an in-process catalog if possible, otherwise over the Write stream."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + timeout_s
        # ``callers.refusal`` is set if no catalog accepts this process.
        if self._in_process_writer is not None and not self._callers.refusal:
            try:
                return await self._in_process_writer.write(command, request_id=request_id, timeout_s=timeout_s)
            except NoLeader:
                pass  # nothing was done; the stream tries again while there is time
        return await self._write_driver.write(prepare_write(command, request_id), deadline - clock())

    async def wait_until_visible(self, index: int) -> None:
        """Waits briefly until the views show the write with this log index."""
        if self._stream.is_in_process:
            for _ in range(IN_PROCESS_TURNS):
                await asyncio.sleep(0)
                if self.is_visible(index):
                    return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WATCH_MESSAGE_WAIT_S):
                await self._stream.applied.wait_for(index)
        await self.caught_up(index, timeout_s=CATCH_UP_S)

    def is_visible(self, index: int) -> bool:
        """Whether the views show the write with this log index. Also records the index as a write of this process."""
        driver = self._stream
        driver.last_write_index = max(driver.last_write_index, index)
        if driver.applied.index < index:
            driver.update_applied()
        return driver.applied.index >= index

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        """Waits until the views have reached ``index``, and returns whether they did in time.

        It uses a barrier, shared with other reads, because an index alone does not say which topics a write changed. A catalog in this
        process has usually applied the write already; then no barrier is needed.
        """
        if not self.is_visible(index):
            try:
                async with asyncio.timeout(timeout_s):
                    while self._stream.applied.index < index:
                        if (await asyncio.shield(self._stream.barrier(Consistency.DEFAULT))).index < index:
                            return False  # the index belongs to another log, as after an ACL write that went to the primary datacenter
            except TimeoutError, RostraError:
                return False
        return True
