"""A state that is replaced or given up is freed over many turns of the event loop."""

import asyncio
import sys
from collections.abc import Callable
from itertools import pairwise

import pytest
from msgspec.structs import replace

from rostra.catalog.backup.backup import compress_frames
from rostra.catalog.driver.discarded import OBJECTS_PER_STEP, Discarded
from rostra.catalog.store.store import Store
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Node, RestorePart

from ..conftest import World
from ..helpers import Book, save

pytestmark = pytest.mark.ci

NODES = 1000
FIRST = RestorePart(b"r" * 16, 0, compress_frames(b""), last=False)


@pytest.fixture(autouse=True)
def one_step_in_a_slice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time_slices.TimeSlice, "is_over", lambda self: True)


async def most_freed_in_a_turn(count_left: Callable[[], int]) -> int:
    left = [NODES]
    async with asyncio.timeout(60):
        while left[-1]:
            await asyncio.sleep(0)
            left.append(count_left())
    return max(before - after for before, after in pairwise(left))


def fill(store: Store, meta: dict[str, str]) -> None:
    """All nodes refer to ``meta``, so its references count those that are not freed."""
    for number in range(NODES):
        store.set_node(f"n{number}", Node(f"n{number}", "10.0.0.1", meta=meta))
    store.commit()


@pytest.mark.parametrize("cause", ["restore", "restore given up", "snapshot"])
async def test_few_records_are_freed_in_one_turn(in_process_world: World, cause: str) -> None:
    driver, meta = in_process_world.role.driver, {"a": "b"}
    unused = sys.getrefcount(meta)
    in_process_world.consensus.do(FIRST)
    await in_process_world.until(lambda: driver.state.staging is not None)
    fill(driver.state.staging.store if cause == "restore given up" else driver.state.store, meta)
    if cause == "snapshot":
        in_process_world.consensus.down = True
        in_process_world.consensus.break_streams()
        await in_process_world.until(lambda: not driver.attached)
        book = Book()
        book.register("a")
        book.register("b")
        in_process_world.consensus.commit()
        in_process_world.consensus.truncate(save(book.state))
        in_process_world.consensus.down = False
    else:
        in_process_world.consensus.do(replace(FIRST, number=1 if cause == "restore" else 7, last=True))
    assert await most_freed_in_a_turn(lambda: sys.getrefcount(meta) - unused) <= OBJECTS_PER_STEP


async def test_a_store_that_a_reader_still_uses_is_freed_in_steps_afterwards() -> None:
    store, meta = Store(), {"a": "b"}
    unused = sys.getrefcount(meta)
    fill(store, meta)
    Discarded().release(store)
    for _ in range(NODES):
        await asyncio.sleep(0)
    assert len(list(store.nodes)) == NODES
    del store
    assert await most_freed_in_a_turn(lambda: sys.getrefcount(meta) - unused) <= OBJECTS_PER_STEP
