"""Lets the caller feed data, piece by piece, to a library function that reads and writes files.

Such a function returns only at the end of its input, so it runs in a thread. The thread runs only while the caller waits for it. The caller
therefore sets the pace and the memory use, and an event loop can run other work between two pieces.
"""

import threading
from collections.abc import Callable
from io import BytesIO
from queue import SimpleQueue
from typing import Any


class Pipe:
    """Runs ``copy(reader, writer)``. The caller must call ``close``, which ends the thread."""

    def __init__(self, copy: Callable[[Any, Any], None]) -> None:
        self._pieces: SimpleQueue[bytes] = SimpleQueue()
        """The input for the thread. An empty piece is its end."""
        self._pauses: SimpleQueue[None] = SimpleQueue()
        """Gets an item when the thread has used up its input, or ``copy`` has returned."""
        self._input = BytesIO()
        self._output: list[bytes] = []
        self._error: BaseException | None = None
        self._is_at_end = False
        self._has_returned = False
        threading.Thread(target=self._run, args=(copy,), name="pipe", daemon=True).start()
        self._pauses.get()

    def feed(self, data: bytes) -> bytes:
        """Returns what ``copy`` writes until it has read ``data``. Raises the error of ``copy``."""
        return self._exchange(data) if data else b""

    def finish(self) -> bytes:
        """Ends the input, and returns the rest of the output. Raises the error of ``copy``."""
        return self._exchange(b"")

    def close(self) -> None:
        """Ends the input, and discards the rest of the output. The thread then exits."""
        self._pieces.put(b"")

    def _exchange(self, data: bytes) -> bytes:
        if not self._has_returned:
            self._pieces.put(data)
            self._pauses.get()
        if self._error is not None:
            raise self._error
        output, self._output = b"".join(self._output), []
        return output

    def _run(self, copy: Callable[[Any, Any], None]) -> None:
        try:
            copy(self, self)
        except BaseException as error:  # the caller's thread raises it
            self._error = error
        self._has_returned = True
        self._pauses.put(None)

    def read(self, size: int) -> bytes:
        """The reader of ``copy``."""
        while not (data := self._input.read(size)) and not self._is_at_end:
            self._pauses.put(None)
            piece = self._pieces.get()
            self._input, self._is_at_end = BytesIO(piece), not piece
        return data

    def write(self, data: bytes) -> int:
        """The writer of ``copy``."""
        self._output.append(data)
        return len(data)

    def flush(self) -> None:
        """Does nothing, because ``write`` has no buffer."""
