"""Large entries: what is read and kept is limited by their bytes, not by their number."""

from __future__ import annotations

import pytest

from rostra.consensus.log import size_of
from rostra.consensus.ready import Options

from .helpers import Cluster, Server
from .test_driver import Open, commands_until, leading, open_stores  # noqa: F401

SIZES = [10_000, 100_000, 500_000]
TOTAL = 10_000_000


def count_reads(store) -> list[int]:
    """The bytes of each read from the store, from now on."""
    reads, entries = [], store.entries

    def counting(low, high):
        found = entries(low, high)
        reads.append(size_of(found))
        return found

    store.entries = counting
    return reads


def write(leader: Server, size: int, total: int = TOTAL) -> None:
    for _ in range(total // size):
        leader.propose(bytes(size))
        leader.cluster.deliver()


@pytest.mark.parametrize("size", SIZES)
async def test_a_restart_reads_each_entry_once(open_stores: Open, size: int) -> None:  # noqa: F811
    async with leading(open_stores) as consensus:
        await consensus.propose([bytes(size)] * (TOTAL // size))
    async with leading(open_stores) as consensus:
        reads = count_reads(consensus._store)
        attachment = consensus.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=False)
        assert len(await commands_until(attachment, consensus.core.commit_index)) == TOTAL // size
        assert TOTAL <= sum(reads) < TOTAL * 1.1
        assert max(reads) < 512 * 1024


@pytest.mark.parametrize("size", SIZES)
def test_a_follower_that_returns_costs_the_leader_reads_in_proportion_to_the_bytes(size: int) -> None:
    cluster = Cluster(3, Options(cached_bytes=0))
    leader = cluster.elect("n1")
    cluster.cut.add("n3")
    write(leader, size)
    cluster["n3"].start()
    reads = count_reads(leader.store)
    cluster.cut.clear()
    cluster.advance(0.5)
    assert cluster["n3"].core.log.last_index == leader.core.log.last_index
    assert sum(reads) < TOTAL * 4, "an entry is also read for its term"
