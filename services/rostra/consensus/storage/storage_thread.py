"""Group commit: one named thread writes everything that is waiting to disk with one fsync, then reports the last completed write.

The core limits the queue: it accepts no more entries while ``Options.max_unstable_bytes`` are waiting.
"""

import threading
import time
from collections.abc import Callable
from queue import SimpleQueue

from rostra.consensus.core.model import Write
from rostra.consensus.storage.storage import StorageFull, Store

FULL_RETRY_S = 1.0
"""The pause between attempts to write to a full disk."""


class StorageThread:
    """Performs writes in order. The callbacks run in this thread, so they must only pass the call on to the event loop.

    - ``on_completed`` gets the number of the last write on disk, and the duration in seconds.
    - ``on_full`` gets the error when the disk is full, and None when there is room again.
    - ``on_failed`` gets any other error.
    """

    def __init__(
        self,
        store: Store,
        *,
        on_completed: Callable[[int, float], None],
        on_full: Callable[[StorageFull | None], None],
        on_failed: Callable[[BaseException], None],
    ) -> None:
        self._store = store
        self._on_completed = on_completed
        self._on_full = on_full
        self._on_failed = on_failed
        self._queue: SimpleQueue[Write | None] = SimpleQueue()
        self.sync_s = 0.0
        """The smoothed duration of a write. Read from the event loop."""
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="consensus-storage", daemon=True)

    def start(self) -> None:
        """Starts the thread."""
        self._thread.start()

    def submit(self, write: Write) -> None:
        """Queues a write. Never blocks."""
        self._queue.put(write)

    def stop(self, timeout_s: float) -> bool:
        """Completes the queued writes, then stops the thread. Returns False if this takes longer than ``timeout_s``."""
        self._stopping.set()
        self._queue.put(None)
        self._thread.join(timeout_s)
        return not self._thread.is_alive()

    def _run(self) -> None:
        try:
            while (first := self._queue.get()) is not None:
                if not self._perform([first, *self._take_queued()]):
                    return
        except BaseException as error:  # after any error in this thread, the process must exit
            self._on_failed(error)

    def _take_queued(self) -> list[Write]:
        writes = []
        while not self._queue.empty():
            if (write := self._queue.get()) is None:
                self._queue.put(None)
                break
            writes.append(write)
        return writes

    def _perform(self, writes: list[Write]) -> bool:
        full = False
        while True:
            try:
                started = time.perf_counter()
                self._store.perform(writes)
                took_s = time.perf_counter() - started
                self.sync_s += (took_s - self.sync_s) / 8
            except StorageFull as error:
                if not full:
                    full = True
                    self._on_full(error)
                if self._stopping.wait(FULL_RETRY_S):
                    return False
                writes += self._take_queued()  # one of them may make room
                continue
            if full:
                self._on_full(None)
            self._on_completed(writes[-1].number, took_s)
            return True
