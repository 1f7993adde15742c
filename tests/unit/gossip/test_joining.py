"""The errors of a join attempt, as the agent log shows them."""

import random

import pytest

from rostra.gossip.joining import JoinResult, join_once, resolve


async def test_a_failed_join_names_each_address_once() -> None:
    async def join(addresses):
        return [JoinResult(each, f"{'[::1]' if each == '::1' else '127.0.0.1'}:8301: refused") for each in addresses]

    problems = await join_once(["127.0.0.1:8301", "127.0.0.1", "::1", "s1"], join, "lan", random.Random(0))
    assert problems == "127.0.0.1:8301: refused; [::1]:8301: refused; s1: 127.0.0.1:8301: refused"


@pytest.mark.parametrize(
    ("text", "address"), [("s1/127.0.0.2:9301", "127.0.0.2:9301"), ("s1.dc1/127.0.0.2", "127.0.0.2:8301"), ("s1/[::1]:9301", "[::1]:9301")]
)
async def test_an_address_may_start_with_a_node_name(text: str, address: str) -> None:
    assert [*map(str, await resolve(text, 8301))] == [address]
