"""``auto_reload_config``: which changes of files cause a reload, and when."""

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from rostra.agent.file_watch import FileWatch, Stamps, stamps_of
from rostra.agent.reloading import Reloader
from rostra.agent.supervision import ServiceManager
from rostra.config.load import load, source_files
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize(("polls", "reloads"), [("aaaa", ""), ("abcdd", "d"), ("abbbbcc", "bc"), ("abaa", "")])
def test_a_change_is_reloaded_once_when_it_has_ended(polls: str, reloads: str) -> None:
    seen: list[str] = []
    done: list[str] = []

    async def read_stamps() -> Stamps:
        if len(seen) == len(polls):
            raise asyncio.CancelledError
        seen.append(polls[len(seen)])
        return {Path(seen[-1]): ()}

    async def reload() -> None:
        done.append(seen[-1])

    async def run() -> None:
        watch = FileWatch(read_stamps, reload)
        await watch.start()
        with pytest.raises(asyncio.CancelledError):
            await watch.run()

    in_virtual_time(run)()
    assert "".join(done) == reloads


def test_new_files_and_replaced_links_count_but_a_log_in_the_directory_does_not(tmp_path: Path) -> None:
    def changes() -> bool:
        stamps.append(stamps_of(source_files([], {"ROSTRA_CONFIG_DIR": str(tmp_path)})))
        return stamps[-1] != stamps[-2]

    stamps: list[Stamps] = [{}]
    for name in ("first", "second", "rostra.log"):
        (tmp_path / name).write_text("")
    assert not changes()
    for target in ("first", "second"):
        (tmp_path / "agent.hcl").unlink(missing_ok=True)
        (tmp_path / "agent.hcl").symlink_to(target)
        assert changes()
    (tmp_path / "agent.hcl").unlink()
    assert changes()


@in_virtual_time
async def test_a_change_while_the_process_waited_to_start_is_reloaded():
    async def read_stamps():
        return {Path("agent.hcl"): (2,)}

    async def reload():
        reloaded.set()

    reloaded = asyncio.Event()
    watch = FileWatch(read_stamps, reload, {Path("agent.hcl"): (1,)})
    await watch.start()
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(watch.run())
        await asyncio.wait_for(reloaded.wait(), 10)
        running.cancel()


@pytest.mark.parametrize("error", [OSError("Too many open files"), UnicodeError("surrogates not allowed")])
async def test_any_failure_of_a_reload_is_logged_and_the_next_one_works(error, caplog):
    reloader = Reloader(load(["-dev"], {}), Mock(side_effect=[error, load(["-dev", "-log-level=warn"], {})]), ServiceManager(""))
    started = asyncio.Event()
    started.set()
    await reloader.reload_after(started)
    assert "configuration not reloaded" in caplog.text
    await reloader.reload_after(started)
    assert reloader.loaded.settings.logs.level == "warn"


@in_virtual_time
async def test_a_directory_that_is_inaccessible_for_a_while_does_not_end_the_watch():
    files, reload = {Path("agent.hcl"): (1,)}, AsyncMock()
    read_stamps = AsyncMock(side_effect=[PermissionError, PermissionError, PermissionError, files, files, asyncio.CancelledError])
    with pytest.raises(asyncio.CancelledError):
        await FileWatch(read_stamps, reload, files).run()
    assert reload.await_count == 2
