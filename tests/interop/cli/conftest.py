"""A real Consul agent in development mode, and both command lines against it."""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.consul import running_consul

from ...process.harness import prepared
from ...process.harness.deployment import dev_agent

SHORT = {"GOMAXPROCS": "1", "GOGC": "off"}
"""For Consul's commands that end at once: without threads and garbage collection they take a fifth less CPU time."""
LIMIT_S = 120.0
NODE = "Alpha"
DEV = ("-dev", "-node-meta=rack:r1")
SERVERS = ("consul", "rostra")

type Run = Callable[..., subprocess.CompletedProcess[str]]
type Start = Callable[..., subprocess.Popen[str]]


@pytest.fixture(scope="session")
def consul_path(require: Callable[..., None]) -> str:
    require("consul")
    return shutil.which("consul") or ""


@pytest.fixture(scope="module")
def consul_agent(consul_path: str) -> Iterator[str]:
    """The address of the HTTP API of a real Consul agent, once its catalog knows its own node."""
    with running_consul(*DEV, node=NODE) as agent:
        yield agent.http_address


@pytest.fixture(scope="module")
def rostra_agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of the HTTP API of ``rostra agent -dev``."""
    agent = dev_agent(tmp_path_factory.mktemp("rostra"))
    try:
        agent.start()
        yield agent.http_address
    finally:
        agent.stop()


@pytest.fixture(scope="module", params=SERVERS)
def key_server(request: pytest.FixtureRequest) -> str:
    """The address of an agent with keys and sessions, one after the other of each kind."""
    return str(request.getfixturevalue(f"{request.param}_agent"))


OURS = [sys.executable, "-c", "import sys; from rostra.cli.main import main; sys.exit(main())"]


def _environment(address: str) -> dict[str, str]:
    environ = {name: value for name, value in os.environ.items() if not name.startswith("CONSUL_")}
    return {**environ, "CONSUL_HTTP_ADDR": address}


def _completed(run: subprocess.CompletedProcess[bytes]) -> subprocess.CompletedProcess[str]:
    out, err = (stream.decode(errors="surrogateescape") for stream in (run.stdout, run.stderr))
    return subprocess.CompletedProcess(run.args, run.returncode, out, err)


@pytest.fixture(scope="session")
def consul(consul_path: str) -> Run:
    """Run Consul's command line: ``consul(address, *words)``."""

    def run(address: str, *words: str) -> subprocess.CompletedProcess[str]:
        environment = {**_environment(address), **SHORT}
        return _completed(subprocess.run([consul_path, *words], capture_output=True, env=environment, timeout=LIMIT_S, check=False))

    return run


@pytest.fixture(scope="session")
def rostra() -> Run:
    """Run ours: ``rostra(address, *words)``."""
    return lambda address, *words: _completed(prepared.run(Path.cwd(), _environment(address), words, LIMIT_S))


@pytest.fixture
def start(consul_path: str) -> Iterator[Start]:
    """Start a command of either program, which is killed at the end of the test: ``start("consul", address, *words)``."""
    with ExitStack() as started:

        def start(program: str, address: str, *words: str) -> subprocess.Popen[str]:
            command = [*({"consul": [consul_path], "rostra": OURS}[program]), *words]
            pipe = subprocess.PIPE
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, env=_environment(address), text=True)
            started.enter_context(process)
            started.callback(process.kill)
            return process

        yield start
