"""A candidate at every phase of its timers, on a virtual clock. Its session ends after exactly its time to live."""

import asyncio

import pytest

from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb
from rostra.common.model.sessions import Session
from rostra.errors import Conflict, NoLeader, NotFound
from rostra.views.elections.candidate import Candidate
from tests.unit.client.virtual_agent import OUTAGES, WAY_S, Outage, now, sweep

pytestmark = pytest.mark.ci

TTL_S, HOLD_S = 15, 7
SESSION = Session("mine", "a", ttl=f"{TTL_S}s")


class Cluster:
    """One key, one session and its candidate. ``reported`` has each change of ``leads`` with its time."""

    def __init__(self, holder: str = "", *, created_before_s: float = 0.0, lock_s: float = WAY_S) -> None:
        self.record = KeyValue(b"k", b"", 0, holder, 1, 1, 1)
        self.sessions = {"mine"}
        self.ends_at = now() - created_before_s + TTL_S
        self.is_delayed = False
        self.outage = Outage()
        self.reported: list[tuple[bool, float]] = []
        self._lock_s = lock_s
        self._changed = asyncio.Event()
        self._writes: list[asyncio.Task[None]] = []
        self.candidate = Candidate(self, SESSION, b"k", b"me")
        self.stream = asyncio.create_task(self._listen())

    def set_holder(self, holder: str, value: bytes = b"") -> None:
        self.record = KeyValue(b"k", value, 0, holder, 1, 1, 1)
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_change(self, known: KeyValue, session: Session) -> None:
        await self._changed.wait()

    async def _listen(self) -> None:
        async for standing in self.candidate.run():
            if standing.leads != (bool(self.reported) and self.reported[-1][0]):
                self.reported.append((standing.leads, now()))

    async def _reach(self, seconds: float) -> None:
        try:
            async with asyncio.timeout(HOLD_S):
                await asyncio.sleep(seconds)
                await self.outage.passed()
        except OSError:
            raise NoLeader from None

    async def renew_session(self, session: str) -> Session:
        await self._reach(WAY_S)
        if now() >= self.ends_at:
            raise NotFound("the session was invalidated")
        self.ends_at = now() + TTL_S
        return SESSION

    async def destroy_session(self, session: str) -> None:
        await self.write(None)

    async def write(self, command: object) -> None:
        self._writes.append(asyncio.create_task(self._apply(command)))
        self._writes[-1].add_done_callback(lambda done: done.cancelled() or done.exception())
        await asyncio.shield(self._writes[-1])

    async def _apply(self, command: object) -> None:
        verb = command.verb if isinstance(command, KeyOperation) else None
        await self._reach(self._lock_s if verb is KeyVerb.LOCK else WAY_S)
        is_held = self.record.session == "mine"
        if verb is None:
            self.sessions.clear()
            self.is_delayed = is_held
        elif verb is KeyVerb.LOCK and self.sessions and (is_held or not self.record.session):
            self.set_holder("mine", command.value)
        elif verb is KeyVerb.UNLOCK and is_held:
            self.set_holder("")
        else:
            raise Conflict("refused")


def test_no_hand_over_ends_the_lead() -> None:
    async def hand_over(phase: float) -> list[bool]:
        cluster = Cluster("other")
        await asyncio.sleep(phase)
        cluster.set_holder("")
        await asyncio.sleep(20)
        return [leads for leads, _ in cluster.reported]

    assert sum(reported != [True] for reported in sweep(hand_over, 5, 200)) == 0


@pytest.mark.parametrize("outage", OUTAGES)
def test_the_lead_survives_an_outage_of_nine_seconds(outage: str) -> None:
    async def changes(phase: float) -> int:
        cluster = Cluster()
        await asyncio.sleep(1 + phase)
        cluster.outage.begin(outage, 9)
        await asyncio.sleep(25)
        return len(cluster.reported)

    assert sum(count != 1 for count in sweep(changes, 5, 100)) == 0


def test_the_leader_is_notified_in_time_while_its_new_value_cannot_be_written() -> None:
    async def is_late(phase: float) -> bool:
        cluster = Cluster()
        await asyncio.sleep(1 + phase)
        cluster.outage.begin("frozen", 60)
        cluster.candidate.set_value(b"new")
        await asyncio.sleep(30)
        return cluster.reported[1][1] > cluster.ends_at

    assert sum(sweep(is_late, 5, 100)) == 0


def test_the_leader_is_notified_in_time_if_its_server_heard_late_of_the_session() -> None:
    async def is_late(phase: float) -> bool:
        cluster = Cluster(created_before_s=phase)
        await asyncio.sleep(1)
        cluster.outage.begin("refusing", 60)
        await asyncio.sleep(30)
        return cluster.reported[1][1] > cluster.ends_at

    assert sum(sweep(is_late, HOLD_S, 20)) == 0


@pytest.mark.parametrize("lock_s", [0.003, 0.05])
@pytest.mark.parametrize("is_broken", [False, True])
def test_only_a_broken_stream_of_a_leader_delays_the_lock(lock_s: float, is_broken: bool) -> None:
    async def is_wrong(phase: float) -> bool:
        cluster = Cluster(lock_s=lock_s)
        await asyncio.sleep(phase)
        if is_broken:
            cluster.stream.cancel()
        else:
            cluster.candidate.leave()
        await asyncio.wait([cluster.stream])
        await cluster.candidate.end()
        await asyncio.sleep(1)
        return bool(cluster.sessions) or cluster.is_delayed != (is_broken and bool(cluster.reported))

    assert sum(sweep(is_wrong, 0.005 + lock_s, 100)) == 0
