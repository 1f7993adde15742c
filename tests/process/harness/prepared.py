"""Agents and client commands without the time of their imports, which is most of a start: a process that has imported rostra forks for
each of them.

Each is a process of its own in every way, and runs the command's first line and all that follow. Tests of the start itself, of packages
and of examples start the command as users do.
"""

import atexit
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, TextIO

from rostra.cli.entry import SERVERS as SERVER_COMMANDS
from rostra.testing.forked import Forked, ForkServer

from . import file_calls

SERVERS: Final = 2
"""Members of a cluster must agree whatever the hash seeds of their processes are, so that not all have the same."""
_servers: dict[str, list[ForkServer]] = {}
"""By ``PYTHONPATH``, which only has an effect when Python starts."""


def run(
    directory: Path, environment: Mapping[str, str], arguments: Sequence[str], timeout: float, namespace: str = "", module: str = ""
) -> subprocess.CompletedProcess[bytes]:
    """A command in ``directory``, to its end. ``module``: its ``main`` runs instead of rostra's."""
    process, *streams = start(directory, environment, arguments, namespace, is_client=arguments[0] not in SERVER_COMMANDS, module=module)
    with streams[0], streams[1], ThreadPoolExecutor(2) as readers:
        outputs = [readers.submit(stream.buffer.read) for stream in streams]
        try:
            code = process.wait(timeout)
        finally:
            process.kill()
        return subprocess.CompletedProcess(arguments, code, *(output.result() for output in outputs))


def start(
    directory: Path, environment: Mapping[str, str], arguments: Sequence[str], namespace: str = "", **more: bool | str
) -> tuple[Forked, TextIO, TextIO]:
    """An agent in ``directory``, and in the network namespace of that name; with its output and errors."""
    more["file_calls"] = os.environ.get(file_calls.VARIABLE, "")
    pipes = [os.pipe(), os.pipe()]
    standard = [os.open(os.devnull, os.O_RDONLY), *(write for _, write in pipes)]
    try:
        process = _next_server(environment).start(directory, environment, arguments, standard, namespace=namespace, **more)
    finally:
        for file in standard:
            os.close(file)
    return process, *(open(read, encoding="utf-8", errors="backslashreplace") for read, _ in pipes)


def _next_server(environment: Mapping[str, str]) -> ForkServer:
    servers = _servers.setdefault(environment.get("PYTHONPATH", ""), [])
    servers.append(_start_server(environment) if len(servers) < SERVERS else servers.pop(0))
    return servers[-1]


def _start_server(environment: Mapping[str, str]) -> ForkServer:
    server = ForkServer([sys.executable, "-P", str(Path(__file__).with_name("fork_server.py"))], environment)
    atexit.register(server.close)
    return server
