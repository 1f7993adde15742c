"""Only a few of thousands of steps run in one turn of the event loop, and none is lost by waiting."""

import asyncio
from functools import partial

from rostra.common.loop.time_slices import TurnLimit
from rostra.common.rpc.caller import TOKEN
from tests.support.virtual_time import in_virtual_time

STEPS = 4


@in_virtual_time
async def test_only_a_few_steps_run_in_a_turn_but_one_that_is_hurried_does_not_wait() -> None:
    limit, senders = TurnLimit(STEPS), [asyncio.Event() for _ in range(10 * STEPS)]
    for sender in senders:
        limit.run(sender.set)
    limit.run_now(senders[-1].set)
    for turn in range(1, 10):
        assert [sender.is_set() for sender in senders] == [True] * turn * STEPS + [False] * ((10 - turn) * STEPS - 1) + [True]
        await asyncio.sleep(0)
    assert all(sender.is_set() for sender in senders)


@in_virtual_time
async def test_a_step_keeps_one_slot_and_runs_only_while_it_has_one() -> None:
    limit, ran = TurnLimit(1), list[str]()
    first, twice, forgotten, last = (partial(ran.append, name) for name in ("first", "twice", "forgotten", "last"))
    for step in (first, twice, forgotten, last, twice):
        limit.run(step)
    limit.forget(forgotten)
    limit.run_now(first)
    await asyncio.sleep(1.0)
    assert ran == ["first", "twice", "last"]


@in_virtual_time
async def test_a_step_that_waited_acts_for_the_token_of_its_caller() -> None:
    limit, tokens = TurnLimit(1), list[str]()
    steps = {token: lambda: tokens.append(TOKEN.get()) for token in "abc"}
    for token, step in steps.items():
        TOKEN.set(token)
        limit.run(step)
    TOKEN.set("another")
    limit.run_now(steps["c"])
    await asyncio.sleep(1.0)
    assert tokens == ["a", "c", "b"]


@in_virtual_time
async def test_a_step_that_fails_is_reported_and_holds_up_no_other() -> None:
    limit, errors, last = TurnLimit(2), list[type](), asyncio.Event()
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(type(context["exception"])))
    for step in (list, list, [].pop, last.set):
        limit.run(step)
    await last.wait()
    assert errors == [IndexError]
