"""A member applies and confirms a key change only after it has stored the keyring."""

import asyncio
import threading
from collections.abc import Sequence
from pathlib import Path

import pytest

from rostra.gossip.serf.key_queries import KeyOperation
from rostra.gossip.storage import PoolStorage
from tests.unit.gossip.running_pools import Pools, has, pools  # noqa: F401

# ruff: noqa: F811

OLD, SECOND, NEW = bytes(16), bytes(24), bytes(32)


class StallingStorage(PoolStorage):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory, "lan")
        super().save_keys([OLD])
        self.stalled = threading.Event()
        self.resumed = threading.Event()

    def save_keys(self, keys: Sequence[bytes]) -> None:
        self.stalled.set()
        self.resumed.wait(60)
        super().save_keys(keys)


@pytest.mark.ci
@pytest.mark.parametrize("is_remote", [False, True])
@pytest.mark.parametrize(("operation", "key"), [(KeyOperation.INSTALL, NEW), (KeyOperation.USE, SECOND), (KeyOperation.REMOVE, SECOND)])
async def test_a_change_that_cannot_be_stored_fails_and_can_be_repeated(
    pools: Pools, tmp_path: Path, operation: KeyOperation, key: bytes, is_remote: bool
) -> None:
    storage = PoolStorage(tmp_path, "lan")
    a = await pools.start("a", keys=[OLD, SECOND], storage=storage)
    b = await pools.start("b", keys=[OLD, SECOND])
    await b.join([str(a.address)])
    await has(a, lambda: len(a.members()) == 2)
    sender = b if is_remote else a

    (tmp_path / "lan.keyring.new").mkdir()
    result = await sender.change_keys(operation, key)
    assert result.errors == {"a": "cannot write the keyring of the LAN pool: Is a directory"}
    assert a.keys == storage.load_keys() == (OLD, SECOND)

    (tmp_path / "lan.keyring.new").rmdir()
    assert not (await sender.change_keys(operation, key)).errors
    assert a.keys == storage.load_keys() == b.keys != (OLD, SECOND)


async def test_changes_wait_in_order_for_a_stalled_disk_and_the_excess_is_refused(pools: Pools, tmp_path: Path) -> None:
    storage = StallingStorage(tmp_path)
    a = await pools.start("a", storage=storage)
    keys = [bytes([number]) * 32 for number in range(40)]
    changes = [asyncio.create_task(a.change_keys(KeyOperation.INSTALL, key)) for key in keys]
    try:
        await asyncio.to_thread(storage.stalled.wait)
        assert a.keys == (OLD,)
        assert "too many key changes" in (await changes[-1]).errors["a"]
        assert not changes[0].done()
    finally:
        storage.resumed.set()
    confirmed = [key for key, change in zip(keys, changes, strict=True) if not (await change).errors]
    assert len(confirmed) > 1
    assert a.keys == storage.load_keys() == (OLD, *confirmed)


async def test_keys_from_the_servers_are_stored_again_after_a_cancelled_write(pools: Pools, tmp_path: Path) -> None:
    storage = StallingStorage(tmp_path)
    a = await pools.start("a", storage=storage)
    cancelled = asyncio.create_task(a.set_keys([OLD, NEW]))
    await asyncio.to_thread(storage.stalled.wait)
    cancelled.cancel()
    storage.resumed.set()
    await a.set_keys([OLD])
    await pools.stop(a)
    assert storage.load_keys() == (OLD,)
