"""``commit_at_once``: a command is committed within the call, and only where nothing has to be waited for."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence

from rostra.common.model.consensus import CommittedEntry
from rostra.consensus.core.model import ChangeAction, Member, PeerId, Suffrage
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.service.attachment import Attachment
from rostra.consensus.storage.snapshots import MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore

from .test_driver import Open, commands_until, last_index, leading, open_stores  # noqa: F401


def in_memory() -> tuple[MemoryStore, MemorySnapshots]:
    return MemoryStore(), MemorySnapshots()


def commit(consensus: Consensus, *commands: bytes, level: int = 1, behind: int = 0) -> Sequence[CommittedEntry]:
    log = consensus.core.log
    return consensus.commit_at_once(commands or (b"now",), level, log.last_index - behind, log.last_term)


async def up_to_date(consensus: Consensus, *, near: bool = True) -> Attachment:
    attachment = consensus.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=True, near=near)
    await commands_until(attachment, consensus.core.log.last_index)
    return attachment


async def test_only_a_log_in_memory_commits_at_once(open_stores: Open) -> None:  # noqa: F811
    async with leading(open_stores) as consensus:
        await up_to_date(consensus)
        before = consensus.core.commit_index
        entries = commit(consensus, b"a", b"b")
        wanted = [(before + 1, b"a"), (before + 2, b"b")] if isinstance(consensus._store, MemoryStore) else []
        assert [(entry.index, entry.data) for entry in entries] == wanted
        assert consensus.core.commit_index == consensus.core.log.last_index == before + len(wanted)


async def test_what_was_committed_at_once_is_not_delivered_again_but_to_others() -> None:
    async with leading(in_memory) as consensus, asyncio.timeout(30):
        near = await up_to_date(consensus)
        observer = consensus.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=False)
        assert commit(consensus)
        end = last_index(await consensus.propose([b"later"]))
        assert await commands_until(near, end) == [b"later"]
        assert await commands_until(observer, end) == [b"now", b"later"]


async def test_nothing_is_done_where_something_is_in_the_way() -> None:
    async with leading(in_memory) as consensus:
        assert not commit(consensus), "no state machine"
        elsewhere = await up_to_date(consensus, near=False)
        assert not commit(consensus), "the state machine is in another process"
        elsewhere.detach()
        attachment = await up_to_date(consensus)
        last = consensus.core.log.last_index
        assert not commit(consensus, behind=1), "the state machine is behind"
        assert not commit(consensus, level=consensus.core.configuration.level + 1), "the level is new"
        assert consensus.core.log.last_index == last
        assert commit(consensus)
        attachment.detach()
        assert not commit(consensus), "the state machine has left"


async def test_a_leader_with_another_member_commits_nothing_alone() -> None:
    async with leading(in_memory) as consensus, asyncio.timeout(30):
        await up_to_date(consensus)
        await consensus.change_membership(ChangeAction.ADD_LEARNER, Member(PeerId("n2", "s2"), Suffrage.LEARNER, "n2", "127.0.0.1:1"))
        await consensus.propose([b"applied"])
        last = consensus.core.log.last_index
        assert not commit(consensus)
        assert consensus.core.log.last_index == last


async def test_a_snapshot_that_is_saved_meanwhile_is_still_named_by_the_next_turn() -> None:
    async with leading(in_memory) as consensus, asyncio.timeout(30):
        near = await up_to_date(consensus)

        async def chunks() -> AsyncIterator[bytes]:
            yield b"state"

        snapshot = await near.offer_snapshot(near.applied_index, chunks())
        assert commit(consensus), "before the next turn"
        await consensus.propose([b"later"])
        assert consensus._store.latest_snapshot == snapshot
