"""When a leader has served for long enough to hold a node's silence against it."""

import asyncio
from types import SimpleNamespace

import pytest

from rostra.catalog.cluster.witness import Witness
from tests.support.virtual_time import in_virtual_time


def witness_of(agents):
    members = SimpleNamespace(members=dict.fromkeys(range(agents)), is_current=True, compare_all=lambda: None)
    return Witness("s", members, SimpleNamespace(current=SimpleNamespace(is_leader=True, term=1)), lambda: True)


async def observe(witness, seconds):
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(witness.run(), seconds)


@pytest.mark.parametrize(("agents", "needed_s"), [(3, 60), (5_000, 110), (50_000, 560)])
@in_virtual_time
async def test_a_larger_cluster_gets_more_time(agents, needed_s):
    witness = witness_of(agents)
    await observe(witness, needed_s - 2)
    assert not witness.is_established
    await observe(witness, 4)
    assert witness.is_established


@in_virtual_time
async def test_a_leader_that_was_frozen_starts_over_in_the_same_term():
    witness = witness_of(3)
    await observe(witness, 65)
    await asyncio.sleep(3600)
    assert not witness.is_established, "the leader may act before its next observation"
    await observe(witness, 55)
    assert not witness.is_established
