"""Who waits for whom at a gRPC port."""

import asyncio

from rostra.common.listener.intake_turns import Turn, Turns
from rostra.errors import UnknownToken
from tests.support.virtual_time import in_virtual_time


class SlowSenders:
    async def look_up(self, secret):
        await asyncio.sleep(3)
        if secret != "valid":
            raise UnknownToken
        return True


async def admitted(turns, peer, secret=""):
    """Returns the turn, or None if the call has to wait."""
    turn = Turn()
    try:
        await asyncio.wait_for(turns.take(turn, secret, peer), 60)
    except TimeoutError:
        return turn.release()
    return turn


@in_virtual_time
async def test_invented_tokens_give_a_host_only_one_of_the_two_turns():
    turns = Turns(SlowSenders())
    first = await admitted(turns, "10.0.0.1:1", "invented")
    assert not await admitted(turns, "10.0.0.1:2", "another")
    assert await admitted(turns, "10.0.0.2:1")
    assert not await admitted(turns, "10.0.0.3:1")
    first.release()
    assert await admitted(turns, "10.0.0.3:1")


@in_virtual_time
async def test_a_valid_token_leaves_the_queue_however_long_its_lookup_takes():
    turns = Turns(SlowSenders())
    held = [await admitted(turns, f"10.0.0.{host}:1") for host in (1, 2)]
    assert all(held)
    assert ((await admitted(turns, "10.0.0.3:1", "valid")).held, turns.waiting) == ([], 0)
