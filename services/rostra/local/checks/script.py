"""Script check: exit code 0 is passing, 1 a warning, anything else critical.

Only the exit code counts. ``command`` kills the processes that the script leaves behind.
"""

import os
from pathlib import Path

from rostra.common.files.disk_threads import on_disk
from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net.http_exchange import Tail
from rostra.common.programs.command import Command
from rostra.common.text.durations import format_duration
from rostra.local.checks.dialing import reason
from rostra.local.checks.outcome import SCRIPT_TIMEOUT_S, Outcome, critical


class ScriptCheck:
    """Runs ``args`` directly, without a shell."""

    def __init__(self, definition: CheckDefinition, output_max_size: int) -> None:
        self._program = definition.args[0]
        self._command = Command(definition.args)
        self._timeout_s = definition.timeout_s or SCRIPT_TIMEOUT_S
        self._limit = output_max_size

    async def run(self) -> Outcome:
        tail = Tail(self._limit)
        try:
            code = await self._command.run(tail, self._timeout_s)
        except TimeoutError:
            return critical(f"Timed out ({format_duration(self._timeout_s)}) running check\n\n{captured(tail, self._limit)}")
        except OSError as error:
            return critical(await on_disk(_describe_start_failure, self._program, error))
        return Outcome(status_of(code), captured(tail, self._limit))


def status_of(code: int) -> HealthStatus:
    return {0: HealthStatus.PASSING, 1: HealthStatus.WARNING}.get(code, HealthStatus.CRITICAL)


def captured(tail: Tail, limit: int) -> str:
    """Returns the output. If it was cut, the first line says how much was kept."""
    return tail.text if tail.total <= limit else f"Captured {limit} of {tail.total} bytes\n...\n{tail.text}"


def _describe_start_failure(program: str, error: OSError) -> str:
    paths = [Path(directory, os.fsdecode(program.encode("utf-8", "surrogateescape"))) for directory in os.get_exec_path()]
    if "/" not in program and not any(os.access(path, os.X_OK) and path.is_file() for path in paths):
        return f'exec: "{program}": executable file not found in $PATH'
    return f"fork/exec {program}: {reason(error).removeprefix('connect: ')}"
