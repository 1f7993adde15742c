"""Runs a set of roles as one process: starts them in order, runs them together, stops them in reverse.

An unhandled error in one role stops the process, with one line that names the role. An agent that works only in part is worse than one that
has stopped. Here ``Role`` is the interface of every *part*: a service or a helper that the process starts, runs and stops.
"""

import asyncio
import logging
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Protocol

from rostra.agent.housekeeping import run_housekeeping
from rostra.common.loop.time_slices import let_threads_interrupt_slices
from rostra.common.telemetry.garbage import disable_full_collections
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")

STOP_LIMIT_S: Final = 5.0
EXIT_OK: Final = 0
EXIT_FAILED: Final = 1


class Role(Protocol):
    """The interface of a role to its process. A role does not depend on the process that runs it."""

    @property
    def name(self) -> str: ...

    @property
    def ready(self) -> bool:
        """Readiness, not liveness: whether the role can serve requests now."""
        ...

    async def start(self) -> None:
        """Binds ports and opens files. Raises a ``RostraError`` that names the port or file that failed."""
        ...

    async def run(self) -> None:
        """Runs until it is cancelled. If it returns earlier, the process stops normally."""
        ...

    async def stop(self) -> None:
        """Closes ports and files, within ``STOP_LIMIT_S``."""
        ...

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns the groups of numbers that ``rostra info`` prints."""
        ...


class Listener(Protocol):
    """A listener that is open while the roles run."""

    async def start(self) -> None: ...

    async def stop(self) -> None: ...


class Process:
    """Runs ``roles``, which are given in start order, and the ``listeners`` in front of them.

    The parts in ``client_facing`` stop first, because their last requests still need the other parts, including the server port.
    """

    def __init__(self, roles: Sequence[Role], listeners: Sequence[Listener], client_facing: Sequence[Listener] = ()) -> None:
        self._client_facing = client_facing
        self._roles = roles
        self._listeners = listeners
        self._started: list[Role | Listener] = []
        self._stopping = asyncio.Event()
        self._failure: BaseException | None = None
        self._tasks: dict[Role | Listener, asyncio.Task[None]] = {}

    def request_stop(self) -> None:
        """Makes ``run`` stop the roles and return."""
        self._stopping.set()

    async def run(self, on_started: Callable[[], object] = lambda: None) -> int:
        """Runs the roles and returns the exit code. If a part cannot start, stops the others and raises ``RostraError``."""
        asyncio.get_running_loop().set_exception_handler(handle_loop_exception)
        let_threads_interrupt_slices()
        try:
            await self._start()
            on_started()
            sys.dont_write_bytecode = True  # a late import must not write to a frozen disk
            disable_full_collections()  # the housekeeping task runs full garbage collections while the process is idle
            await self._run_roles()
        finally:
            await self._stop()
        return EXIT_OK if self._failure is None else EXIT_FAILED

    async def _start(self) -> None:
        for part in (*self._roles, *self._listeners):
            self._started.append(part)
            await part.start()

    async def _run_roles(self) -> None:
        self._tasks = {role: asyncio.create_task(role.run(), name=role.name) for role in self._roles}
        stop_requested = asyncio.create_task(self._stopping.wait(), name="end")
        chores = asyncio.create_task(run_housekeeping(lambda: {role.name: role.ready for role in self._roles}), name="housekeeping")
        try:
            done, _ = await asyncio.wait([*self._tasks.values(), stop_requested], return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if (error := task.exception()) is not None:
                    self._failure = innermost(error)
                    # One line is enough for an operator; only a bug needs the traceback.
                    bug = None if isinstance(self._failure, RostraError) else error
                    log.error("role failed: shutting down", extra={"role": task.get_name(), "error": self._failure}, exc_info=bug)
        finally:
            for task in (stop_requested, chores):
                await _cancel_and_wait(task)

    async def _stop(self) -> None:
        """Stops the client-facing parts and then the others, each group in reverse start order.

        The parts stop one at a time, so that no part loses another one that it still needs.
        """
        facing = [part for part in self._started if part in self._client_facing]
        for part in (*reversed(facing), *(part for part in reversed(self._started) if part not in facing)):
            if (task := self._tasks.get(part)) is not None:
                await _cancel_and_wait(task)
            try:
                async with asyncio.timeout(STOP_LIMIT_S):
                    await part.stop()
            except TimeoutError:
                log.warning("timed out while stopping", extra={"part": getattr(part, "name", "listener")})
        self._started.clear()


async def _cancel_and_wait(task: asyncio.Task[object]) -> None:
    task.cancel()
    await asyncio.wait([task], timeout=STOP_LIMIT_S)


def handle_loop_exception(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Handles errors that no task received. uvloop leaves one for each TLS handshake that fails after its connection was closed. Clients
    can cause any number of them, and they are not errors of rostra, so they are logged at DEBUG."""
    if isinstance(error := context.get("exception"), OSError) and "never retrieved" in context["message"]:
        log.debug("error on a closed connection", extra={"reason": error})
    else:
        loop.default_exception_handler(context)


def innermost(error: BaseException) -> BaseException:
    """Returns the first error that is not an exception group."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
