"""A state machine in the same process gets few entries by a call, and everything else from its stream, each entry once."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace

import pytest

from rostra.common.model.consensus import CommittedEntry
from rostra.consensus.service.attachment import MAX_DIRECT_ENTRIES, Attachment, Restore

from ..helpers import Cluster
from ..raft.single_server import Open, commands_until, last_index, leading, open_stores  # noqa: F401
from ..storage.stored import snapshot


async def test_entries_are_delivered_by_a_call_or_by_the_stream_but_never_twice(open_stores: Open) -> None:  # noqa: F811
    async with leading(open_stores) as consensus, asyncio.timeout(60):
        in_process = consensus.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=True, in_process=True)
        await commands_until(in_process, consensus.core.log.last_index)
        taken: list[bytes] = []
        is_free = True

        def take(entries: Sequence[CommittedEntry]) -> bool:
            if is_free:
                taken.extend(entry.data for entry in entries)
            return is_free

        consensus.deliver_directly(take)
        await consensus.propose([b"a", b"b"])
        while taken != [b"a", b"b"]:  # noqa: ASYNC110 (the driver's next turns deliver them)
            await asyncio.sleep(0)
        is_free = False
        end = last_index(await consensus.propose([b"c"]))
        assert await commands_until(in_process, end) == [b"c"]
        is_free = True
        many = [b"%d" % number for number in range(MAX_DIRECT_ENTRIES + 1)]
        end = last_index(await consensus.propose(many))
        assert await commands_until(in_process, end) == many
        assert taken == [b"a", b"b"]


async def test_a_state_machine_a_few_entries_behind_a_snapshot_from_the_leader_gets_the_snapshot() -> None:
    log, meta = Cluster(1)["n1"].core.log, snapshot(5)
    log.restore(5, meta.term, meta.time_ns)
    view = SimpleNamespace(log=log, snapshot=meta, deliverable_index=5, commit_index=5)
    in_process = Attachment(SimpleNamespace(view=view), applied_index=2, restore=False, primary=True, window_bytes=1 << 20)
    in_process.deliver_directly = lambda entries: pytest.fail("the log no longer has these entries")
    in_process.wake()
    assert await anext(in_process) == Restore(meta)
