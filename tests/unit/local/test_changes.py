"""A change is durable before it is in force, or it has never been."""

import asyncio
import threading
from collections.abc import AsyncIterator, Mapping

import pytest

from rostra.common.model.catalog import Node, Service
from rostra.common.telemetry import troubles
from rostra.errors import BadRequest, Busy, NotFound, RostraError
from rostra.local.changes import MAX_WAITING, Change, Changes
from rostra.local.core import LocalState
from rostra.local.records import Registered
from rostra.local.storage import LocalStore
from tests.support.virtual_time import skip
from tests.support.waiting import until


class Disk(LocalStore):
    """Keeps records in memory; can be held up, and can fail."""

    def __init__(self, records: Mapping[str, Registered] | None = None) -> None:
        super().__init__(None)
        self.records = dict(records or {})
        self.begun = 0
        self.writes = 0
        self.failure = ""
        self.free = threading.Event()
        self.free.set()

    @property
    def is_persistent(self) -> bool:
        return True

    def open(self) -> dict[str, Registered]:
        return dict(self.records)

    def write(self, changes: Mapping[str, Registered | None]) -> None:
        self.begun += 1
        assert self.free.wait(60.0)
        self.writes += 1
        if self.failure:
            raise RostraError(self.failure)
        for key, record in changes.items():
            if record is None:
                del self.records[key]
            else:
                self.records[key] = record


class Bench:
    """A state, a disk, and the changes between them."""

    def __init__(self) -> None:
        self.state = LocalState(Node("n1", "127.0.0.1"))
        self.disk = Disk()
        self.applied: list[list[str]] = []
        self.changes = Changes(self.state, self.disk, self._note)
        self.changes.open(lambda state, kept, now: None)

    def _note(self) -> set[str]:
        self.applied.append(list(self.state.services()))
        return self.state.take_changes()


@pytest.fixture
async def bench() -> AsyncIterator[Bench]:
    bench = Bench()
    runner = asyncio.create_task(bench.changes.run())
    yield bench
    bench.disk.free.set()
    runner.cancel()
    await asyncio.wait([runner])
    bench.changes.close()


def add(name: str, port: int = 0) -> Change:
    return lambda state, now: state.register_service(Service(name, name, port=port), now=now)


def remove(name: str) -> Change:
    return lambda state, now: state.deregister_service(name, now)


async def test_a_change_is_on_disk_when_it_is_acknowledged(bench: Bench) -> None:
    await bench.changes.apply(add("web"))
    assert list(bench.disk.records) == ["service\0web"]
    await bench.changes.apply(remove("web"))
    assert (bench.disk.records, bench.state.services()) == ({}, {})


async def test_a_change_is_not_in_force_before_it_is_on_disk(bench: Bench) -> None:
    bench.disk.free.clear()
    change = asyncio.create_task(bench.changes.apply(add("web")))
    for _ in range(20):
        await asyncio.sleep(0)
    assert (bench.state.services(), change.done()) == ({}, False)
    bench.disk.free.set()
    await change
    assert list(bench.state.services()) == ["web"]


async def test_a_change_that_cannot_be_kept_has_never_been(bench: Bench) -> None:
    await bench.changes.apply(add("web"))
    applied = len(bench.applied)
    bench.disk.failure = "the disk is full"
    for change in (add("new"), add("web", 81)):
        with pytest.raises(RostraError, match="the disk is full"):
            await bench.changes.apply(change)
    assert (list(bench.state.services()), bench.state.services()["web"].port, len(bench.applied)) == (["web"], 0, applied)
    bench.disk.failure = ""
    await bench.changes.apply(add("new"))
    assert sorted(bench.disk.records) == ["service\0new", "service\0web"]


def maintain(service_id: str) -> Change:
    return lambda state, now: state.set_maintenance(service_id, enable=True, reason="", now=now)


async def test_removals_and_maintenance_take_effect_on_a_full_disk_and_are_stored_later(bench: Bench) -> None:
    await bench.changes.apply(add("web"))
    bench.disk.failure = "the disk is full"
    batch = (add("new"), maintain("new"), remove("web"), maintain(""))
    results = await asyncio.gather(*map(bench.changes.apply, batch), return_exceptions=True)
    assert [type(result) for result in results] == [RostraError, NotFound, set, set]
    assert (list(bench.state.services()), list(bench.state.checks())) == ([], ["_node_maintenance"])
    assert "unstored" in [each.kind for each in troubles.active()]
    bench.disk.failure = ""
    await skip(1)
    await until(lambda: "unstored" not in [each.kind for each in troubles.active()])
    assert list(bench.disk.records) == ["check\0_node_maintenance"]


async def test_a_deferred_removal_does_not_undo_a_later_registration(bench: Bench) -> None:
    await bench.changes.apply(add("web"))
    bench.disk.failure = "the disk is full"
    await bench.changes.apply(remove("web"))
    await bench.changes.apply(add("web"))
    bench.disk.failure = ""
    await bench.changes.apply(add("other"))
    assert sorted(bench.disk.records) == ["service\0other", "service\0web"]


async def test_a_change_that_is_refused_touches_neither_disk_nor_state(bench: Bench) -> None:
    with pytest.raises(NotFound):
        await bench.changes.apply(remove("web"))
    with pytest.raises(BadRequest):
        await bench.changes.apply(add(""))
    assert (bench.disk.writes, bench.state.services()) == (0, {})


async def test_those_that_wait_go_to_disk_together_and_one_that_is_refused_holds_up_none(bench: Bench) -> None:
    bench.disk.free.clear()
    first = asyncio.create_task(bench.changes.apply(add("first")))
    await until(lambda: bench.disk.begun == 1)
    rest = [asyncio.create_task(bench.changes.apply(change)) for change in (add("a"), remove("nothing"), add("b"), add("a", 7))]
    await until(lambda: len(bench.changes._waiting) == 4)
    bench.disk.free.set()
    results = await asyncio.gather(first, *rest, return_exceptions=True)
    assert [type(result) for result in results] == [set, set, NotFound, set, set]
    assert results[1] == {"service\0a"}
    assert bench.disk.writes == 2
    assert (sorted(bench.disk.records), bench.state.services()["a"].port) == (["service\0a", "service\0b", "service\0first"], 7)


@pytest.mark.ci
async def test_more_than_may_wait_are_refused(bench: Bench) -> None:
    bench.disk.free.clear()
    first = asyncio.create_task(bench.changes.apply(add("first")))
    await until(lambda: bench.disk.begun == 1)
    waiting = [asyncio.create_task(bench.changes.apply(add(f"s{number}"))) for number in range(MAX_WAITING)]
    await until(lambda: len(bench.changes._waiting) == MAX_WAITING)
    with pytest.raises(Busy):
        await bench.changes.apply(add("one too many"))
    bench.disk.free.set()
    await asyncio.gather(first, *waiting)
    assert len(bench.state.services()) == MAX_WAITING + 1


async def test_a_caller_who_has_gone_disturbs_nobody(bench: Bench) -> None:
    bench.disk.free.clear()
    gone = asyncio.create_task(bench.changes.apply(add("gone")))
    await until(lambda: bench.disk.begun == 1)
    gone.cancel()
    other = asyncio.create_task(bench.changes.apply(add("other")))
    bench.disk.free.set()
    await other
    assert list(bench.state.services()) == ["gone", "other"]


async def test_what_was_kept_and_is_not_wanted_any_more_is_removed_at_the_start() -> None:
    state = LocalState(Node("n1", "127.0.0.1"))
    disk = Disk({"service\0a": Registered(Service("a", "a")), "service\0b": Registered(Service("b", "b"))})

    def take(state: LocalState, kept: dict[str, Registered], now: float) -> None:
        state.restore([entry for record in kept.values() if isinstance(entry := record.entry, Service) and entry.id == "a"], [], now)

    Changes(state, disk, state.take_changes).open(take)
    assert (list(disk.records), list(state.services()), disk.writes) == (["service\0a"], ["a"], 1)
