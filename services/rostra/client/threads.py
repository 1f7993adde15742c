"""Threads for event loops that the application does not notice, also where gevent has turned threads into greenlets.

asyncio keeps its running loop for each thread of the system, so a loop in one greenlet would count as running in all. Django then refuses
every query. A real thread is no way out: it would share gevent's locks with the application, such as those of ``logging``, and both can
hang on them."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any


def start(run: Callable[[], object], name: str) -> threading.Thread:
    """Starts a thread that does not hold up the end of the process."""

    def whole() -> None:
        with _own_running_loop() if _is_gevent() else nullcontext():
            run()

    thread = threading.Thread(target=whole, name=name, daemon=True)
    thread.start()
    return thread


def may_stay_in_background() -> bool:
    """Whether a thread may outlive the calls that need it. Under uWSGI, that is true only in a worker with threads enabled.

    uWSGI forks without resetting the GIL, so a worker hangs if a thread of the master held it or waited for it. With threads disabled, an
    idle worker keeps the GIL, and no watch could keep its copy up to date."""
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "masterpid"):
        return True
    forks_workers = uwsgi.worker_id() == 0 and uwsgi.masterpid() in (0, os.getpid())
    return bool(uwsgi.has_threads) and not forks_workers


def identity() -> int:
    """The calling thread of the system, for ``signal.pthread_kill``."""
    get = sys.modules["gevent.monkey"].get_original("_thread", "get_ident") if _is_gevent() else threading.get_ident
    return int(get())


def _is_gevent() -> bool:
    return "gevent.monkey" in sys.modules and bool(sys.modules["gevent.monkey"].is_module_patched("threading"))


@contextmanager
def _own_running_loop() -> Iterator[None]:
    """Exchanges asyncio's running loop at each switch to and from the calling greenlet."""
    greenlet = sys.modules["greenlet"]
    ours, hidden, is_over = greenlet.getcurrent(), None, False

    def exchange() -> None:
        nonlocal hidden
        running = asyncio._get_running_loop()
        asyncio._set_running_loop(hidden)
        hidden = running

    def on_switch(event: str, between: tuple[Any, Any]) -> None:
        if ours in between and between[0] is not between[1] and not is_over:
            exchange()
        if theirs is not None:
            theirs(event, between)

    exchange()
    theirs = greenlet.settrace(on_switch)
    try:
        yield
    finally:
        is_over = True
        exchange()
        if greenlet.gettrace() is on_switch:
            greenlet.settrace(theirs)
