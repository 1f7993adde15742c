"""Keeps one process of an application server registered as a service instance with the local agent.

``Presence`` registers the instance once the server listens, sends heartbeats to a TTL check, registers again if the agent has lost the
instance, and deregisters at shutdown. An unreachable agent never blocks the application: the problem is logged, and the request is retried.

When a server replaces its workers, the service must stay discoverable. A stopping worker therefore waits for a *successor*: another worker
at the same port. If the successor can start only after this worker has exited, the instance is left registered, and the successor removes
it as its *predecessor*.
"""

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
from rostra.client.serving.listening import GetListeningSockets
from rostra.client.serving.loopback import LoopbackAddress, refuse_loopback
from rostra.client.serving.registration import Registration, tcp_addresses
from rostra.client.serving.replacement import await_successor, is_set_within, leave_behind, remove_predecessors

log = logging.getLogger("rostra.client.serving")

HEARTBEATS_PER_TTL: Final = 3
"""This allows for one lost and one late heartbeat."""
POLL_MIN_S, POLL_MAX_S = 0.01, 1.0
"""The bounds of the pause between two checks of whether the server listens yet."""
FIRST_REQUEST_MAX_S: Final = 0.5
"""How long a new connection gets to send its first request at shutdown. uvicorn drops connections without a request when it stops, and
clients still connect if other workers share the port."""
DEREGISTER_TIMEOUT_S: Final = 2.0
"""The timeout for deregistering when the process is exiting anyway. An instance that remains is removed when its check expires."""
NO_AGENT_TIMEOUT_S: Final = 0.5
"""The timeout for deregistering if no agent has ever responded, as on a developer's machine."""


class Presence:
    """Manages the registration in a thread with its own event loop, so that it behaves the same under every server. The thread starts
    immediately.

    ``listening`` returns the sockets on which the server listens. The future ``finished`` completes when nothing is left to do or wait for.
    ``application`` is the application's event loop: heartbeats are sent only while it runs, and ``close`` is called in it to stop accepting
    connections. The instance is deregistered when that loop is closed, or at process exit at the latest.
    """

    def __init__(
        self,
        registration: Registration,
        listening: GetListeningSockets,
        application: asyncio.AbstractEventLoop | None = None,
        close: Callable[[], object] | None = None,
    ) -> None:
        self.is_leaving = False
        self.finished: Future[None] = Future()
        self.finished.set_running_or_notify_cancel()  # so that a caller that stops waiting cannot cancel it
        self._registration = registration
        self._listening = listening
        self._application = application
        self._close = close
        self._loop: asyncio.AbstractEventLoop | None = None
        self._leaving = asyncio.Event()
        self._skip_wait = asyncio.Event()
        self._registered = asyncio.Event()
        self._should_skip_wait = self._is_replaced = False
        """Whether to skip the wait for clients, and whether another process will serve the port after this one has exited."""
        self._stop_deadline: float | None = None
        self._last_warning = ""
        self._pid = os.getpid()
        atexit.register(self.stop)
        threads.start(self._run, "rostra presence")

    def leave(self, *, immediately: bool = False) -> None:
        """Starts to deregister the instance, and then gives clients time to notice unless ``immediately`` is set. May be called in a signal
        handler."""
        self._should_skip_wait |= immediately
        self.is_leaving = True
        self._call_in_loop(self._set_events_from_flags)

    def stop(self, *, is_replaced: bool = False) -> None:
        """Deregisters without waiting for clients, and returns when that is done or after ``DEREGISTER_TIMEOUT_S``. ``is_replaced`` means
        that another process will serve the same port after this one has exited."""
        if os.getpid() == self._pid:  # a forked child has neither the thread nor the instance
            with suppress(TimeoutError):  # not Thread.join, which never waits again once a signal has interrupted it
                self.finished.result(self._request_stop(is_replaced))

    async def stop_async(self, *, is_replaced: bool = False) -> None:
        """Does the same as ``stop``, without blocking the event loop."""
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.wrap_future(self.finished), self._request_stop(is_replaced))

    def _request_stop(self, is_replaced: bool) -> float:
        """Starts to deregister, and returns the seconds that are left to wait. Several hooks of a server may stop the same instance."""
        if self._stop_deadline is None:
            self._stop_deadline, self._is_replaced = time.monotonic() + DEREGISTER_TIMEOUT_S, is_replaced
        self.leave(immediately=True)
        return max(0.0, self._stop_deadline - time.monotonic())

    def _call_in_loop(self, function: Callable[[], None]) -> None:
        """Schedules ``function`` in the presence's event loop. May be called from any thread."""
        if self._loop is not None:
            with suppress(RuntimeError):  # the loop is closed, so the work is finished
                self._loop.call_soon_threadsafe(function)

    def _set_events_from_flags(self) -> None:
        if self.is_leaving:
            self._leaving.set()
        if self._should_skip_wait:
            self._skip_wait.set()

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=forks.new_loop) as runner:  # not uvloop, which would block gevent
                runner.run(self._main())
        except* BadSetting as errors:
            log.error("failed to register this process: %s", errors.exceptions[0])
        except* Exception:
            log.exception("failed to register this process")
        atexit.unregister(self.stop)
        self.finished.set_result(None)

    async def _main(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._set_events_from_flags()
        service = await self._wait_until_listening()
        if service is None:
            return
        http = self._registration.connect()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keep_registered(http, service), name="stay registered")
                group.create_task(self._after_first_registration(http, service), name="after first registration")
                await self._leaving.wait()
                group.cancel()
            await self._deregister(Agent(http), service)
        finally:
            await http.close()

    async def _wait_until_listening(self) -> Service | None:
        """Waits until the server listens, and returns the instance to register. Returns None if the process stops first."""
        pause = POLL_MIN_S
        try:
            while not (names := [each.getsockname() for each in self._listening()]):
                if await is_set_within(self._leaving, pause):
                    return None
                pause = min(2 * pause, POLL_MAX_S)
        # The server's sockets cannot be determined on this system, so the user must have given the port.
        except NotImplementedError:
            return self._registration.instance_at(None)
        return self._registration.instance_at(tcp_addresses(names))

    async def _after_first_registration(self, http: Http, service: Service) -> None:
        """Does the work that follows the first registration. It is a separate task so that it cannot delay a heartbeat."""
        await self._registered.wait()
        await remove_predecessors(Agent(http), service)

    async def _keep_registered(self, http: Http, service: Service) -> None:
        agent = Agent(http)
        interval = self._registration.ttl / HEARTBEATS_PER_TTL
        clock = asyncio.get_running_loop().time
        is_registered = False
        while True:
            due = clock() + interval  # measured from the start of an attempt, so that a slow one does not delay the next
            try:
                if is_registered:
                    await self._check_application(interval)
                    await agent.report(service.checks[0].id, PASSING, timeout=interval)
                else:
                    if not self._registered.is_set() and not self._registration.service.address:
                        await refuse_loopback(http, service, interval)
                    await agent.register(service, timeout=interval)
                    is_registered = True
                    self._registered.set()
                    log.info("registered %s on port %d", service.id, service.port)
                self._last_warning = ""
            except LoopbackAddress:
                raise
            except NotReachable as error:
                self._warn_once(f"the agent does not answer; the application continues without it: {error}")
            except ClientError as error:
                if is_registered and isinstance(error, Refused):  # the agent has lost the instance, as after a restart without its data
                    is_registered, due = False, clock()
                else:
                    self._warn_once(f"failed to register: {error}")
            except TimeoutError:
                self._warn_once("the application's event loop is blocked: not sending heartbeats")
            await asyncio.sleep(due - clock())

    async def _deregister(self, agent: Agent, service: Service) -> None:
        """Deregisters the instance and waits for clients to notice, or leaves it registered for the next worker to remove."""
        wait = self._registration.wait
        was_registered = self._registered.is_set()
        is_replaced = was_registered and await await_successor(agent, service, self._listening, self._skip_wait)
        if was_registered and self._is_replaced and await leave_behind(agent, service, DEREGISTER_TIMEOUT_S):
            log.info("%s remains discoverable until the next worker is registered", service.id)
            return
        try:
            await agent.deregister(service.id, timeout=max(wait, DEREGISTER_TIMEOUT_S) if was_registered else NO_AGENT_TIMEOUT_S)
        except ClientError as error:
            if was_registered:
                log.warning(
                    "failed to deregister %s, which remains discoverable for up to %g s: %s", service.id, self._registration.ttl, error
                )
        else:
            log.info("deregistered %s", service.id)
            await is_set_within(self._skip_wait, 0 if is_replaced else wait)
            if self._application is not None and self._close is not None and not self._should_skip_wait:
                with suppress(RuntimeError):  # the application has exited
                    self._application.call_soon_threadsafe(self._close)
                await is_set_within(self._skip_wait, min(wait, FIRST_REQUEST_MAX_S))

    async def _check_application(self, within: float) -> None:
        """Raises ``TimeoutError`` if the application's event loop is stuck, because the instance should then not be discovered."""
        if self._application is None:
            return
        responded = asyncio.Event()
        try:
            self._application.call_soon_threadsafe(self._call_in_loop, responded.set)
        except RuntimeError:  # the application closed its loop without notice
            self.leave(immediately=True)
        if not await is_set_within(responded, within):
            raise TimeoutError

    def _warn_once(self, text: str) -> None:
        """Logs a warning, unless it repeats the previous one and nothing has succeeded in between."""
        if text != self._last_warning:
            log.warning("%s", text)
            self._last_warning = text
