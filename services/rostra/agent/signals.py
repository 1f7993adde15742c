"""The signal handlers of an agent process, from startup to exit.

Importing the agent and loading the configuration take half a second or more, during which the default action of SIGHUP would kill the
process. The process therefore calls ``hold_signals`` first, and this module imports almost nothing. ``SignalHandlers`` takes over once
there is something to stop or reload. ``ignore_signals`` is called last, when only the interpreter remains to shut down.

As long as child processes may be started, all handlers are functions rather than SIG_IGN, because a child would inherit SIG_IGN.
"""

import os
import signal
lazy import asyncio
lazy import logging

from rostra.errors import Unavailable
lazy from rostra.agent.compose.composition import Composition
lazy from rostra.agent.context import ProcessContext
lazy from rostra.agent.parent import WORKER_VARIABLE
lazy from rostra.agent.supervision import ServiceManager
lazy from rostra.common.first_use import load
lazy from rostra.common.kubernetes.stateful_set import is_scaled_away
lazy from rostra.common.telemetry.log_queue import QUEUE
lazy from rostra.common.telemetry.report import log_metrics

_early_hangups: list[int] = []


def hold_signals() -> None:
    """Sets the handlers for startup. SIGINT, SIGTERM and SIGUSR2 exit with code 0, because the process has not done anything
    yet. SIGHUP is remembered for ``SignalHandlers``. SIGUSR1 does nothing."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR2):
        signal.signal(number, lambda *_: os._exit(0))
    signal.signal(signal.SIGHUP, lambda number, _: _early_hangups.append(number))
    signal.signal(signal.SIGUSR1, _do_nothing)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])  # a DNS worker starts with it blocked


class SignalHandlers:
    """Handles the signals of a running process (docs/reference/agent-lifecycle.md#start-stop-reload).

    ``is_agent`` is false for ``rostra ROLE``. Such a process, like a DNS worker, never takes its node out of the cluster on Ctrl-C.
    """

    def __init__(self, process: ProcessContext, built: Composition, manager: ServiceManager, *, is_agent: bool) -> None:
        self.is_stopping = False
        self._process = process
        self._built = built
        self._manager = manager
        self._is_agent = is_agent and WORKER_VARIABLE not in os.environ
        """Whether a signal may take the node out of the cluster."""
        self._tasks: set[asyncio.Task[None]] = set()

    def install(self) -> None:
        """Replaces the handlers of ``hold_signals``, and reloads if SIGHUP has arrived since then."""
        loop = self._loop = asyncio.get_running_loop()
        for number, name in ((signal.SIGINT, "interrupt"), (signal.SIGTERM, "terminated"), (signal.SIGUSR2, "restart")):
            loop.add_signal_handler(number, self._on_stop_signal, number, name)
        loop.add_signal_handler(signal.SIGHUP, self._reload)
        loop.add_signal_handler(signal.SIGUSR1, log_metrics)
        if _early_hangups:
            _early_hangups.clear()
            self._reload()

    def _reload(self) -> None:
        self._tasks.add(self._loop.create_task(self._process.reloader.reload_after(self._built.control.node.own.started)))

    def _on_stop_signal(self, number: int, name: str) -> None:
        log = logging.getLogger("rostra.agent")
        if self.is_stopping:
            log.warning("caught second signal: exiting immediately")
            QUEUE.flush(within_s=0.2)
            os._exit(1)
        self.is_stopping = True
        log.info("caught signal", extra={"signal": name})
        self._manager.stopping()
        self._tasks.add(self._loop.create_task(self._stop(number)))

    async def _stop(self, number: int) -> None:
        # Only a replica (DNS or gateway without a node) has ``drain``, which waits until load balancers have stopped using it.
        control, drain = self._built.control, self._built.drain
        if drain is not None and number != signal.SIGINT:
            await drain()
        await (control.leave(whole_node=False) if drain is None and await self._should_leave(number) else control.stop())

    async def _should_leave(self, number: int) -> bool:
        """Whether the node leaves the cluster on this signal: as configured, or because its Kubernetes StatefulSet was scaled down."""
        join, kubernetes = self._process.settings.join, self._process.settings.kubernetes
        if number != signal.SIGTERM:
            return number == signal.SIGINT and self._is_agent and not join.skip_leave_on_interrupt
        if (should_leave := self._is_agent and join.leave_on_terminate) or not kubernetes.stateful_set:
            return should_leave
        try:
            await load("the Kubernetes client", "rostra.common.kubernetes.stateful_set")
        except Unavailable as error:
            logging.getLogger("rostra.agent").warning("this server remains a voter", extra={"reason": error})
            return False
        # Each process of the pod checks this, so that all services run until the server has left Raft.
        return await is_scaled_away(kubernetes.kubeconfig, kubernetes.stateful_set, self._process.identity.name)


def ignore_signals() -> None:
    """Ignores signals while the interpreter shuts down, so that a late signal does not change the exit code."""
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        loop.remove_signal_handler(number)
        signal.signal(number, signal.SIG_IGN)


def _do_nothing(*_: object) -> None:
    """Handles a signal that must not terminate the process."""
