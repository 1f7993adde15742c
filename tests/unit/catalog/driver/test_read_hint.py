"""When a catalog takes its read index from a hint (docs/design/processes.md#hints)."""

from rostra.common.model.consistency import Consistency


async def test_the_page_of_a_new_consensus_process_counts_only_after_a_round(near):
    reads, index = near.role.reads, near.consensus.commit()
    for page in ("first process", "its successor"):
        reads._read_hint = lambda page=page: (page, index)
        assert reads.local_read_index(Consistency.DEFAULT) == 0
        await reads.wait_until_fresh(Consistency.DEFAULT)
        assert [reads.local_read_index(each) for each in (Consistency.DEFAULT, Consistency.CONSISTENT)] == [index, 0]
