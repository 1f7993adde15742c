"""Delays SIGTERM for an application server until its instance has deregistered and clients have had time to notice.

A second signal stops the process immediately. A repeated SIGTERM does not always mean that, however: service managers signal all processes
of a service, and the parent then forwards the signal to its workers again.
"""

import asyncio
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from types import FrameType
from typing import Any, Final

from rostra.client import threads
from rostra.client.serving.listening import is_gunicorn
from rostra.client.serving.presence import Presence

log = logging.getLogger("rostra.client.serving")

DUPLICATE_SIGNAL_S: Final = 1.0
"""A second SIGTERM within this time is treated as a duplicate. uvicorn's parent process polls for signals twice a second."""
URGENT_SIGNALS: Final = (signal.SIGINT, getattr(signal, "SIGQUIT", signal.SIGINT))
"""The signals that cut the delay short. gunicorn sends its workers SIGQUIT when it gets a second signal itself."""


class SigtermDelay:
    """Intercepts SIGTERM from its creation on, and re-raises it once ``presence`` has deregistered the instance. A ``Presence`` keeps this
    process registered from its own thread: its ``leave`` starts to deregister, and its future ``finished`` completes when the process may
    stop.

    The server must already have installed its handlers. If it has none for SIGTERM, ``stop`` is called in the main thread instead of
    terminating the process.
    """

    def __init__(self, presence: Presence, stop: Callable[[], None] | None = None) -> None:
        self._presence = presence
        self._stop = stop
        self._first_signal_at: float | None = None
        self._pid = os.getpid()
        self._thread = threads.identity()
        self._original_handlers: dict[int, Any] = {number: signal.getsignal(number) for number in (signal.SIGTERM, *URGENT_SIGNALS)}
        if threading.current_thread() is not threading.main_thread():
            return  # only the main thread may set handlers; tests run the server in another thread
        if sys.platform == "win32":
            return  # Windows cannot send SIGTERM
        if _is_handled_by_event_loop(self._original_handlers[signal.SIGTERM]) or (
            self._original_handlers[signal.SIGTERM] == signal.SIG_DFL and stop is None
        ):
            log.warning("cannot delay SIGTERM for this server: its instance remains discoverable until it has stopped")
            return
        signal.signal(signal.SIGTERM, self._on_term)
        presence.finished.add_done_callback(lambda _: self._wake())

    def release(self) -> None:
        """Restores the server's own signal handlers."""
        for number, handler in self._original_handlers.items():
            if getattr(signal.getsignal(number), "__self__", None) is self:
                signal.signal(number, handler)

    def _on_term(self, number: int, frame: FrameType | None) -> None:
        if os.getpid() != self._pid:  # a child that the application has forked
            self.release()
            signal.raise_signal(number)
            return
        first_signal_at, now = self._first_signal_at, time.monotonic()
        self._first_signal_at = first_signal_at or now
        if self._presence.finished.done():
            self.release()
            if self._stop is not None and self._original_handlers[number] == signal.SIG_DFL:
                self._stop()
            else:
                signal.raise_signal(number)
        elif first_signal_at is None:
            for urgent in URGENT_SIGNALS:
                signal.signal(urgent, self._on_second_signal)
            self._presence.leave()
        # gunicorn repeats SIGTERM every second until a worker has exited
        elif now > first_signal_at + DUPLICATE_SIGNAL_S and not is_gunicorn():
            self._on_second_signal(signal.SIGINT, frame)

    def _on_second_signal(self, number: int, frame: FrameType | None) -> None:
        self._presence.leave(immediately=True)
        self.release()
        signal.raise_signal(signal.SIGTERM)
        signal.raise_signal(number)

    def _wake(self) -> None:
        """Sends SIGTERM again so that the handler runs in the main thread, because the presence's thread must not stop the server. The
        signal also interrupts a wait for events."""
        if sys.platform != "win32" and self._first_signal_at is not None:
            signal.pthread_kill(self._thread, signal.SIGTERM)


def _is_handled_by_event_loop(handler: Any) -> bool:
    """Whether the handler was installed with ``loop.add_signal_handler``. Such a signal cannot be delayed, because the event loop learns of
    it before the handler is called."""
    is_uvloop = isinstance(getattr(handler, "__self__", None), asyncio.AbstractEventLoop)
    return is_uvloop or getattr(handler, "__module__", "") == "asyncio.unix_events"
