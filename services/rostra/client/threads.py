"""Starts the client's background threads, whose event loops must stay invisible to the application, even if gevent has turned threads into
greenlets.

asyncio records the running loop per OS thread, so a loop in one greenlet would appear to run in all of them. Django then refuses every
database query. A real OS thread is no solution: it would share gevent's locks with the application, such as those of ``logging``, and both
could hang on them.
"""

import asyncio
import os
import sys
import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager, nullcontext
from typing import Any


def start(run: Callable[[], object], name: str) -> threading.Thread:
    """Starts a daemon thread, which does not delay the exit of the process."""

    def thread_main() -> None:
        with _own_running_loop() if _is_gevent() else nullcontext():
            run()

    thread = threading.Thread(target=thread_main, name=name, daemon=True)
    thread.start()
    return thread


def may_stay_in_background() -> bool:
    """Whether a thread may outlive the calls that need it. Under uWSGI, that is true only in a worker with threads enabled.

    uWSGI forks without resetting the GIL, so a worker hangs if a thread of the master held it or waited for it. With threads disabled, an
    idle worker keeps the GIL, and no watch could keep its cache up to date."""
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "masterpid"):
        return True
    forks_workers = uwsgi.worker_id() == 0 and uwsgi.masterpid() in (0, os.getpid())
    return bool(uwsgi.has_threads) and not forks_workers


def identity() -> int:
    """Returns the ID of the calling OS thread, for ``signal.pthread_kill``."""
    get = sys.modules["gevent.monkey"].get_original("_thread", "get_ident") if _is_gevent() else threading.get_ident
    return int(get())


def _is_gevent() -> bool:
    return "gevent.monkey" in sys.modules and bool(sys.modules["gevent.monkey"].is_module_patched("threading"))


@contextmanager
def _own_running_loop() -> Generator[None]:
    """Swaps asyncio's running loop and current task at each switch to and from the calling greenlet, so that other greenlets do not see
    them. asyncio stores both for the OS thread."""
    greenlet = sys.modules["greenlet"]
    own_greenlet, saved_task, is_over = greenlet.getcurrent(), None, False
    saved_loop: asyncio.AbstractEventLoop | None = None
    swap_task = vars(asyncio.tasks)["_swap_current_task"]

    def swap_loops() -> None:
        nonlocal saved_loop, saved_task
        running = asyncio._get_running_loop()
        task = None if running is None else swap_task(running, None)
        asyncio._set_running_loop(saved_loop)
        if saved_loop is not None:
            swap_task(saved_loop, saved_task)
        saved_loop, saved_task = running, task

    def on_switch(event: str, between: tuple[Any, Any]) -> None:
        if own_greenlet in between and between[0] is not between[1] and not is_over:
            swap_loops()
        if previous_tracer is not None:
            previous_tracer(event, between)

    swap_loops()
    previous_tracer = greenlet.settrace(on_switch)
    try:
        yield
    finally:
        is_over = True
        swap_loops()
        if greenlet.gettrace() is on_switch:
            greenlet.settrace(previous_tracer)
