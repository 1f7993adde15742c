"""Signal handlers of an agent process, from its start to its end.

The import of the agent and the configuration take half a second or more. In this time, the default action of SIGHUP would end the process.
So the process calls ``hold_signals`` first, and this module imports almost nothing. ``on_signals`` replaces these handlers when there is
something to stop or to reload. ``ignore_signals`` follows when only the interpreter has to end.

While programs may be started, all handlers are functions, not SIG_IGN, because a program would inherit SIG_IGN.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import asyncio

_early_hangups: list[int] = []


def hold_signals() -> None:
    """Sets the handlers until ``on_signals``. SIGINT, SIGTERM and SIGUSR2 end the process with code 0, because it has not done anything
    yet. SIGHUP is remembered for ``on_signals``. SIGUSR1 does nothing."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR2):
        signal.signal(number, lambda *_: os._exit(0))
    signal.signal(signal.SIGHUP, lambda number, _: _early_hangups.append(number))
    signal.signal(signal.SIGUSR1, _do_nothing)


def on_signals(
    interrupt: Callable[[], Awaitable[None]],
    terminate: Callable[[], Awaitable[None]],
    restart: Callable[[], Awaitable[None]],
    hangup: Callable[[], None],
    report: Callable[[], None],
    owner: set[asyncio.Future[None]],
) -> None:
    """Sets the handlers of a running agent. The first SIGINT, SIGTERM or SIGUSR2 starts ``interrupt``, ``terminate`` or ``restart`` as
    a task in ``owner``; the second one ends the process at once. SIGHUP calls ``hangup``; a SIGHUP that came earlier calls it now.
    SIGUSR1 calls ``report``."""
    import asyncio
    import logging

    from rostra.common.telemetry.log_queue import QUEUE

    log = logging.getLogger("rostra.agent")
    loop = asyncio.get_running_loop()
    seen: list[str] = []

    def first(name: str, act: Callable[[], Awaitable[None]]) -> None:
        if seen:
            log.warning("second signal: ending at once")
            QUEUE.flush(within_s=0.2)
            os._exit(1)
        seen.append(name)
        log.info("caught signal", extra={"signal": name})
        owner.add(asyncio.ensure_future(act()))

    loop.add_signal_handler(signal.SIGINT, first, "interrupt", interrupt)
    loop.add_signal_handler(signal.SIGTERM, first, "terminated", terminate)
    loop.add_signal_handler(signal.SIGUSR2, first, "restart", restart)
    loop.add_signal_handler(signal.SIGHUP, hangup)
    loop.add_signal_handler(signal.SIGUSR1, report)
    if _early_hangups:
        _early_hangups.clear()
        hangup()


def ignore_signals() -> None:
    """Ignores signals while the interpreter ends, so that a late signal does not change the exit code."""
    import asyncio

    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        loop.remove_signal_handler(number)
        signal.signal(number, signal.SIG_IGN)


def _do_nothing(*_: object) -> None:
    """Handles a signal that must not end the process."""
