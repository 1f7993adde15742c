"""A job moves the scheduled backups out of their directory."""

import os
import shutil

import pytest

from .scheduled import HOUR, Server

pytestmark = pytest.mark.ci


@pytest.fixture
def server(in_process_world, tmp_path):
    return Server(in_process_world, tmp_path)


async def run_job(server: Server, times: int = 5) -> list[str]:
    """Empties the directory every 5 s. Returns the names of the files that it took."""
    taken = []
    for _ in range(times):
        for name in await server.after(5):
            (server.directory / name).rename(server.directory.parent / name)
            taken.append(name)
        await server.schedule.poll()
    return taken


async def test_each_interval_has_one_backup_and_at_most_one_replacement(server):
    for _ in range(3):
        start_s = server.now
        assert len(await run_job(server)) == 2
        report = server.schedule.report
        assert (report.last_s, report.mark, report.is_failing) == (start_s + 10, "", False)
        server.now += HOUR


async def test_the_limit_also_holds_if_the_job_takes_the_directory(server):
    for is_replaced in (True, False):
        await server.after(5)
        shutil.rmtree(server.directory)
        await server.schedule.poll()
        assert server.schedule.is_due() == is_replaced
    assert server.schedule.report.last_s == server.now


async def test_a_truncated_replacement_is_still_replaced(server):
    await run_job(server, times=1)
    (replacement,) = await server.after(5)
    os.truncate(server.directory / replacement, 10)
    await server.schedule.poll()
    assert (await server.after(5))[-1] > replacement


async def test_an_unmount_is_still_noticed_after_the_replacement_was_moved(server, monkeypatch):
    mounted = {str(server.directory.resolve())}
    monkeypatch.setattr(os.path, "ismount", lambda path: str(path) in mounted | {"/"})
    await run_job(server)
    mounted.clear()
    await server.schedule.poll()
    assert await server.after(5) == []
    assert server.schedule.report.is_failing
