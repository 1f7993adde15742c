"""Docker check: runs a script in a container, with the exec calls of the Docker Engine API (https://docs.docker.com/reference/api/engine/).

Exit codes have the same meaning as for scripts. ``args`` run without a shell; ``shell`` is accepted and ignored, as in Consul. A ``Tail``
is a buffer that keeps only the last bytes written to it.
"""

import asyncio
import os
import struct
from typing import Final
from urllib.parse import quote

from rostra.common.model.catalog import CheckDefinition
from rostra.common.net.http_exchange import ExchangeError, Tail
from rostra.local.checks.dialing import Dialer, DialError, reason
from rostra.local.checks.docker_engine import DockerEngine
from rostra.local.checks.outcome import SCRIPT_TIMEOUT_S, Outcome, critical
from rostra.local.checks.script import captured, status_of

FRAME_HEAD: Final = struct.Struct(">BxxxI")
"""Header in the output of an exec without a terminal: number of the stream (stdout or stderr), number of bytes that follow."""
POLL_INTERVAL_S: Final = 0.1
"""Pause between two requests for the exit code, after the output of the script has ended."""


class DockerCheck:
    """Makes three calls: creates the exec, starts it and reads its output to the end, gets the exit code."""

    def __init__(self, definition: CheckDefinition, dialer: Dialer, output_max_size: int) -> None:
        self._container = definition.docker_container_id
        self._args = definition.args
        self._timeout_s = definition.timeout_s or SCRIPT_TIMEOUT_S
        self._limit = output_max_size
        self._engine = DockerEngine(os.environ, dialer)
        self._unfinished = ""
        """The path of an exec that may still run. The engine does not stop one whose client has left."""

    async def run(self) -> Outcome:
        try:
            async with asyncio.timeout(self._timeout_s):
                return await self._run()
        except TimeoutError:
            return critical(f"docker exec in container {self._container}: timed out")
        except ExchangeError as error:
            return critical(str(error))
        except DialError as error:
            return critical(f"create exec failed for container {self._container}: {error}")
        except OSError as error:
            return critical(f"docker exec in container {self._container}: read: {reason(error)}")

    async def _run(self) -> Outcome:
        if self._unfinished and await self._is_running(self._unfinished):
            return critical(f"docker exec in container {self._container}: timed out, and is still running")
        request = {"AttachStdout": True, "AttachStderr": True, "Cmd": list(self._args)}
        created, response = await self._engine.call("POST", f"/containers/{quote(self._container, safe='')}/exec", request)
        if created == 404:
            raise ExchangeError(f"create exec failed for unknown container {self._container}")
        exec_id = response.get("Id")
        if created != 201 or not isinstance(exec_id, str):
            raise ExchangeError(f"create exec failed for container {self._container} with status {created}: {response.get('message', '')}")
        path = self._unfinished = f"/exec/{quote(exec_id, safe='')}"
        tail = Tail(self._limit)
        started = await self._engine.stream("POST", f"{path}/start", {"Detach": False, "Tty": False}, _Demultiplexer(tail))
        if started not in (101, 200):
            raise ExchangeError(f"start exec failed for container {self._container} with status {started}")
        code = await self._exit_code(path)
        self._unfinished = ""
        return Outcome(status_of(code), captured(tail, self._limit))

    async def _is_running(self, path: str) -> bool:
        status, response = await self._engine.call("GET", f"{path}/json")
        return status == 200 and response.get("Running") is True

    async def _exit_code(self, path: str) -> int:
        while True:
            status, response = await self._engine.call("GET", f"{path}/json")
            if status != 200:
                raise ExchangeError(f"inspect exec failed for container {self._container} with status {status}")
            if response.get("Running") is not True:
                code = response.get("ExitCode")
                return code if isinstance(code, int) else -1
            await asyncio.sleep(POLL_INTERVAL_S)


class _Demultiplexer(Tail):
    """Merges stdout and stderr in their original order, and writes them to ``tail``."""

    def __init__(self, tail: Tail) -> None:
        super().__init__(0)
        self._into = tail
        self._head = b""
        """The part of the next frame header that has arrived."""
        self._left = 0
        """The number of bytes of the current frame that are still to come."""

    def write(self, data: bytes) -> None:
        self.total += len(data)
        while data:
            if self._left:
                part, data = data[: self._left], data[self._left :]
                self._left -= len(part)
                self._into.write(part)
            else:
                missing = FRAME_HEAD.size - len(self._head)
                self._head, data = self._head + data[:missing], data[missing:]
                if len(self._head) == FRAME_HEAD.size:
                    self._left = FRAME_HEAD.unpack(self._head)[1]
                    self._head = b""
