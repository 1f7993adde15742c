"""Runs the program of a health check, a watch or an address lookup, and kills all processes that it leaves behind.

Does not use asyncio.create_subprocess_exec: uvloop's version forks the whole agent, which takes 5.4 ms of CPU time. The vfork of
``subprocess`` and a pidfd take 0.33 ms (docs/design/local.md#checks).

If a program's file system hangs, starting the program blocks the event loop.
"""

import asyncio
import contextlib
import errno
import os
import signal
import subprocess
import threading
from collections.abc import Mapping, Sequence
from typing import Final

from rostra.common.environment import child_environment
from rostra.common.net.http_exchange import Tail
from rostra.common.process_limits import start_program

CHUNK: Final = 65_536
LAST_OUTPUT_S: Final = 1.0
"""How long to wait, after the program has exited, for processes that still have its output open. With ``exec > >(tee log)``, for example,
``tee`` writes the last lines."""
KILL_LIMIT_S: Final = 1.0
"""How long to wait for a killed program. It exits immediately unless it hangs in the kernel."""
REAP_INTERVAL_S: Final = 0.1


class Command:
    """Runs ``args`` repeatedly, one run at a time, each in its own session and process group. With ``grace_s``, the group gets SIGTERM
    that long before SIGKILL. With ``keep_children``, the program's child processes keep running if the program exits on its own.
    The program gets a ``str`` in ``args`` as UTF-8, whatever the locale."""

    def __init__(self, args: Sequence[str | bytes], *, grace_s: float = 0.0, keep_children: bool = False) -> None:
        self._args = [each.encode("utf-8", "surrogateescape") if isinstance(each, str) else each for each in args]
        self._grace_s = grace_s
        self._keep_children = keep_children
        self._process: subprocess.Popen[bytes] | None = None

    async def run(
        self, tail: Tail, timeout_s: float | None, *, stdin: bytes = b"", errors: Tail | None = None, variables: Mapping[str, str] = {}
    ) -> int:
        """Runs the program once, and returns its exit code, which is negative for a signal.

        Standard output goes to ``tail``, a buffer that keeps the last bytes, and so does standard error unless ``errors`` is given. The
        program need not read ``stdin``. After it has exited, waits up to ``LAST_OUTPUT_S`` for processes that still have its output open,
        then kills the rest of its process group. Kills the whole group after ``timeout_s`` (``TimeoutError``), or if the caller is
        cancelled.

        Raises ``OSError`` if the program cannot be started. Raises ``TimeoutError`` immediately while a killed program of an earlier run
        still exists: it may hang in the kernel for as long as a file system hangs.
        """
        if self._process is not None:
            raise TimeoutError
        with contextlib.ExitStack() as parent_ends:
            with contextlib.ExitStack() as child_ends:
                outputs = [
                    _Output(each, parent_ends, child_ends, keep_open=self._keep_children) for each in (tail, errors) if each is not None
                ]
                process = start_program(
                    self._args,
                    stdin=_feed(stdin, parent_ends, child_ends) if stdin else subprocess.DEVNULL,
                    stdout=outputs[0].theirs,
                    stderr=outputs[-1].theirs,
                    env={**child_environment(), **variables},
                    start_new_session=True,
                )
            exited = watch_exit(process)
            self._process = process
            try:
                async with asyncio.timeout(timeout_s):
                    await asyncio.shield(exited)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(LAST_OUTPUT_S):
                        for output in outputs:
                            await output.closed.wait()
            finally:
                await self._finish(process, exited)
        return process.returncode

    async def _finish(self, process: subprocess.Popen[bytes], exited: asyncio.Future[None]) -> None:
        kills = not (self._keep_children and exited.done())
        try:
            if not exited.done() and self._grace_s:
                _kill_group(process, signal.SIGTERM)
                await asyncio.wait([exited], timeout=self._grace_s)
            if not exited.done():
                _kill_group(process)
                await asyncio.wait([exited], timeout=KILL_LIMIT_S)
        finally:
            if exited.done():
                self._clear(process, kills)
            else:
                _kill_group(process)  # the caller may have been cancelled during the grace
                exited.add_done_callback(lambda _: self._clear(process, kills))

    def _clear(self, process: subprocess.Popen[bytes], kills: bool) -> None:
        """Cleans up after a program that has exited. Kills its group before reaping it, because afterwards the kernel may reuse the ID for
        another process."""
        if kills:
            _kill_group(process)
        process.wait()
        self._process = None
        _reap_orphans(asyncio.get_running_loop(), process.pid)


def describe_exit(code: int) -> str:
    """Describes an exit code for a message."""
    return f"exit status {code}" if code >= 0 else f"signal {-code}"


class _Output:
    """A pipe that copies a program's output to ``tail``. The two exit stacks close the parent's end and the child's end. The attribute
    ``theirs`` is the descriptor of the child's end.

    With ``keep_open``, the pipe is read until its last writer has closed it, because a child process that outlives the program would die at
    its next write to a closed pipe.
    """

    def __init__(self, tail: Tail, parent_ends: contextlib.ExitStack, theirs: contextlib.ExitStack, *, keep_open: bool) -> None:
        self.closed = asyncio.Event()
        self._tail = tail
        self._loop = asyncio.get_running_loop()
        self._pipe, self.theirs = os.pipe()
        theirs.callback(os.close, self.theirs)
        if not keep_open:
            parent_ends.callback(self._close)
        parent_ends.callback(self._drain)
        os.set_blocking(self._pipe, False)
        self._loop.add_reader(self._pipe, self._drain)

    def _drain(self) -> None:
        """Reads one chunk without blocking. One call is enough at the end too, because the buffer of a pipe is no larger than a chunk."""
        if self.closed.is_set():
            return
        try:
            data = os.read(self._pipe, CHUNK)
        except BlockingIOError:
            return
        if data:
            self._tail.write(data)
        else:
            self._close()  # a closed pipe is always readable, even while the program still runs

    def _close(self) -> None:
        if not self.closed.is_set():
            self.closed.set()
            self._loop.remove_reader(self._pipe)
            os.close(self._pipe)


def _feed(data: bytes, parent_ends: contextlib.ExitStack, child_ends: contextlib.ExitStack) -> int:
    """Returns the end of a pipe from which a program reads ``data``."""
    loop, left = asyncio.get_running_loop(), memoryview(data)
    reading, writing = os.pipe()
    child_ends.callback(os.close, reading)
    end = parent_ends.enter_context(contextlib.ExitStack())
    end.callback(os.close, writing)
    end.callback(loop.remove_writer, writing)

    def write() -> None:
        nonlocal left
        try:
            left = left[os.write(writing, left) :]
        except BlockingIOError:
            return
        except BrokenPipeError:
            left = left[:0]
        if not left:
            end.close()

    os.set_blocking(writing, False)
    loop.add_writer(writing, write)
    return reading


def watch_exit(process: subprocess.Popen[bytes]) -> asyncio.Future[None]:
    """Returns a future that is done when the process has exited. The caller must still call ``wait``."""
    loop = asyncio.get_running_loop()
    exited: asyncio.Future[None] = loop.create_future()
    try:
        handle = os.pidfd_open(process.pid)
    except AttributeError, OSError:  # not in this kernel or Python, blocked by a system call filter, or no free descriptor
        _wait_in_thread(process, exited)
        return exited

    def readable() -> None:
        loop.remove_reader(handle)
        os.close(handle)
        exited.set_result(None)

    loop.add_reader(handle, readable)
    return exited


def _wait_in_thread(process: subprocess.Popen[bytes], exited: asyncio.Future[None]) -> None:
    loop = exited.get_loop()

    def wait() -> None:
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        with contextlib.suppress(RuntimeError):  # the loop was closed in the meantime
            loop.call_soon_threadsafe(exited.set_result, None)

    try:
        threading.Thread(target=wait, name=f"end of process {process.pid}", daemon=True).start()
    except RuntimeError as error:
        _kill_group(process)
        process.kill()  # it may have no group of its own
        process.wait()
        raise OSError(errno.EAGAIN, str(error)) from None


def _kill_group(process: subprocess.Popen[bytes], number: int = signal.SIGKILL) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):  # all have exited, or run as another user
        os.killpg(process.pid, number)


def _reap_orphans(loop: asyncio.AbstractEventLoop, group: int) -> None:
    """Reaps the killed processes of a group, and retries until none is left. An agent that is process 1 of its container becomes their
    parent. The kernel does not reuse the group's ID until they are reaped."""
    try:
        while os.waitpid(-group, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return
    loop.call_later(REAP_INTERVAL_S, _reap_orphans, loop, group)
