"""The errors of a join attempt, as the agent log shows them."""

import random

from rostra.gossip.joining import JoinResult, join_once


async def test_a_failed_join_names_each_address_once() -> None:
    async def join(addresses):
        return [JoinResult(each, f"{'[::1]' if each == '::1' else '127.0.0.1'}:8301: refused") for each in addresses]

    problems = await join_once(["127.0.0.1:8301", "127.0.0.1", "::1", "s1"], join, "lan", random.Random(0))
    assert problems == "127.0.0.1:8301: refused; [::1]:8301: refused; s1: 127.0.0.1:8301: refused"
