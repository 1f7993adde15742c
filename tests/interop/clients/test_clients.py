"""Small programs that use Consul through its client libraries, run unchanged against a real Consul and against rostra: they print the same.

``./install`` brings the libraries. py-consul comes with the development dependencies. A library that is not here is skipped, also where
real peers are required (tests/conftest.py): they are many, and some take minutes to install.
"""

import importlib.util
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from rostra.common.model.first_index import clock_index
from tests.support.consul import running_consul
from tests.support.waiting import eventually

from ...process.harness.deployment import dev_agent
from .libraries import LIBRARIES

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

PROGRAMS = Path(__file__).parent / "programs"
NODE = "n1"


@pytest.fixture(scope="module")
def agents(require: Callable[..., None], tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, str]]:
    """The HTTP addresses of a Consul and a rostra in development mode, both with a healthy node of the same name. rostra has
    the large indexes of a cluster that was recovered from an old backup."""
    require("consul")
    ours = dev_agent(tmp_path_factory.mktemp("rostra"), f"-hcl=raft_first_index = {clock_index(time.time())}", node=NODE)
    try:
        ours.start()
        eventually(lambda: ours.api.get("/v1/health/state/passing").json(), 60, "rostra's node is healthy")
        with running_consul("-dev", node=NODE) as theirs:
            yield theirs.http_address, ours.http_address
    finally:
        ours.stop()


def with_python(program: str, library: str = "") -> Callable[[Path], list[str]]:
    """The program with the library from a directory of its own, or with the one that is installed."""
    directory = LIBRARIES / library

    def command(_: Path) -> list[str]:
        if not (directory.is_dir() if library else importlib.util.find_spec("consul")):
            pytest.skip(f"needs {library or 'py-consul'}: {PROGRAMS.parent}/install python")
        return ["env", f"PYTHONPATH={directory if library else ''}", sys.executable, str(PROGRAMS / program)]

    return command


def with_node(package: str) -> Callable[[Path], list[str]]:
    def command(_: Path) -> list[str]:
        directory = LIBRARIES / "node_modules"
        if shutil.which("node") is None or not (directory / package).is_dir():
            pytest.skip(f"needs Node.js and its package {package}: {PROGRAMS.parent}/install node")
        return ["env", f"NODE_PATH={directory}", f"PACKAGE={package}", "node", str(PROGRAMS / "consul_node.js")]

    return command


def with_go(directory: Path) -> list[str]:
    library = LIBRARIES / "gocode"
    if shutil.which("go") is None or not library.is_dir():
        pytest.skip(f"needs Go and Consul's client library: {PROGRAMS.parent}/install go")
    built = directory / "consul_go"
    environ = {**os.environ, "GO111MODULE": "off", "GOPATH": str(library)}
    subprocess.run(["go", "build", "-o", str(built), str(PROGRAMS / "consul_go.go")], env=environ, check=True, timeout=280)
    return [str(built)]


@pytest.mark.parametrize(
    "command",
    [
        pytest.param(with_python("consul_python.py"), id="py-consul"),
        pytest.param(with_python("keys_python.py"), id="py-consul-keys"),
        pytest.param(with_python("queries_python.py"), id="py-consul-queries"),
        pytest.param(with_python("recipes_python.py"), id="recipes"),
        pytest.param(with_python("consul_command.py"), id="commands"),
        pytest.param(with_python("consul_python.py", "python-consul"), id="python-consul"),
        pytest.param(with_python("consul_python.py", "python-consul2"), id="python-consul2"),
        pytest.param(with_python("consulate_python.py", "py-ms-consulate"), id="consulate"),
        pytest.param(with_python("discovery_python.py", "discovery-client"), id="discovery-client"),
        pytest.param(with_node("consul"), id="node"),
        pytest.param(with_node("consul-0"), id="node-0.x"),
        pytest.param(with_go, id="go"),
    ],
)
def test_a_program_prints_the_same(command: Callable[[Path], list[str]], agents: tuple[str, str], tmp_path: Path) -> None:
    words = command(tmp_path)
    runs = [subprocess.Popen([*words, address], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) for address in agents]
    theirs, ours = (run.communicate(timeout=120)[0].splitlines() for run in runs)
    assert ours == theirs
    assert [run.returncode for run in runs] == [0, 0], ours
    assert ours[-1].startswith("left ")
