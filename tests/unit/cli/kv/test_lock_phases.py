"""``rostra lock`` at every phase of its timers, on a virtual clock. Its threads run one at a time, and wait in the event loop."""

import asyncio
import signal
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from queue import Empty, SimpleQueue
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlencode

import pytest

from rostra.cli import exits
from rostra.cli.commands import lock
from rostra.cli.http_api import TIMEOUT_S, Api, ApiResponse, Refused
from rostra.cli.kv import lock_recipe
from rostra.cli.kv.lock_recipe import Mutex, Semaphore
from rostra.cli.processes.child import GRACE_S
from rostra.errors import RostraError, Unavailable
from tests.unit.client.virtual_agent import VirtualAgent, now, sweep

KEY = "l/.lock"
FLAGS = {1: Mutex.FLAGS, 2: Semaphore.FLAGS}
pytestmark = [pytest.mark.ci, pytest.mark.parametrize("limit", [1, 2])]


class Machine:
    """Runs the command with a program that works for ``work_s``. ``times`` are its start and its end."""

    def __init__(self, patch: pytest.MonkeyPatch, work_s: float) -> None:
        self.agent = VirtualAgent()
        self.times: list[float] = []
        self.had_session_at_end = False
        self.handlers: dict[int, Any] = {}
        self._loop = asyncio.get_running_loop()
        self._waits: SimpleQueue[Any] = SimpleQueue()
        self._tasks: list[asyncio.Task[None]] = []
        self._work_s = work_s
        time = SimpleNamespace(monotonic=self._loop.time, sleep=lambda seconds: self.wait(lambda: asyncio.sleep(seconds)))
        signals = SimpleNamespace(**{**vars(signal), "signal": self.handlers.__setitem__})
        ours = {"time": time, "signal": signals, "_in_thread": self._start, "SimpleQueue": lambda: Events(self), "Child": self._child}
        for name, value in ours.items():
            patch.setattr(lock, name, value)
        patch.setattr(lock_recipe, "time", time)
        patch.setattr(lock_recipe, "threading", SimpleNamespace(Lock=lambda: Mutual(self)), raising=False)
        patch.setattr(Api, "request", lambda _, *words, **more: self.wait(lambda: self._ask(*words, **more)))

    async def run(self, *flags: str) -> int:
        """The exit code. As at the end of a process, the other threads do nothing more."""
        codes = []

        def main() -> None:
            try:
                codes.append(lock.run(["-child-exit-code", *flags, "l", "work"]))
            except RostraError:
                codes.append(exits.FAILED)

        await self._drive(main)
        for task in self._tasks:
            task.cancel()
        await asyncio.sleep(1)
        return codes[0]

    def wait(self, work: Callable[[], Awaitable[Any]]) -> Any:
        """Called by a thread: lets the event loop go on until the work is done."""
        outcomes: SimpleQueue[Any] = SimpleQueue()
        self._waits.put((work, outcomes))
        if isinstance(outcome := outcomes.get(), BaseException):
            raise outcome
        return outcome

    def _start(self, work: Callable[..., None], *arguments: object) -> None:
        self._tasks.append(self._loop.create_task(self._drive(lambda: work(*arguments))))

    async def _drive(self, work: Callable[[], None]) -> None:
        def whole() -> None:
            try:
                with suppress(asyncio.CancelledError):
                    work()
            finally:
                self._waits.put(None)

        threading.Thread(target=whole, daemon=True).start()
        while wait := self._waits.get():
            try:
                wait[1].put(await wait[0]())
            except (Exception, asyncio.CancelledError) as error:
                wait[1].put(error)

    async def _ask(self, method, path, doing, query=None, body=None, *, accepted=(200,), timeout_s=TIMEOUT_S, hints=True) -> ApiResponse:
        try:
            async with asyncio.timeout(timeout_s):
                response = await self.agent.ask(method, f"{path}?{urlencode(query or {})}", body or b"")
        except OSError:
            raise Unavailable(doing) from None
        if response.status not in accepted:
            raise Refused(doing, response.status, "")
        return ApiResponse(response.status, response.headers, response.body)

    def _child(self, *_: object, **__: object) -> Program:
        return Program(self, self._loop, self._work_s)


class Events:
    """A fake of ``SimpleQueue``."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._queue: asyncio.Queue[object] = asyncio.Queue()
        self.put = self._queue.put_nowait

    def get(self, timeout: float | None) -> object:
        async def get() -> object:
            with suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    return await self._queue.get()
            raise Empty

        return self._machine.wait(get)


class Mutual:
    """A fake of ``threading.Lock``."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._lock = asyncio.Lock()

    def __enter__(self) -> None:
        self._machine.wait(self._lock.acquire)

    def __exit__(self, *_: object) -> None:
        self._lock.release()


class Program:
    """A fake of ``Child``. It exits with 0, also when it is ended."""

    pid = 1

    def __init__(self, machine: Machine, loop: asyncio.AbstractEventLoop, work_s: float) -> None:
        self._machine = machine
        self._loop = loop
        self._ended = asyncio.Event()
        machine.times.append(loop.time())
        loop.call_later(work_s, self.terminate)

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        pass

    def wait(self, *_: object) -> int:
        self._machine.wait(self._ended.wait)
        return 0

    def terminate(self, *_: object) -> bool:
        if not self._ended.is_set():
            self._machine.times.append(self._loop.time())
            self._machine.had_session_at_end = bool(self._machine.agent.sessions)
            self._ended.set()
        return True


def has_worked(machine: Machine, seconds: float) -> bool:
    return len(machine.times) == 2 and machine.times[1] - machine.times[0] == pytest.approx(seconds)


def test_no_hand_over_loses_the_lock(monkeypatch: pytest.MonkeyPatch, limit: int) -> None:
    async def is_whole(phase: float) -> bool:
        machine = Machine(monkeypatch, 16)
        asyncio.get_running_loop().call_later(phase, machine.agent.hold(KEY, FLAGS[limit], limit))
        return await machine.run(f"-n={limit}") == exits.OK and has_worked(machine, 16)

    assert sweep(is_whole, 16, 100).count(False) == 0


@pytest.mark.parametrize(("outage", "seconds"), [("frozen", 12), ("refusing", 2.9)])
def test_the_program_survives_an_outage(monkeypatch: pytest.MonkeyPatch, limit: int, outage: str, seconds: float) -> None:
    """An agent that refuses connections is given ``-monitor-retry`` seconds."""

    async def is_whole(phase: float) -> bool:
        machine = Machine(monkeypatch, 25)
        asyncio.get_running_loop().call_later(1 + phase, machine.agent.outage.begin, outage, seconds)
        return await machine.run(f"-n={limit}") == exits.OK and has_worked(machine, 25)

    assert sweep(is_whole, 7.5, 50).count(False) == 0


def test_only_a_mutex_survives_a_slow_restart_of_its_agent(monkeypatch: pytest.MonkeyPatch, limit: int) -> None:
    async def is_whole(phase: float) -> bool:
        machine = Machine(monkeypatch, 25)
        asyncio.get_running_loop().call_later(1 + phase, refuse, machine, 7.9)
        return await machine.run(f"-n={limit}") == exits.OK and has_worked(machine, 25)

    assert set(sweep(is_whole, 2.5, 10)) == {limit == 1}


def test_the_program_can_be_killed_within_the_lock_delay_of_an_agent_that_left(monkeypatch: pytest.MonkeyPatch, limit: int) -> None:
    async def is_in_time(phase: float) -> bool:
        machine = Machine(monkeypatch, 100)
        left_at = now() + 1 + phase
        asyncio.get_running_loop().call_at(left_at, refuse, machine, 100)
        return await machine.run(f"-n={limit}") != exits.OK and now() + GRACE_S < left_at + 15

    assert all(sweep(is_in_time, 2.5, 10))


def refuse(machine: Machine, seconds: float) -> None:
    """The agent stops. A write ends its waiting reads."""
    machine.agent.outage.begin("refusing", seconds)
    machine.agent.hold("other", 0)


def test_a_program_that_starts_after_renewals_were_lost_has_the_whole_time(monkeypatch: pytest.MonkeyPatch, limit: int) -> None:
    async def is_whole(phase: float) -> bool:
        machine = Machine(monkeypatch, 16)
        free_at = now() + 13 + phase
        asyncio.get_running_loop().call_at(free_at, machine.agent.hold(KEY, FLAGS[limit], limit))
        machine.agent.delay = lambda target: 60 if "renew" in target and now() < free_at else 0
        return await machine.run(f"-n={limit}") == exits.OK and has_worked(machine, 16)

    assert sweep(is_whole, 1.9, 20).count(False) == 0


def test_the_program_is_ended_before_its_session_can_end(monkeypatch: pytest.MonkeyPatch, limit: int) -> None:
    async def is_in_time(phase: float) -> bool:
        machine = Machine(monkeypatch, 100)
        asyncio.get_running_loop().call_later(1 + phase, machine.agent.outage.begin, "frozen", 30)
        return await machine.run(f"-n={limit}") == exits.CHILD_FAILED and machine.had_session_at_end

    assert sweep(is_in_time, 7.5, 50).count(False) == 0


@pytest.mark.parametrize("timeout", ["1ns", "1ms", "10ms"])
def test_the_timeout_is_only_for_another_holder(monkeypatch: pytest.MonkeyPatch, limit: int, timeout: str) -> None:
    async def run(_: float) -> None:
        machine = Machine(monkeypatch, 1)
        assert await machine.run(f"-n={limit}", f"-timeout={timeout}") == exits.OK
        assert has_worked(machine, 1)
        machine = Machine(monkeypatch, 1)
        machine.agent.hold(KEY, FLAGS[limit], limit)
        before = dict(machine.agent.keys)
        assert await machine.run(f"-n={limit}", f"-timeout={timeout}") == exits.FAILED
        assert (machine.times, machine.agent.keys, machine.agent.sessions) == ([], before, {})

    sweep(run, 0, 1)


@pytest.mark.parametrize("slow_s", [0.003, 0.05])
@pytest.mark.parametrize("way", ["signal", "timeout"])
def test_giving_up_at_any_moment_leaves_nothing(monkeypatch: pytest.MonkeyPatch, limit: int, slow_s: float, way: str) -> None:
    """The writes that take the lock are slower than other requests."""

    async def leaves_something(phase: float) -> bool:
        machine = Machine(monkeypatch, 0.001)
        agent, later = machine.agent, asyncio.get_running_loop().call_later
        agent.delay = lambda target: slow_s if "acquire" in target or "cas" in target else 0
        if way == "signal":
            for seconds in (0.005 + phase, 0.006 + phase):
                later(seconds, lambda: (machine.handlers[signal.SIGTERM] or (lambda *_: None))(signal.SIGTERM, None))
        else:
            later(1 - phase, agent.hold(KEY, FLAGS[limit], limit))
        await machine.run(f"-n={limit}", "-timeout=1s")
        return bool(agent.sessions or agent.delayed_until or any(key != KEY or record["Session"] for key, record in agent.keys.items()))

    assert sum(sweep(leaves_something, 0.03 + 2 * slow_s, 50)) == 0
