"""The example ``two_services``: its own tests, and its requests while instances come and go."""

import json
import signal
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import httpx
import pytest

from rostra.client.httpx import Transport
from rostra.testing import Agent
from tests.support.ports import free_port
from tests.support.pressure import stretched
from tests.support.sizes import sized
from tests.support.waiting import eventually

from ..harness.program import Program, this_rostra
from ..harness.running import Running

pytestmark = pytest.mark.process

EXAMPLE = Path(__file__).parents[3] / "examples" / "two_services"
REQUESTS = sized(3_200, full=10_000)
CALLERS = 4
FAULTS = (signal.SIGKILL, signal.SIGTERM, signal.SIGKILL, signal.SIGKILL)


def test_the_tests_of_the_example_pass(tmp_path: Path) -> None:
    program = Program([sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "no:schemathesis"], this_rostra().environment)
    run = Running(program, tmp_path, ["-c", "/dev/null", f"--rootdir={EXAMPLE}", str(EXAMPLE)])
    try:
        assert run.wait(60.0) == 0, run.output
    finally:
        run.kill()
    assert "3 passed" in run.output


def test_no_request_fails_while_instances_are_killed_and_restarted(rostra_agent: Agent, tmp_path: Path) -> None:
    """Each fault has its share of the requests, and begins after the first of them. A new shop takes the port of the old one."""
    uvicorn = Program([sys.executable, "-m", "uvicorn"], {**this_rostra().environment, **rostra_agent.environment})
    outcomes: list[int | str] = []
    """The process of the shop that answered, or what went wrong."""

    def start(name: str, port: int) -> Running:
        patient = ["--timeout-keep-alive=600"] if name == "front" else []  # its callers do not repeat, and may stall
        process = Running(uvicorn, tmp_path, [f"{name}:app", f"--app-dir={EXAMPLE}", f"--port={port}", "--log-level=warning", *patient])
        stack.callback(process.kill)
        eventually(lambda: any(f"-{process.pid}-" in each.id for each in rostra_agent.client.health.instances(name)), 60.0, name)
        return process

    def call(count: int) -> None:
        """Asks the front without httpx, which would double the cost. A few more requests go to the shop, through the other transport."""
        with closing(HTTPConnection("127.0.0.1", front, timeout=stretched(30.0))) as connection:
            for number in range(count):
                connection.request("GET", "/offers/tea")
                response = connection.getresponse()
                outcomes.append(json.load(response)["shop"] if response.status == 200 else response.read().decode())
                if number % 25 == 0:
                    http.get("http://shop/prices/tea").raise_for_status()

    with ExitStack() as stack:
        shops = [(start("shop", port), port) for port in (free_port(), free_port(), free_port())]
        callers = stack.enter_context(ThreadPoolExecutor(CALLERS))  # ends last, when its requests have failed
        front_process = start("front", front := free_port())
        stack.callback(lambda: print(front_process.output))
        http = stack.enter_context(httpx.Client(transport=Transport(), timeout=stretched(30.0)))
        for fault in FAULTS:
            before, (shop, port) = len(outcomes), shops.pop(0)
            calls = callers.map(call, [REQUESTS // len(FAULTS) // CALLERS] * CALLERS)
            eventually(lambda: len(outcomes) > before + 100, 60.0, "requests are answered")  # noqa: B023
            shop.send(fault)
            shop.wait(60.0)
            shops.append((start("shop", port), port))
            list(calls)
    counts = Counter(outcomes)
    assert {outcome: count for outcome, count in counts.items() if isinstance(outcome, str)} == {}
    assert counts.total() == REQUESTS
    assert len(counts) > 3, "new processes of the shop have answered too"
