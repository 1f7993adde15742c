"""When a catalog takes its read index from a hint (docs/design/processes.md#hints)."""

from rostra.common.model.consistency import Consistency


async def test_only_the_page_of_the_connected_consensus_process_counts(in_process_world):
    reads, index = in_process_world.role.reads, in_process_world.consensus.commit()
    await reads.wait_until_fresh(Consistency.DEFAULT)
    for owner, expected in (("its successor", 0), ("connected", index)):
        reads._read_hint = {owner: ("page", index)}.get
        assert [reads.local_read_index(each) for each in (Consistency.DEFAULT, Consistency.CONSISTENT)] == [expected, 0]
    reads._stream_lost()
    assert reads.local_read_index(Consistency.DEFAULT) == 0
