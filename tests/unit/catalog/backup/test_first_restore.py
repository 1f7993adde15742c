"""A catalog with the backup of ``-init-from`` serves nothing until it has restored it."""

import asyncio
from pathlib import Path

import pytest

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.backup.first_restore import FirstBackup
from rostra.catalog.serving.read_service import FreshReads
from rostra.common.model.access import BeginAccess, SetAccess, SetSecrets, Token
from rostra.common.model.consistency import Consistency
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import NotReady
from tests.support.waiting import until

from ..conftest import ADMISSION, World, stop
from ..helpers import ID_1, ID_2, ID_3
from .secure_state import lived

FIRST_TOKEN = BeginAccess(Token(ID_1, ID_2), configured=True)


async def started(file: Path, content: bytes) -> World:
    """The restore waits for ``FIRST_TOKEN``."""
    await asyncio.to_thread(file.write_bytes, content)
    world = World(AccessSettings(check_rules=lambda text: ()), admission=ADMISSION)
    world.first_backup = FirstBackup(file, "lost")
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.driver.attached)
    await world.role.writes.write(SetSecrets(ADMISSION.cluster_secrets()))
    return world


async def test_the_catalog_is_not_ready_and_knows_no_token_until_it_has_the_backup(tmp_path: Path) -> None:
    world = await started(file := tmp_path / "copy", lived("lost", ADMISSION.cluster_secrets()).backup())
    await world.role.writes.write(SetAccess(Token(ID_3, "early"), create=True))
    assert (world.role.ready, world.role.access.caller_now("early")) == (False, None)
    for request in (world.role.access.caller("early"), FreshReads(world.role._parts).wait(Consistency.STALE)):
        with pytest.raises(NotReady, match="still restoring"):
            await request
    await world.role.writes.write(FIRST_TOKEN)
    await world.until(lambda: world.role.ready)
    assert (await world.role.access.caller(ID_2)).accessor_id == ID_1
    assert (world.role.driver.state.store.keys.get(b"key").value, file.exists()) == (b"value", False)
    await stop(world.task)


async def test_a_corrupt_copy_ends_the_role_and_stays(tmp_path: Path) -> None:
    world = await started(file := tmp_path / "copy", lived().backup()[:-20])
    await world.role.writes.write(FIRST_TOKEN)
    await until(world.task.done)
    assert ("cannot restore" in repr(world.task.exception()), file.exists()) == (True, True)
