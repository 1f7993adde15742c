"""Applications that register themselves as ``shop``, and the servers that run them."""

import os
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx
import pytest

from tests.support.pressure import stretched

from ...harness.deployment import HOST
from ...harness.http import PLAIN, Api
from ...harness.program import Program, this_rostra
from ...harness.running import Running

APPLICATIONS = Path(__file__).parent / "applications"

type Serve = Callable[..., Running]


@pytest.fixture
def serve(tmp_path: Path) -> Iterator[Serve]:
    """Starts a server with an agent's address and arguments: ``serve("127.0.0.1:8500", "uvicorn", "shop:app", "--port=80")``."""
    started: list[Running] = []

    def serve(agent: str, server: str, *arguments: str) -> Running:
        environment = {**this_rostra().environment, "CONSUL_HTTP_ADDR": agent, "PYTHONPATH": str(APPLICATIONS)}
        started.append(Running(Program([sys.executable, "-m", server], environment), tmp_path, arguments))
        return started[-1]

    yield serve
    for process in started:
        process.send(signal.SIGTERM)
    for process in started:
        try:
            process.wait()
        except AssertionError:
            os.killpg(process.pid, signal.SIGKILL)  # with its workers
            raise


def answers(port: int) -> bool:
    return httpx.get(f"http://{HOST}:{port}/", timeout=stretched(10.0), **PLAIN).text == "ok"


def processes(api: Api) -> set[int]:
    """Of the instances that are found: their ID has it."""
    entries = api.get("/v1/health/service/shop?passing").json()
    return {int(entry["Service"]["ID"].split("-")[1]) for entry in entries}
