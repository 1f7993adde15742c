"""``auto_reload_config``: which changes of files cause a reload, and when."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from rostra.agent.config.load import source_files
from rostra.agent.file_watch import FileWatch, Stamps, stamps_of
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize(("looks", "reloads"), [("aaaa", ""), ("abcdd", "d"), ("abbbbcc", "bc"), ("abaa", "")])
def test_a_change_is_reloaded_once_when_it_has_ended(looks: str, reloads: str) -> None:
    seen: list[str] = []
    done: list[str] = []

    async def look() -> Stamps:
        if len(seen) == len(looks):
            raise asyncio.CancelledError
        seen.append(looks[len(seen)])
        return {Path(seen[-1]): ()}

    async def reload() -> None:
        done.append(seen[-1])

    async def run() -> None:
        watch = FileWatch(look, reload)
        await watch.start()
        with pytest.raises(asyncio.CancelledError):
            await watch.run()

    in_virtual_time(run)()
    assert "".join(done) == reloads


def test_new_files_and_replaced_links_count_but_a_log_in_the_folder_does_not(tmp_path: Path) -> None:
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
    async def look():
        return {Path("agent.hcl"): (2,)}

    async def reload():
        reloaded.set()

    reloaded = asyncio.Event()
    watch = FileWatch(look, reload, {Path("agent.hcl"): (1,)})
    await watch.start()
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(watch.run())
        await asyncio.wait_for(reloaded.wait(), 10)
        running.cancel()
