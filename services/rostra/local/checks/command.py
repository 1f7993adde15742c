"""Runs the program of a check, and kills all processes that it leaves.

Does not use asyncio.create_subprocess_exec: uvloop's version forks the whole agent, which takes 5.4 ms of processor time. The vfork of
``subprocess`` and a pidfd take 0.33 ms (docs/design/local.md#checks).
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import signal
import subprocess
import threading
from collections.abc import Sequence
from typing import Final

from rostra.common.http_exchange import Tail
from rostra.common.process_limits import start_program

CHUNK: Final = 65_536
LAST_OUTPUT_S: Final = 1.0
"""Wait for processes that still have the output open when the program has ended: with ``exec > >(tee log)``, ``tee`` has the last lines."""
KILL_LIMIT_S: Final = 1.0
"""Wait for a killed program. It ends at once unless it hangs in the kernel."""
ORPHANS_S: Final = 0.1


class Command:
    """Runs ``args`` repeatedly, one run at a time, each in its own session and process group."""

    def __init__(self, args: Sequence[str]) -> None:
        self._args = args
        self._process: subprocess.Popen[bytes] | None = None

    async def run(self, tail: Tail, timeout_s: float) -> int:
        """Writes the output to ``tail`` and returns the exit code, negative for a signal. After the program has ended, waits up to
        ``LAST_OUTPUT_S`` for processes that still have its output open, then kills the rest of its process group. Kills the whole group
        after ``timeout_s`` (``TimeoutError``), or if the caller is cancelled.

        Raises ``OSError`` if the program cannot be started. Raises ``TimeoutError`` at once while a killed program of an earlier run still
        exists: it may hang in the kernel for as long as a file system hangs."""
        if self._process is not None:
            raise TimeoutError
        loop = asyncio.get_running_loop()
        output, theirs = os.pipe()
        os.set_blocking(output, False)
        closed = asyncio.Event()
        try:
            process = self._start(theirs)
            ended = _end_of(process)
            self._process = process
            loop.add_reader(output, _drain, loop, output, tail, closed)
            try:
                async with asyncio.timeout(timeout_s):
                    await asyncio.shield(ended)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(LAST_OUTPUT_S):
                        await closed.wait()
            finally:
                await self._finish(process, ended)
        finally:
            loop.remove_reader(output)
            _drain(loop, output, tail, closed)
            os.close(output)
        return process.returncode

    def _start(self, output: int) -> subprocess.Popen[bytes]:
        try:
            return start_program(self._args, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
        finally:
            os.close(output)

    async def _finish(self, process: subprocess.Popen[bytes], ended: asyncio.Future[None]) -> None:
        try:
            if not ended.done():
                _kill_group(process)
                await asyncio.wait([ended], timeout=KILL_LIMIT_S)
        finally:
            if ended.done():
                self._clear(process)
            else:
                ended.add_done_callback(lambda _: self._clear(process))

    def _clear(self, process: subprocess.Popen[bytes]) -> None:
        """Cleans up after a program that has ended. Kills its group before the wait: after the wait, the kernel may give the number to
        another process."""
        _kill_group(process)
        process.wait()
        self._process = None
        _reap_orphans(asyncio.get_running_loop(), process.pid)


def _end_of(process: subprocess.Popen[bytes]) -> asyncio.Future[None]:
    """Returns a future that is done when the process has ended. The caller must still call ``wait``."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[None] = loop.create_future()
    try:
        handle = os.pidfd_open(process.pid)
    except (AttributeError, OSError):  # not in this kernel or Python, blocked by a system call filter, or no free descriptor
        _wait_in_thread(process, ended)
        return ended

    def readable() -> None:
        loop.remove_reader(handle)
        os.close(handle)
        ended.set_result(None)

    loop.add_reader(handle, readable)
    return ended


def _wait_in_thread(process: subprocess.Popen[bytes], ended: asyncio.Future[None]) -> None:
    loop = ended.get_loop()

    def wait() -> None:
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        with contextlib.suppress(RuntimeError):  # the loop was closed in the meantime
            loop.call_soon_threadsafe(ended.set_result, None)

    try:
        threading.Thread(target=wait, name=f"end of process {process.pid}", daemon=True).start()
    except RuntimeError as error:
        _kill_group(process)
        process.wait()
        raise OSError(errno.EAGAIN, str(error)) from None


def _kill_group(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):  # all have ended, or run as another user
        os.killpg(process.pid, signal.SIGKILL)


def _reap_orphans(loop: asyncio.AbstractEventLoop, group: int) -> None:
    """Waits for the killed processes of a group. An agent that is process 1 of its container becomes their parent. Until it has waited for
    them, the kernel does not reuse the group's number."""
    try:
        while os.waitpid(-group, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return
    loop.call_later(ORPHANS_S, _reap_orphans, loop, group)


def _drain(loop: asyncio.AbstractEventLoop, pipe: int, tail: Tail, closed: asyncio.Event) -> None:
    """Reads one chunk without blocking. One call is enough at the end too, because the buffer of a pipe is no larger than a chunk."""
    try:
        data = os.read(pipe, CHUNK)
    except BlockingIOError:
        return
    if data:
        tail.write(data)
    else:
        loop.remove_reader(pipe)  # a closed pipe is always readable, even while the program still runs
        closed.set()
