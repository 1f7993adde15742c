"""Tests of both services. ``rostra_agent`` gives each test its own agent, and the services find it by themselves.

pytest examples/two_services
"""

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import front
import pytest
import shop
from fastapi.testclient import TestClient

from rostra.testing import Agent

type StartShop = Callable[[], subprocess.Popen[bytes]]


@pytest.fixture
def start_shop(rostra_agent: Agent) -> Iterator[StartShop]:
    """Starts a process of the shop, and returns it when it can be found."""
    started: list[subprocess.Popen[bytes]] = []

    def start() -> subprocess.Popen[bytes]:
        started.append(subprocess.Popen([sys.executable, "-m", "uvicorn", "shop:app", "--port", "0"], cwd=Path(__file__).parent))
        next(change for change in rostra_agent.client.health.watch("shop") if len(change.instances) == len(started))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait()


def test_the_shop_knows_its_prices(rostra_agent: Agent) -> None:
    with TestClient(shop.app) as browser:
        assert browser.get("/prices/tea").json()["price"] == 3


def test_without_a_shop_the_front_says_why(rostra_agent: Agent) -> None:
    with TestClient(front.app) as browser:
        answer = browser.get("/offers/tea")
    assert (answer.status_code, answer.json()["detail"]) == (502, "the shop does not answer: no healthy instance of shop")


def test_a_killed_shop_costs_no_request(start_shop: StartShop) -> None:
    first, second = start_shop(), start_shop()
    with TestClient(front.app) as browser:
        assert browser.get("/offers/soup").status_code == 404
        first.kill()  # the agent notices that only after 10 s
        first.wait()
        for _ in range(20):
            assert browser.get("/offers/tea").json() == {"offer": "tea for 3", "shop": second.pid}
