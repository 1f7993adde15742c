"""``rostra lock``: runs a child process while holding a distributed lock, which is compatible with ``consul lock``.

The main thread waits for the first of three events: the child exits, the lock is lost, or a signal arrives. One further thread acquires the
lock and then watches it, one renews the session, and one waits for the child.
"""

import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from enum import Enum, auto
from queue import Empty, SimpleQueue
from typing import Final, Self

from rostra.cli import exits
from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import NOT_FOUND, Api, Refused
from rostra.cli.kv.key_store import KeyStore
from rostra.cli.kv.lock_recipe import RENEW_INTERVAL_S, RETRY_S, TTL_S, Lock, Mutex, Semaphore, Session, key_under
from rostra.cli.output import print_error, print_line, reason_of
from rostra.cli.processes.child import GRACE_S, Child, command_line
from rostra.errors import BadRequest, RostraError, Unavailable

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
FORWARDED_SIGNALS: Final = (signal.SIGUSR1, signal.SIGUSR2)
MUTEX_RETRIES: Final = 8
"""The default number of failed reads, one second apart, before the lock counts as lost.

If the agent has left the cluster, this time plus the child's ``GRACE_S`` must fit within the lock delay of 15 s.
"""
SEMAPHORE_RETRIES: Final = 3
"""Lower than for a mutex, because no lock delay protects the slot of a semaphore."""
DUPLICATE_SIGNAL_WINDOW_S: Final = 1.0
"""Signals within this time count as one: ``timeout`` and service managers signal both a process and its group."""


class Event(Enum):
    BUSY = auto()
    """An attempt found the lock held by another session, or in its lock delay."""
    HELD = auto()
    LOST = auto()
    CHILD_EXITED = auto()
    """The child has exited."""
    STOP = auto()
    """A signal requests termination."""


type Events = SimpleQueue[Event | RostraError | int]
"""The queue to the main thread. Besides events, it carries errors of the lock thread, and the numbers of signals to forward to the
child."""
type VerboseLog = Callable[[str], None]


def run(arguments: Sequence[str]) -> int:
    options = _options(arguments)
    api = Api(options)
    _require_agent(api)
    events: Events = SimpleQueue()
    log: VerboseLog = _print_step if options.verbose else lambda _: None
    with Signals(events) as signals, ExitStack() as stack:
        requested_at = time.monotonic()
        session, lock = _set_up(api, options, log)
        renewal = Renewal(session, requested_at, events)
        stack.callback(renewal.stop)
        _in_thread(_acquire_and_watch, lock, renewal, events)
        if refusal := _wait_for_lock(events, options.timeout):
            signals.allow_exit()
            _abandon_acquisition(lock, session)
            raise Unavailable(refusal)
        code = _run(options, events, renewal, signals, log)
        signals.allow_exit()
        return _release(lock, session, log) or code


def _require_agent(api: Api) -> None:
    """Fails early if the agent is unreachable or the token is unknown. A lock does not need ``agent:read``."""
    try:
        api.get("/v1/agent/self", "querying Consul agent", dict)
    except Refused as error:
        if "lacks permission 'agent:read'" not in error.reason:
            raise


def _options(arguments: Sequence[str]) -> Namespace:
    parser = Parser(
        "lock",
        """
        Waits for a lock, then runs a program, and releases the lock when the program exits. The lock consists of keys under PREFIX. If it
        is lost, the program and its child processes get SIGTERM, and SIGKILL after 5 seconds. The same happens if this command is killed.
        SIGINT and SIGTERM stop them in the same way, and release the lock.

            rostra lock locks/backup ./backup.sh

        The exit code is 1 if the lock could not be acquired or released, and otherwise 0, even if SIGINT or SIGTERM stopped the program.
        Only with -child-exit-code, it is 2 if the program failed, could not be started, or was stopped because the lock was lost.
        """,
        arguments="PREFIX PROGRAM [ARGUMENT...]",
        ends_at_arguments=True,
    )
    add_server_flags(parser)
    parser.switch("child-exit-code", "Exit with 2 if the program fails, or the lock is lost while it runs.")
    parser.number(
        "monitor-retry",
        "How many consecutive failed reads, one second apart, to tolerate before the lock is considered lost. Default: "
        "8, or 3 with -n above 1.",
        default=None,
    )
    parser.number("n", "Maximum number of concurrent lock holders. All holders must use the same value.", default=1)
    parser.value("name", "The name of the session; derived from the program and the prefix by default.", metavar="name")
    parser.switch("pass-stdin", "Pass this command's standard input to the program.")
    parser.switch("shell", "Run the program in a shell ($SHELL, or /bin/sh).", default=True)
    parser.duration("timeout", "How long to wait for another holder, such as 30s; indefinitely by default. A free lock is always acquired.")
    parser.duration("try", "Legacy alias for -timeout.")
    parser.switch("verbose", "Print each step.")
    options = parser.parse(arguments)
    if len(options.arguments) < 2:
        raise BadRequest("Key prefix and child command must be specified")
    if options.n <= 0:
        raise BadRequest("Lock holder limit must be positive")
    if options.monitor_retry is None:
        options.monitor_retry = MUTEX_RETRIES if options.n == 1 else SEMAPHORE_RETRIES
    if options.monitor_retry < 0:
        raise BadRequest("Number for 'monitor-retry' must be >= 0")
    options.timeout = options.timeout or getattr(options, "try")
    if options.timeout < 0:
        raise BadRequest("Timeout must be positive")
    options.stale = False  # a lock is read from the leader
    return options


def _print_step(text: str) -> None:
    with suppress(OSError):  # a closed output must not stop the child
        print_line(text)
        sys.stdout.flush()


class Signals:
    """A context manager that turns signals into events. SIGHUP stays ignored if ``nohup`` has disabled it."""

    def __init__(self, events: Events) -> None:
        self._events = events
        self._may_exit = False
        self.stopped_at: float | None = None
        """When the first stop signal arrived."""

    def __enter__(self) -> Self:
        numbers = [
            number for number in STOP_SIGNALS + FORWARDED_SIGNALS if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN
        ]
        self._previous_handlers = {number: signal.signal(number, self._handle) for number in numbers}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)

    def allow_exit(self) -> None:
        """Lets a second signal terminate this process immediately from now on, in case the agent hangs. The session then expires
        automatically."""
        self._may_exit = True

    def _handle(self, number: int, _: object) -> None:
        if number in FORWARDED_SIGNALS:
            self._events.put(number)
        elif self.stopped_at is None:
            self.stopped_at = time.monotonic()
            self._events.put(Event.STOP)
        elif self._may_exit and time.monotonic() > self.stopped_at + DUPLICATE_SIGNAL_WINDOW_S:
            self.__exit__()
            signal.raise_signal(number)


def _in_thread(work: Callable[..., None], *arguments: object) -> None:
    """Runs ``work`` in a daemon thread."""
    threading.Thread(target=work, args=arguments, name=work.__name__, daemon=True).start()


def _set_up(api: Api, options: Namespace, log: VerboseLog) -> tuple[Session, Lock]:
    prefix, *command = options.arguments
    store = KeyStore(api)
    name = options.name or f"Consul lock for '{' '.join(command)}' at '{prefix}'"
    if options.n == 1:
        log(f"Setting up lock at path: {key_under(prefix, '.lock')}")
    else:
        log(f"Setting up semaphore (limit {options.n}) at prefix: {prefix.removeprefix('/')}")
        if not key_under(prefix, ""):
            raise BadRequest("Lock setup failed: missing prefix")
    log("Attempting lock acquisition")
    if options.n == 1:
        session = Session.create(api, name, Mutex.behavior)
        return session, Mutex(store, prefix, session.id, options.monitor_retry)
    session = Session.create(api, name, Semaphore.behavior)
    return session, Semaphore(store, prefix, session.id, options.n, options.monitor_retry)


class Renewal:
    """Renews the session in a thread.

    No other holder can get the lock before ``safe_until``, which each successful renewal extends. ``requested_at`` is when the session was
    requested.
    """

    def __init__(self, session: Session, requested_at: float, events: Events) -> None:
        self._session = session
        self.safe_until = requested_at + TTL_S
        self._is_stopped = False
        _in_thread(self._renew_periodically, requested_at, events)

    def stop(self) -> None:
        self._is_stopped = True

    def catch_up(self) -> None:
        """Renews the session if that is overdue, as after an outage."""
        if self.safe_until - time.monotonic() < TTL_S - RENEW_INTERVAL_S:
            self._renew()

    def _renew(self) -> None:
        requested_at = time.monotonic()
        self._session.renew()
        self.safe_until = max(self.safe_until, requested_at + TTL_S)

    def _renew_periodically(self, requested_at: float, events: Events) -> None:
        pause_s = RENEW_INTERVAL_S
        while True:
            time.sleep(max(0.0, requested_at + pause_s - time.monotonic()))
            if self._is_stopped:
                return
            requested_at, pause_s = time.monotonic(), RENEW_INTERVAL_S
            try:
                self._renew()
            except RostraError as error:
                if isinstance(error, Refused) and error.code == NOT_FOUND:
                    events.put(Event.LOST)
                    return
                pause_s = RETRY_S


def _acquire_and_watch(lock: Lock, renewal: Renewal, events: Events) -> None:
    try:
        lock.acquire(on_wait=lambda: events.put(Event.BUSY))
        renewal.catch_up()
        events.put(Event.HELD)
        lock.wait_until_lost()
        events.put(Event.LOST)
    except RostraError as error:
        events.put(error)


def _wait_for_lock(events: Events, timeout_s: float) -> str:
    """Waits for the lock. Returns why it could not be acquired, or an empty string on success.

    The timeout applies only after an attempt has found the lock busy.
    """
    deadline = time.monotonic() + timeout_s
    has_deadline = False
    while True:
        try:
            event = events.get(timeout=max(0.0, deadline - time.monotonic()) if has_deadline else None)
        except Empty:
            event = Event.STOP
        if event is Event.BUSY:
            has_deadline = timeout_s > 0
        if event is Event.HELD:
            return ""
        if event is Event.LOST:
            return "Lock acquisition failed: the session was invalidated"
        if event is Event.STOP:
            return "Shutdown triggered or timeout during lock acquisition"
        if isinstance(event, RostraError):
            return f"Lock acquisition failed: {event}"


def _run(options: Namespace, events: Events, renewal: Renewal, signals: Signals, log: VerboseLog) -> int:
    """Runs the child until it exits or must be stopped. Returns the exit code of this command."""
    log("Starting handler")
    command = command_line(options.arguments[1:], in_shell=options.shell)
    failed = exits.CHILD_FAILED if options.child_exit_code else exits.OK
    try:
        child = Child(command, {"CONSUL_LOCK_HELD": "true"}, stdin=None if options.pass_stdin else subprocess.DEVNULL)
    except OSError as error:
        log("Child terminated, releasing lock")
        print_error(f"Error starting handler: {command[0]}: {reason_of(error)}")
        return failed
    with child:
        _in_thread(_report_exit, child, events)
        event = _wait_for_final_event(child, events, renewal)
        if event is Event.CHILD_EXITED and signals.stopped_at is not None:  # Ctrl-C reaches both processes, and the child exited first
            event = Event.STOP
        if event is Event.CHILD_EXITED:
            log("Child terminated, releasing lock")
        else:
            log("Lock lost, killing child" if event is Event.LOST else "Shutdown triggered, killing child")
            _terminate(child, log)
        code = child.wait()
    if code:
        how = f"exit status {code}" if code > 0 else f"signal: {(signal.strsignal(-code) or str(-code)).lower()}"
        print_error(f"Error running handler: {how}")
    elif event is Event.LOST:
        print_error("Error running handler: terminated because the lock was lost")
    return failed if event is Event.LOST or (event is Event.CHILD_EXITED and code) else exits.OK


def _report_exit(child: Child, events: Events) -> None:
    child.wait()
    events.put(Event.CHILD_EXITED)


def _wait_for_final_event(child: Child, events: Events, renewal: Renewal) -> Event:
    """Waits until the child exits or must be stopped, and forwards signals to it in the meantime."""
    while True:
        try:
            event = events.get(timeout=max(0.0, renewal.safe_until - time.monotonic()))
        except Empty:
            if time.monotonic() >= renewal.safe_until:
                return Event.LOST
            continue
        if isinstance(event, Event):
            return event
        if isinstance(event, RostraError):  # it is unknown whether the lock is still held
            return Event.LOST
        child.send(event)


def _terminate(child: Child, log: VerboseLog) -> None:
    log(f"Terminating child pid {child.pid}")
    if child.terminate():
        log("Child terminated")
        return
    log(f"Child did not exit after grace period of {GRACE_S:g}s")
    log(f"Killing child pid {child.pid}")


def _abandon_acquisition(lock: Lock, session: Session) -> None:
    """Cleans up after an unsuccessful wait. It also releases the lock, which may have been acquired at the last moment."""
    with suppress(RostraError):
        lock.release()
        if lock.was_held:
            lock.clean_up()
    with suppress(RostraError):
        session.destroy()


def _release(lock: Lock, session: Session, log: VerboseLog) -> int:
    try:
        lock.release()
        log("Cleanup succeeded" if lock.clean_up() else "Cleanup aborted, lock in use")
        session.destroy()
    except RostraError as error:
        print_error(f"Lock release failed: {error}")
        return exits.FAILED
    return exits.OK
