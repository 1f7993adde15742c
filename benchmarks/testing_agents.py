"""100 tests with a fresh agent each: rostra's pytest plugin beside a fixture that starts the real ``consul agent -dev`` for each test.

python benchmarks/testing_agents.py
"""

import json
import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from machine import describe

TESTS: Final = 100
PAIRS: Final = 3
RUN_LIMIT_S: Final = 300.0
NETWORK: Final = "127.34.0.0/16"

SETTINGS: Final = f"""\
[pytest]
rostra_network = {NETWORK}
addopts = -p no:cacheprovider -q
"""
BODY: Final = f"""
import pytest
from rostra.testing.requests import send_request

@pytest.mark.parametrize("number", range({TESTS}))
def test_keys(address, number):
    assert send_request(address, "GET", "/v1/kv/?keys").value == []
    assert send_request(address, "PUT", "/v1/kv/a", number).value is True
"""
ROSTRA: Final = """
@pytest.fixture
def address(rostra_agent):
    return rostra_agent.host, rostra_agent.ports.http
"""
CONSUL: Final = f"""
import subprocess
import time
from rostra.testing.addresses import addresses

hosts = addresses("{NETWORK}")

@pytest.fixture
def address():
    host = next(hosts)
    command = ["consul", "agent", "-dev", "-node=agent", f"-bind={{host}}", f"-client={{host}}", "-serf-wan-port=-1"]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    while True:
        assert process.poll() is None
        try:
            if send_request((host, 8500), "GET", "/v1/health/service/consul?passing").value:
                break
        except (OSError, ValueError):
            pass
        time.sleep(0.005)
    yield host, 8500
    process.kill()
    process.wait()
"""


@dataclass(frozen=True, slots=True)
class Sample:
    """One run of pytest: seconds by the clock and of the CPUs, and the median time until a test has its agent."""

    wall_s: float
    processor_s: float
    setup_s: float


def main() -> None:
    if shutil.which("consul") is None:
        sys.exit("needs consul on PATH")
    samples: dict[str, list[Sample]] = {"rostra": [], "consul": []}
    with tempfile.TemporaryDirectory() as directory:
        for _ in range(PAIRS):
            for name, fixture in (("rostra", ROSTRA), ("consul", CONSUL)):
                samples[name].append(_measure(Path(directory), BODY + fixture))
                print(name, samples[name][-1], file=sys.stderr)
    machine = describe(os.environ["PATH"])
    print(", ".join(f"{title} {machine[title]}" for title in ("machine", "system", "Python", "load before", "rostra", "Consul")))
    print(f"\n| {TESTS} tests, median of {PAIRS} runs | rostra | consul agent -dev |\n| --- | --- | --- |")
    for title, field in (("the whole run", "wall_s"), ("its CPU time", "processor_s"), ("until a test has its agent", "setup_s")):
        figures = [statistics.median(getattr(sample, field) for sample in samples[name]) for name in ("rostra", "consul")]
        print(f"| {title} | {' | '.join(f'{figure:.2f} s' if figure >= 1 else f'{figure * 1000:.0f} ms' for figure in figures)} |")


def _measure(directory: Path, text: str) -> Sample:
    """Runs the tests in a new process, with no plugin but rostra's."""
    (directory / "pytest.ini").write_text(SETTINGS)
    (directory / "test_keys.py").write_text(text)
    (directory / "conftest.py").write_text(TIMES)
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "rostra.testing.plugin"}
    before, started = _processor_s(), time.perf_counter()
    subprocess.run(
        [sys.executable, "-m", "pytest"], cwd=directory, env=environment, stdout=subprocess.DEVNULL, check=True, timeout=RUN_LIMIT_S
    )
    wall_s = time.perf_counter() - started
    setups = json.loads((directory / "setups.json").read_text())
    return Sample(wall_s, _processor_s() - before, statistics.median(setups))


TIMES: Final = """
import json
from pathlib import Path

setups = []

def pytest_runtest_logreport(report):
    if report.when == "setup":
        setups.append(report.duration)

def pytest_sessionfinish():
    Path("setups.json").write_text(json.dumps(setups))
"""


def _processor_s() -> float:
    """Of all processes that have ended and were waited for: each run waits for its agents."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


if __name__ == "__main__":
    main()
