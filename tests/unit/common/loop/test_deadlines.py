"""Many deadlines under one timer: each is kept, none expires early, and one that is removed never expires."""

import asyncio

from rostra.common.loop.deadlines import TICK_S, Deadlines
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until


async def test_things_expire_in_the_order_of_their_deadlines_and_never_early() -> None:
    loop, fired, times = asyncio.get_running_loop(), list[str](), dict[str, float]()

    def expired(thing: str) -> None:
        fired.append(thing)
        times[thing] = loop.time()

    deadlines: Deadlines[str] = Deadlines(expired)
    begin = loop.time()
    due = {"late": begin + 6 * TICK_S, "early": begin + TICK_S, "between": begin + 3 * TICK_S}
    for thing, deadline in due.items():
        deadlines.add(thing, deadline)
    deadlines.add("gone", begin + 2 * TICK_S)
    deadlines.discard("gone")
    await until(lambda: len(fired) >= 3)
    assert fired == ["early", "between", "late"]
    assert all(times[thing] >= deadline for thing, deadline in due.items())


async def test_one_that_expires_may_take_others_away_and_add_more() -> None:
    fired: list[str] = []

    def expired(thing: str) -> None:
        fired.append(thing)
        if thing == "first":
            deadlines.discard("second")
            deadlines.add("third", 0.0)

    deadlines: Deadlines[str] = Deadlines(expired)
    now = asyncio.get_running_loop().time()
    deadlines.add("first", now)
    deadlines.add("second", now)
    await until(lambda: len(fired) >= 2)
    assert fired == ["first", "third"]


async def test_nothing_expires_after_clear() -> None:
    fired: list[str] = []
    deadlines: Deadlines[str] = Deadlines(fired.append)
    deadlines.add("a", 0.0)
    deadlines.clear()
    deadlines.add("b", 0.0)
    await until(lambda: len(fired) >= 1)
    assert fired == ["b"]


@in_virtual_time
async def test_a_later_deadline_from_a_callback_delays_no_earlier_one() -> None:
    now, fired = asyncio.get_running_loop().time(), list[str]()

    def expired(thing: str) -> None:
        fired.append(thing)
        deadlines.add("late", now + 600)

    deadlines: Deadlines[str] = Deadlines(expired)
    deadlines.add("first", now + 1)
    deadlines.add("second", now + 2)
    await asyncio.sleep(3)
    assert fired == ["first", "second"]
