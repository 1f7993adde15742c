"""Locks, heartbeats and registrations at every phase of their timers, on a virtual clock."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, suppress
from itertools import pairwise

import pytest

from rostra.catalog.discovery.applications import report_interval_s
from rostra.client import Client, LockLost, LockTaken, NotReachable, Service, sync
from rostra.client.connection import Connection
from rostra.client.locks import LOCK_FLAGS, Lock
from rostra.client.pool import CONNECTIONS_MAX
from rostra.client.serving.presence import Presence
from rostra.client.serving.registration import Registration
from rostra.client.stream import registered
from tests.support.sizes import sized

from .virtual_agent import OUTAGES, WAY_S, Outage, VirtualAgent, VirtualConnection, now, sweep

pytestmark = pytest.mark.ci

type Connect = Callable[[], tuple[VirtualAgent, Client]]


@pytest.fixture
def connect(monkeypatch: pytest.MonkeyPatch) -> Connect:
    agents: list[VirtualAgent] = []

    async def open_connection(*_: object) -> VirtualConnection:
        return VirtualConnection(agents[0])

    def connect() -> tuple[VirtualAgent, Client]:
        agents[:] = [VirtualAgent()]
        return agents[0], Client()

    monkeypatch.setattr(Connection, "open", open_connection)
    return connect


async def is_lost(lock: Lock, work_s: float, at_first: Callable[[], object] = lambda: None) -> bool:
    try:
        async with lock:
            at_first()
            await asyncio.sleep(work_s)
    except LockLost:
        return True
    return False


def later(seconds: float, call: Callable[..., object], *arguments: object) -> None:
    asyncio.get_running_loop().call_later(seconds, call, *arguments)


@pytest.mark.parametrize(("kind", "count"), [("lock", sized(250, full=1000)), ("election", 100)])
def test_no_hand_over_loses_the_lock(connect: Connect, kind: str, count: int) -> None:
    async def hand_over(phase: float) -> bool:
        agent, client = connect()
        later(phase, agent.hold("k", LOCK_FLAGS))
        return await is_lost(getattr(client, kind)("k"), 16)

    assert sum(sweep(hand_over, 10.0, count)) == 0


@pytest.mark.parametrize("outage", OUTAGES)
@pytest.mark.parametrize(("ttl", "outage_s"), [(15, 12), (10, 8)])
def test_a_lock_survives_an_outage_of_four_fifths_of_its_ttl(connect: Connect, outage: str, ttl: float, outage_s: float) -> None:
    async def work(phase: float) -> bool:
        agent, client = connect()
        later(4.9, agent.hold("k", LOCK_FLAGS))  # it has waited, so its last renewal is old
        return await is_lost(client.lock("k", ttl=ttl), ttl + 7, lambda: later(phase, agent.outage.begin, outage, outage_s))

    assert sum(sweep(work, 5.0, 47)) == 0


@pytest.mark.parametrize("outage", OUTAGES)
def test_the_holder_is_notified_before_its_session_can_end(connect: Connect, outage: str) -> None:
    async def work(phase: float) -> bool:
        agent, client = connect()
        with suppress(LockLost):
            async with client.lock("k", lock_delay=0) as lock:
                later(phase, agent.outage.begin, outage, 60)
                with suppress(asyncio.CancelledError):
                    await asyncio.sleep(60)
                is_in_time = not lock.is_held and bool(agent.sessions)
        return is_in_time

    assert all(sweep(work, 5.0, 50))


def test_renewals_do_not_wait_behind_the_slow_requests_of_the_program(connect: Connect) -> None:
    async def work(_: float) -> None:
        agent, client = connect()
        agent.delay = lambda target: 30 if "slow" in target else 0
        async with client.lock("k"):
            await asyncio.gather(*(client.keys.get("slow", timeout=100) for _ in range(CONNECTIONS_MAX)))

    sweep(work, 0, 1)


def test_a_loss_at_the_end_of_the_block_cancels_nothing_after_it(connect: Connect) -> None:
    async def work(phase: float) -> int:
        agent, client = connect()
        with suppress(LockLost):
            async with client.lock("k"):
                await asyncio.sleep(0.1)
                agent.end_session(*agent.sessions)
                await asyncio.sleep(WAY_S)
                for _ in range(round(phase)):  # turns of the event loop
                    await asyncio.sleep(0)
        await asyncio.sleep(1)
        return asyncio.current_task().cancelling()

    assert sweep(work, 20, 20) == [0] * 20


@pytest.mark.parametrize("is_taken", [False, True])
def test_a_block_that_blocks_the_event_loop_learns_whether_it_has_lost_the_lock(connect: Connect, is_taken: bool) -> None:
    async def work(_: float) -> bool:
        agent, client = connect()
        lock = client.lock("k")

        def compute() -> None:
            for session in agent.sessions.values():
                session.timer.cancel()  # by default, a cluster waits twice as long
            asyncio.get_running_loop()._virtual.now += 16
            if is_taken:
                agent.hold("k", LOCK_FLAGS)
            assert not lock.is_held

        try:
            async with lock:
                compute()
        except LockLost:
            return True
        return False

    assert sweep(work, 0, 1) == [is_taken]


@pytest.mark.parametrize("cancellations", [1, 3])
@pytest.mark.parametrize("slow_s", [0.003, 0.006, 0.05])
def test_giving_up_at_any_moment_leaves_nothing(connect: Connect, slow_s: float, cancellations: int) -> None:
    """The acquire is slower than the requests after it. Cancel scopes of anyio cancel a task again and again."""

    async def give_up(phase: float) -> object:
        agent, client = connect()
        agent.delay = lambda target: slow_s if "acquire" in target else 0
        task = asyncio.create_task(is_lost(client.lock("k"), 60))
        for number in range(cancellations):
            later(phase + number / 10_000, task.cancel)
        await asyncio.sleep(1)
        return task.cancelled(), agent.keys, agent.sessions, agent.delayed_until

    assert sweep(give_up, 0.03 + slow_s, 100) == [(True, {}, {}, {})] * 100


@pytest.mark.parametrize("outage", OUTAGES)
def test_giving_up_does_not_wait_for_an_agent_that_was_never_reached(connect: Connect, outage: str) -> None:
    async def seconds(_: float) -> float:
        agent, client = connect()
        agent.outage.begin(outage, 60)
        began = now()
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1), client.lock("k"):
                pass
        return now() - began

    assert sweep(seconds, 0, 1) == [pytest.approx(1)]


@pytest.mark.parametrize("wait", [0, 1e-9, 0.001])
def test_the_wait_is_only_for_another_holder(connect: Connect, wait: float) -> None:
    async def work(_: float) -> None:
        agent, client = connect()
        assert not await is_lost(client.lock("k", wait=wait), 0)
        agent.hold("held", LOCK_FLAGS)
        agent.delayed_until["delayed"] = now() + 15
        for key in ("held", "delayed"):
            began = now()
            with pytest.raises(LockTaken):
                await is_lost(client.lock(key, wait=wait), 0)
            assert now() - began < 0.1
        assert not agent.sessions

    sweep(work, 0, 1)


def test_an_interrupt_just_after_the_lock_was_taken_gives_it_back(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    agent, _ = connect()
    run = sync.run

    def interrupted(work: object) -> None:
        monkeypatch.setattr(sync, "run", run)
        run(work)
        raise KeyboardInterrupt

    with sync.Client() as client:
        monkeypatch.setattr(sync, "run", interrupted)
        with pytest.raises(KeyboardInterrupt), client.lock("k"):
            pass
        assert (agent.keys, agent.sessions, agent.delayed_until) == ({}, {}, {})


class Application:
    """An event loop that can be stuck."""

    def __init__(self) -> None:
        self.stuck_until = 0.0

    def call_soon_threadsafe(self, call: Callable[..., None], *arguments: object) -> None:
        later(self.stuck_until - now(), lambda: call(*arguments))


@pytest.mark.parametrize(("trouble", "seconds"), [("frozen", 6.5), ("refusing", 4.5), ("stuck", 6.5)])
def test_heartbeats_come_in_time_around_short_trouble(connect: Connect, trouble: str, seconds: float) -> None:
    async def longest_gap(phase: float) -> float:
        agent, client = connect()
        application, registration = Application(), Registration(Service("web", address="10.0.0.1", port=80))
        presence = Presence.__new__(Presence)  # without its thread
        vars(presence).update(_registration=registration, _application=application, _loop=asyncio.get_running_loop(), _last_warning="")
        presence._registered = asyncio.Event()
        staying = asyncio.create_task(presence._keep_registered(client.agent._http, registration.instance_at([])))
        await asyncio.sleep(1 + phase)
        if trouble == "stuck":
            application.stuck_until = now() + seconds
        else:
            agent.outage.begin(trouble, seconds)
        await asyncio.sleep(20)
        staying.cancel()
        return max(after - before for before, after in pairwise([*agent.heartbeats, now()]))

    assert sum(gap >= 10 for gap in sweep(longest_gap, 10 / 3, 100)) == 0


@pytest.mark.parametrize("outage", OUTAGES)
@pytest.mark.parametrize(("grace", "dead"), [(3, 0), (10, 0), (10, 2)])
def test_a_program_without_an_agent_survives_an_outage_of_nine_tenths_of_its_grace(
    monkeypatch: pytest.MonkeyPatch, outage: str, grace: float, dead: int
) -> None:
    """``dead`` of its servers refuse connections all the time."""

    async def longest_gap(phase: float) -> float:
        trouble, reports = Outage(), []

        class Server:
            def __init__(self, settings: object) -> None:
                self._is_dead = "dead" in settings.address

            @asynccontextmanager
            async def connected(self, timeout_s: float) -> AsyncGenerator[Server]:
                self._timeout_s = timeout_s
                yield self

            async def send(self, program: object, *, is_leaving: bool) -> float:
                try:
                    async with asyncio.timeout(self._timeout_s):
                        await asyncio.sleep(WAY_S)
                        if self._is_dead:
                            raise ConnectionRefusedError
                        await trouble.passed()
                except OSError:
                    raise NotReachable("away") from None
                reports.append(now())
                return report_interval_s(grace)

        monkeypatch.setattr("rostra.client.stream.Server", Server)
        async with registered(Service("web"), ["alive:1", *["dead:1"] * dead], address="10.0.0.1", grace=grace):
            later(phase, trouble.begin, outage, 0.9 * grace)
            await asyncio.sleep(3 * grace)
        return max(after - before for before, after in pairwise(reports))

    assert sum(gap >= grace + report_interval_s(grace) for gap in sweep(longest_gap, grace / 3, 100)) == 0
