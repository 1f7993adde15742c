"""Keeps one process of an application server registered as a service instance with the local agent.

``Presence`` registers the instance once the server listens, sends heartbeats to a TTL check, registers again if the agent has lost the
instance, and deregisters at shutdown. An unreachable agent never blocks the application: the problem is logged, and the request is retried.
"""

from __future__ import annotations

import asyncio
import atexit
import logging
import os
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Final

from rostra.client import PASSING, Service, forks, threads
from rostra.client.agent import Agent
from rostra.client.errors import BadSetting, ClientError, NotReachable, Refused
from rostra.client.http import Http
from rostra.client.serving.listening import Listening
from rostra.client.serving.loopback import warn_of_loopback
from rostra.client.serving.registration import Registration, tcp_addresses
from rostra.client.serving.replacement import await_successor, is_set_within, leave_behind, remove_predecessors

log = logging.getLogger("rostra.client.serving")

BEATS_PER_TTL: Final = 3
"""This allows for one lost and one late heartbeat."""
POLL_MIN_S, POLL_MAX_S = 0.01, 1.0
"""The bounds of the pause between two checks of whether the server listens yet."""
REQUEST_MAX_S: Final = 0.5
"""How long a new connection gets to send its first request at shutdown. uvicorn drops connections without a request when it stops, and
clients still connect if other workers share the port."""
LEAVE_MAX_S: Final = 2.0
"""The timeout for deregistering when the process is exiting anyway. An instance that remains is removed when its check expires."""
UNKNOWN_MAX_S: Final = 0.5
"""The timeout for deregistering if no agent has ever responded, as on a developer's machine."""


class Presence:
    """Manages the registration in a thread with its own event loop, so that it behaves the same under every server. The thread starts
    immediately.

    The future ``over`` completes when nothing is left to do or wait for. ``application`` is the application's event loop: heartbeats are
    sent only while it runs, and ``close`` is called in it to stop accepting connections. The instance is deregistered when that loop is
    closed, or at process exit at the latest.
    """

    def __init__(
        self,
        registration: Registration,
        listening: Listening,
        application: asyncio.AbstractEventLoop | None = None,
        close: Callable[[], object] | None = None,
    ) -> None:
        self.is_leaving = False
        self.over: Future[None] = Future()
        self.over.set_running_or_notify_cancel()  # so that a caller that stops waiting cannot cancel it
        self._registration = registration
        self._listening = listening
        self._application = application
        self._close = close
        self._loop: asyncio.AbstractEventLoop | None = None
        self._leaving = asyncio.Event()
        self._hurried = asyncio.Event()
        self._known = asyncio.Event()
        self._is_hurried = self._is_replaced = False
        self._end_by: float | None = None
        self._complaint = ""
        self._process = os.getpid()
        atexit.register(self.end)
        threads.start(self._run, "rostra presence")

    def leave(self, *, immediately: bool = False) -> None:
        """Starts to deregister the instance, and then gives clients time to notice unless ``immediately`` is set. May be called in a signal
        handler."""
        self._is_hurried |= immediately
        self.is_leaving = True
        self._call(self._notice)

    def end(self, *, is_replaced: bool = False) -> None:
        """Deregisters without waiting for clients, and returns when that is done or after ``LEAVE_MAX_S``. ``is_replaced`` means that
        another process will serve the same port after this one has exited."""
        if os.getpid() == self._process:  # a forked child has neither the thread nor the instance
            with suppress(TimeoutError):  # not Thread.join, which never waits again once a signal has interrupted it
                self.over.result(self._request_stop(is_replaced))

    async def ended(self, *, is_replaced: bool = False) -> None:
        """Does the same as ``end``, without blocking the event loop."""
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.wrap_future(self.over), self._request_stop(is_replaced))

    def _request_stop(self, is_replaced: bool) -> float:
        """Starts to deregister, and returns the seconds that are left to wait. Several hooks of a server may stop the same instance."""
        if self._end_by is None:
            self._end_by, self._is_replaced = time.monotonic() + LEAVE_MAX_S, is_replaced
        self.leave(immediately=True)
        return max(0.0, self._end_by - time.monotonic())

    def _call(self, function: Callable[[], None]) -> None:
        """Schedules ``function`` in the presence's event loop. May be called from any thread."""
        if self._loop is not None:
            with suppress(RuntimeError):  # the loop is closed, so the work is finished
                self._loop.call_soon_threadsafe(function)

    def _notice(self) -> None:
        if self.is_leaving:
            self._leaving.set()
        if self._is_hurried:
            self._hurried.set()

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=forks.new_loop) as runner:  # not uvloop, which would block gevent
                runner.run(self._live())
        except BadSetting as error:
            log.error("this process is not registered: %s", error)
        except Exception:
            log.exception("this process is not registered")
        atexit.unregister(self.end)
        self.over.set_result(None)

    async def _live(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._notice()
        service = await self._located()
        if service is None:
            return
        http = self._registration.connect()
        try:
            async with asyncio.TaskGroup() as group:
                staying = group.create_task(self._stay(Agent(http), service), name="stay registered")
                arriving = group.create_task(self._arrive(http, service), name="look around")
                await self._leaving.wait()
                staying.cancel()
                arriving.cancel()
            await self._go(Agent(http), service)
        finally:
            await http.close()

    async def _located(self) -> Service | None:
        """Waits until the server listens, and returns the instance to register. Returns None if the process stops first."""
        pause = POLL_MIN_S
        try:
            while not (names := [each.getsockname() for each in self._listening()]):
                if await is_set_within(self._leaving, pause):
                    return None
                pause = min(2 * pause, POLL_MAX_S)
        except NotImplementedError:
            return self._registration.at(None)
        return self._registration.at(tcp_addresses(names))

    async def _arrive(self, http: Http, service: Service) -> None:
        """Does the work that follows the first registration. It is a separate task so that it cannot delay a heartbeat."""
        await self._known.wait()
        await remove_predecessors(Agent(http), service)
        if not self._registration.service.address:
            await warn_of_loopback(http, service)

    async def _stay(self, agent: Agent, service: Service) -> None:
        interval = self._registration.ttl / BEATS_PER_TTL
        clock = asyncio.get_running_loop().time
        is_registered = False
        while True:
            due = clock() + interval  # measured from the start of an attempt, so that a slow one does not delay the next
            try:
                if is_registered:
                    await self._check_application(interval)
                    await agent.report(service.checks[0].id, PASSING, timeout=interval)
                else:
                    await agent.register(service, timeout=interval)
                    is_registered = True
                    self._known.set()
                    log.info("registered %s with the port %d", service.id, service.port)
                self._complaint = ""
            except NotReachable as error:
                self._complain(f"the agent does not answer; the application continues without it: {error}")
            except ClientError as error:
                if is_registered and isinstance(error, Refused):  # the agent has lost the instance, as after a restart without its data
                    is_registered, due = False, clock()
                else:
                    self._complain(f"not registered: {error}")
            except TimeoutError:
                self._complain("the event loop of the application is stuck: no heartbeat is sent")
            await asyncio.sleep(due - clock())

    async def _go(self, agent: Agent, service: Service) -> None:
        """Deregisters the instance and waits for clients to notice, or leaves it registered for the next worker to remove."""
        wait = self._registration.wait
        is_known = self._known.is_set()
        is_replaced = is_known and await await_successor(agent, service, self._listening, self._hurried)
        if is_known and self._is_replaced and await leave_behind(agent, service, LEAVE_MAX_S):
            log.info("%s is found until the next worker is registered", service.id)
            return
        try:
            await agent.deregister(service.id, timeout=max(wait, LEAVE_MAX_S) if is_known else UNKNOWN_MAX_S)
        except ClientError as error:
            if is_known:
                log.warning("%s can still be found for up to %g s: %s", service.id, self._registration.ttl, error)
        else:
            log.info("deregistered %s", service.id)
            await is_set_within(self._hurried, 0 if is_replaced else wait)
            if self._application is not None and self._close is not None and not self._is_hurried:
                with suppress(RuntimeError):  # the application has exited
                    self._application.call_soon_threadsafe(self._close)
                await is_set_within(self._hurried, min(wait, REQUEST_MAX_S))

    async def _check_application(self, within: float) -> None:
        """Raises ``TimeoutError`` if the application's event loop is stuck, because the instance should then not be discovered."""
        if self._application is None:
            return
        responded = asyncio.Event()
        try:
            self._application.call_soon_threadsafe(self._call, responded.set)
        except RuntimeError:  # the application closed its loop without notice
            self.leave(immediately=True)
        if not await is_set_within(responded, within):
            raise TimeoutError

    def _complain(self, text: str) -> None:
        """Logs a warning, unless it repeats the previous one and nothing has succeeded in between."""
        if text != self._complaint:
            log.warning("%s", text)
            self._complaint = text
