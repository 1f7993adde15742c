"""Notifies the service manager that started the process: ready, reloading, stopping, alive.

The protocol is systemd's (https://www.freedesktop.org/software/systemd/man/latest/sd_notify.html): datagrams of ``NAME=value`` lines, sent
to the socket in ``NOTIFY_SOCKET``. Without this variable, nothing is sent.

The machine's boot waits for ``READY=1``, so that message must not depend on the cluster. It is sent when the ports are open, or when they
have stayed closed for too long. ``STATUS=`` says whether the roles are serving. During startup a thread sends watchdog messages, because
reading a large Raft log may block the event loop. Afterwards only the event loop sends them, so they stop if the loop hangs.
"""

import asyncio
import logging
import os
import socket
import threading
import time
from collections.abc import MutableMapping, Sequence
from typing import Final

from rostra.agent.process import Role
from rostra.common.part import Part

log = logging.getLogger("rostra.agent")

START_LIMIT_S: Final = 60.0
"""The longest time from startup until ``READY=1``. It is below the units' ``TimeoutStartSec``, after which the process would be killed."""
WAIT_LIMIT_S: Final = 5.0
"""The longest delay of ``READY=1`` while waiting for another process. It suffices for a process that starts at the same time."""
STARTUP_POLL_INTERVAL_S: Final = 0.01
"""How often the readiness of the roles is polled until all of them have been ready once."""
POLL_INTERVAL_S: Final = 0.5
SERVING: Final = "Serving"
"""The status starts with this word while all roles are ready. Scripts and ``rostra.testing`` wait for it."""
ABSTRACT: Final = "@"


class ServiceManager:
    """The connection to the service manager. ``watchdog_s`` is the longest allowed time between watchdog messages, or 0 for no watchdog."""

    def __init__(self, path: str, watchdog_s: float = 0.0) -> None:
        self.watchdog_s = watchdog_s
        self.is_replacement = False
        """Whether another process serves the same ports. That one may be stopped at ``READY=1``, so this one must be serving by then."""
        self.restarts_in_place = False
        """Whether the process is stopping only to re-execute itself. The manager is then not notified of the stop."""
        self.variables = {"NOTIFY_SOCKET": path, "WATCHDOG_USEC": str(round(watchdog_s * 1e6))} if path else {}
        """The environment variables to pass on when the process re-executes itself."""
        self._address = "\0" + path[1:] if path.startswith(ABSTRACT) else path
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) if path else None
        self._lock = threading.Lock()
        self._start_is_over = threading.Event()
        self._ready_at = self._ready_deadline = time.monotonic() + START_LIMIT_S
        """``READY=1`` is due at ``_ready_at``, which is never later than ``_ready_deadline``."""
        self._status = "Starting"
        self._sent_status = ""
        self._is_ready = False
        """Whether ``READY=1`` has been sent."""
        self._is_stopping = False
        self._failed = False
        """Whether a failure to send has been logged."""
        if self._socket is not None:
            self._socket.setblocking(False)

    @classmethod
    def from_environment(cls, environ: MutableMapping[str, str]) -> ServiceManager:
        """Reads the variables and removes them from ``environ``, because child processes must not get them."""
        path = environ.pop("NOTIFY_SOCKET", "")
        usec, pid = environ.pop("WATCHDOG_USEC", "0"), environ.pop("WATCHDOG_PID", "")
        is_ours = path != "" and usec.isdigit() and pid in ("", str(os.getpid()))
        return cls(path, int(usec) / 1e6 if is_ours else 0.0)

    @property
    def is_present(self) -> bool:
        return self._socket is not None

    @property
    def has_served(self) -> bool:
        """Whether startup is over: all roles have been ready once, or the process is stopping."""
        return self._start_is_over.is_set()

    def start_startup_thread(self) -> None:
        """Starts the thread that sends the status and watchdog messages until the roles are serving or the process stops."""
        if self.is_present:
            threading.Thread(target=self._report_start, name="supervision", daemon=True).start()

    def starting(self) -> None:
        """Reports that the ports are still closed because the process is busy starting."""
        self._set("Starting", self._ready_deadline)

    def waiting(self, what: str) -> None:
        """Reports that the ports are still closed because the process is waiting for ``what``, such as another process."""
        self._set(f"Waiting for {what}", min(time.monotonic() + WAIT_LIMIT_S, self._ready_deadline))

    def running(self, name: str, missing: Sequence[str]) -> None:
        """Reports that the ports are open. ``missing`` are the roles that are not ready."""
        if not missing:
            self.is_replacement = False
            self._start_is_over.set()
        self._set(f"Waiting for {', '.join(missing)}" if missing else f"{SERVING} {name}", 0.0)

    def unneeded(self, reason: str) -> None:
        """Sends ``READY=1`` for a process that has nothing to do and will exit. An exit before that message would count as a failure."""
        self._set(f"Not needed: {reason}", 0.0)

    def reloading(self) -> None:
        """Announces a reload. The caller must call ``reloaded`` afterwards."""
        if self._is_ready:
            self._notify("RELOADING=1", f"MONOTONIC_USEC={time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000}")

    def reloaded(self) -> None:
        if self._is_ready:
            self._notify("READY=1")

    def stopping(self) -> None:
        with self._lock:
            self._is_stopping = True
            self._start_is_over.set()
            if not self.restarts_in_place:
                self._notify("STOPPING=1", "STATUS=Stopping")

    def alive(self) -> None:
        self._notify("WATCHDOG=1")

    def close(self) -> None:
        with self._lock:
            self._start_is_over.set()
            if self._socket is not None:
                self._socket.close()
                self._socket = None

    def _report_start(self) -> None:
        while not self._start_is_over.wait(min(POLL_INTERVAL_S, self.watchdog_s / 2 or POLL_INTERVAL_S)):
            with self._lock:
                self._send_changes()
                if self.watchdog_s:
                    self.alive()

    def _set(self, status: str, ready_at: float) -> None:
        with self._lock:
            self._status, self._ready_at = status, ready_at
            self._send_changes()

    def _send_changes(self) -> None:
        """Sends ``READY=1`` if it is due, and the status if it has changed. If sending fails, the next call tries again."""
        becomes_ready = not self._is_ready and not self.is_replacement and time.monotonic() >= self._ready_at
        if self._is_stopping or not (becomes_ready or self._status != self._sent_status):
            return
        if self._notify(*(["READY=1"] if becomes_ready else []), f"STATUS={self._status}"):
            self._sent_status = self._status
            self._is_ready |= becomes_ready

    def _notify(self, *lines: str) -> bool:
        """Sends the lines as one datagram, and returns whether that succeeded."""
        if self._socket is None:
            return False
        try:
            self._socket.sendto("\n".join(lines).encode(), self._address)
        except BlockingIOError:  # the manager is busy
            return False
        except OSError as error:
            if not self._failed:
                log.warning("failed to notify the service manager", extra={"socket": self._address, "reason": error.strerror})
            self._failed = True
            return False
        return True


class SupervisionPart(Part):
    """Reports the state of the other parts to the service manager. It must be the last part: it then stops first, and reports the stop
    before the others stop. ``title`` names the node and its roles."""

    name = "supervision"

    def __init__(self, manager: ServiceManager, parts: Sequence[Role], title: str) -> None:
        self._manager = manager
        self._parts = tuple(parts)
        self._title = title

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._report_status(), name="supervision: status")
            tasks.create_task(self._feed_watchdog(), name="supervision: watchdog")

    async def _report_status(self) -> None:
        while True:
            self._manager.running(self._title, [part.name for part in self._parts if not part.ready])
            await asyncio.sleep(POLL_INTERVAL_S if self._manager.has_served else STARTUP_POLL_INTERVAL_S)

    async def _feed_watchdog(self) -> None:
        """Sends two watchdog messages per watchdog period, until cancelled."""
        period_s = self._manager.watchdog_s / 2
        while period_s:
            self._manager.alive()
            await asyncio.sleep(period_s)

    async def stop(self) -> None:
        self._manager.stopping()
