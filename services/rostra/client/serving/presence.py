"""One instance in discovery: registered once its server listens, kept alive, registered again when the agent has forgotten it, and
deregistered in the end. An agent that is away never holds up the application: the log says so, and it is asked again."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Final

from rostra.client import PASSING, Client, Service
from rostra.client.agent import Agent
from rostra.client.errors import BadSetting, ClientError, NotReachable, Refused
from rostra.client.serving.listening import Listening
from rostra.client.serving.registration import Registration, places
from rostra.client.serving.replacement import await_successor, is_set_within

log = logging.getLogger("rostra.client.serving")

BEATS_PER_TTL: Final = 3
"""One may be lost, and one late."""
LOOK_MIN_S, LOOK_MAX_S = 0.01, 1.0
"""Between two looks whether the server listens yet."""
REQUEST_MAX_S: Final = 0.5
"""From a connection to its first request. uvicorn drops connections without one when it stops, and clients still come if other workers have
the same port."""
LEAVE_MAX_S: Final = 2.0
"""For deregistering when the process is ending anyway. An instance that stays behind is removed by its check."""


class Presence:
    """Begins at once, in a thread with an event loop of its own, so that it is the same under every server. ``over`` is done when there is
    nothing more to do or to wait for. Heartbeats are only sent while the event loop ``application`` runs, in which ``close`` is called to
    accept no more connections."""

    def __init__(
        self,
        registration: Registration,
        listening: Listening,
        application: asyncio.AbstractEventLoop | None = None,
        close: Callable[[], object] | None = None,
    ) -> None:
        self.is_leaving = False
        self.over: Future[None] = Future()
        self._registration = registration
        self._listening = listening
        self._application = application
        self._close = close
        self._loop = asyncio.new_event_loop()
        self._leaving, self._hurried = asyncio.Event(), asyncio.Event()
        self._may_be_known = False
        self._complaint = ""
        self._thread = threading.Thread(target=self._run, name="rostra presence", daemon=True)
        self._thread.start()

    def leave(self, *, at_once: bool = False) -> None:
        """Deregisters the instance, and then gives clients time to notice unless ``at_once``. May be called in a signal handler."""
        self.is_leaving = True
        with suppress(RuntimeError):  # the loop is closed: it is over
            self._loop.call_soon_threadsafe(self._leaving.set)
            if at_once:
                self._loop.call_soon_threadsafe(self._hurried.set)

    def end(self) -> None:
        """Leaves at once, and returns when that is done, or after ``LEAVE_MAX_S``."""
        self.leave(at_once=True)
        self._thread.join(LEAVE_MAX_S)

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                runner.run(self._live())
        except BadSetting as error:
            log.error("this process is not registered: %s", error)
        except Exception:
            log.exception("this process is not registered")
        self.over.set_result(None)

    async def _live(self) -> None:
        service = await self._located()
        if service is None:
            return
        async with self._registration.client or Client() as client:
            async with asyncio.TaskGroup() as tasks:
                staying = tasks.create_task(self._stay(client.agent, service), name="stay registered")
                await self._leaving.wait()
                staying.cancel()
            if self._may_be_known:
                await self._go(client.agent, service)

    async def _located(self) -> Service | None:
        """The instance, once the server listens."""
        pause = LOOK_MIN_S
        while not (names := [each.getsockname() for each in self._listening()]):
            if await is_set_within(self._leaving, pause):
                return None
            pause = min(2 * pause, LOOK_MAX_S)
        return self._registration.at(places(names))

    async def _stay(self, agent: Agent, service: Service) -> None:
        interval = self._registration.ttl / BEATS_PER_TTL
        clock = asyncio.get_running_loop().time
        is_registered = False
        while True:
            due = clock() + interval  # from the beginning of a try, so that one that takes long does not delay the next
            try:
                if is_registered:
                    await self._check_application(interval)
                    await agent.report(service.checks[0].id, PASSING, timeout=interval)
                else:
                    self._may_be_known = True
                    await agent.register(service, timeout=interval)
                    is_registered = True
                    log.info("registered %s with the port %d", service.id, service.port)
                self._complaint = ""
            except NotReachable as error:
                self._complain(f"the agent does not answer; the application goes on without it: {error}")
            except ClientError as error:
                if is_registered and isinstance(error, Refused):  # the agent has forgotten it, as after a start without its data
                    is_registered, due = False, clock()
                else:
                    self._complain(f"not registered: {error}")
            except TimeoutError:
                self._complain("the event loop of the application is stuck: no heartbeat is sent")
            await asyncio.sleep(due - clock())

    async def _go(self, agent: Agent, service: Service) -> None:
        wait = self._registration.wait
        is_replaced = await await_successor(agent, service, self._listening, self._hurried)
        try:
            await agent.deregister(service.id, timeout=max(wait, LEAVE_MAX_S))
        except ClientError as error:
            log.warning("%s can still be found for up to %g s: %s", service.id, self._registration.ttl, error)
        else:
            log.info("deregistered %s", service.id)
            await is_set_within(self._hurried, 0 if is_replaced else wait)
            if self._application is not None and self._close is not None:
                with suppress(RuntimeError):  # the application has ended
                    self._application.call_soon_threadsafe(self._close)
                await is_set_within(self._hurried, min(wait, REQUEST_MAX_S))

    async def _check_application(self, within: float) -> None:
        """Raises ``TimeoutError`` if its event loop does not run: nobody should find this instance then."""
        if self._application is None:
            return
        answered = asyncio.Event()

        def answer() -> None:
            with suppress(RuntimeError):  # this loop is closed by now
                self._loop.call_soon_threadsafe(answered.set)

        with suppress(RuntimeError):  # the application has ended
            self._application.call_soon_threadsafe(answer)
        if not await is_set_within(answered, within):
            raise TimeoutError

    def _complain(self, text: str) -> None:
        """Once for each reason, until it works again."""
        if text != self._complaint:
            log.warning("%s", text)
            self._complaint = text
