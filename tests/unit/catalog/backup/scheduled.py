"""A server that takes scheduled backups on a fake clock."""

import os
from pathlib import Path

from rostra.catalog.backup import schedule
from rostra.catalog.backup.restore_upload import restore
from rostra.catalog.backup.schedule import BackupSchedule
from rostra.common.backup.seal import new_key

HOUR = 3600
KEY, RECIPIENT = new_key()


class Server:
    """Its clock stands until a test moves it."""

    def __init__(self, world, directory: Path) -> None:
        self.now, self.directory, self.parts = 1_800_000_000, directory / "backups", world.role._parts
        self.restart()

    def restart(self, keep: int = 2, **more) -> None:
        self.schedule = BackupSchedule(self.parts, str(self.directory), HOUR, keep, lambda: self.now, **more)

    async def after(self, seconds: int) -> list[str]:
        self.now += seconds
        if self.schedule.is_due():
            await self.schedule.attempt()
        return sorted(os.listdir(self.directory))


async def restored(world, file: bytes) -> None:
    async def chunks():
        yield file

    async for _ in restore(chunks(), lambda: world.role.driver.state, world.role.writes.write, None):
        pass


def damage(patch, server):
    append = schedule.append
    patch.setattr(schedule, "append", lambda draft, data: append(draft, data[:-30]))
