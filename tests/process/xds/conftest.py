"""Servers that answer, and programs that dial them by name."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from ..harness.deployment import Deployment
from .backends import Backend

HERE = Path(__file__).parent
LIBRARIES = Path(os.environ.get("ROSTRA_CLIENT_LIBRARIES") or Path.home() / ".cache" / "rostra-clients") / "node_modules"


class Caller:
    """``caller.py`` or another program with its commands, in a process of its own."""

    def __init__(self, bootstrap: str, command: Sequence[str]) -> None:
        environment = {**os.environ, "GRPC_XDS_BOOTSTRAP_CONFIG": bootstrap, "GRPC_VERBOSITY": "NONE"}
        self._process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def do(self, *words: object) -> Any:
        """Runs a command and returns what it prints."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(*words, file=self._process.stdin, flush=True)
        return json.loads(self._process.stdout.readline())

    def stop(self) -> None:
        self._process.kill()
        self._process.communicate()


type Dial = Callable[..., Caller]


@pytest.fixture
def language() -> str:
    """Of the programs."""
    return "python"


@pytest.fixture
def caller_command(language: str) -> list[str]:
    if language == "python":
        return [sys.executable, str(HERE / "caller.py")]
    if shutil.which("node") is None or not (LIBRARIES / "@grpc/grpc-js-xds").is_dir():
        pytest.skip("needs Node.js and @grpc/grpc-js-xds: tests/interop/clients/install node")
    return ["env", f"NODE_PATH={LIBRARIES}", "node", str(HERE / "caller.js")]


@pytest.fixture
def dial(caller_command: list[str]) -> Iterator[Dial]:
    """Starts a program whose control plane is the agent: ``dial(agent, "-zone=a")``."""
    with ExitStack() as started:

        def start(agent: Deployment, *flags: str) -> Caller:
            caller = Caller(agent.cli("xds", "bootstrap", f"-grpc-addr={agent.grpc_address}", *flags), caller_command)
            started.callback(caller.stop)
            return caller

        yield start


@pytest.fixture
def backends() -> Iterator[tuple[Backend, Backend, Backend]]:
    """Three servers: a, b and c."""
    found = Backend("a"), Backend("b"), Backend("c")
    yield found
    for backend in found:
        backend.release.set()
        backend.stop()
