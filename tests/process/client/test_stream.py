"""Programs without an agent, and three servers: who lives stays in the catalog whichever server dies, and who dies leaves it."""

import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.support.waiting import eventually

from ..harness.machines import Machine, Site, servers_in, started
from ..harness.program import Program, this_rostra
from ..harness.running import Running

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

GRACE_S = 3.0
BOUND_S = GRACE_S * 4 / 3
"""A program that has died is removed after the grace period, and at most a third of it later."""
SLACK_S = 1.5
"""For the write that removes it, and for the test to see it."""

type Start = Callable[[str], Running]


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with started(servers_in(tmp_path_factory.mktemp("servers"), 3, first_host=81)) as found:
        yield found


@pytest.fixture
def start(servers: Site, tmp_path: Path) -> Iterator[Start]:
    """Starts a program, and returns when it is registered."""
    program = Program([sys.executable, str(Path(__file__).with_name("program.py"))], this_rostra().environment)
    listeners = [f"{server.host}:{server.ports.grpc}" for server in servers.machines]
    processes: list[Running] = []

    def start(service: str) -> Running:
        processes.append(Running(program, tmp_path / service, [service, str(GRACE_S), *listeners]))
        processes[-1].wait_for_line("-", 30)
        return processes[-1]

    yield start
    for process in processes:
        process.kill()


def instances(servers: Site, service: str) -> list[Any]:
    """As every running server has them. With their indexes: an instance that was away has new ones."""
    first, *others = [server.api.get(f"/v1/health/service/{service}?passing&stale").json() for server in servers.up]
    assert others == [first] * len(others)
    return list(first)


def server_of(servers: Site, process: Running) -> Machine | None:
    """The running server to which the program has a connection."""
    connections = psutil.Process(process.pid).net_connections("tcp")
    hosts = {each.raddr.ip.removeprefix("::ffff:") for each in connections if each.status == psutil.CONN_ESTABLISHED}
    return next((server for server in servers.up if server.host in hosts), None)


@contextmanager
def a_grace_period(servers: Site, start: Start, name: str) -> Generator[None]:
    """Begins with the death of a program, and ends when that is removed: for a living one, enough time to be removed too."""
    start(name).kill()
    yield
    eventually(lambda: instances(servers, name) == [], 30, f"{name} is removed")


def test_a_program_that_was_killed_is_gone_after_the_grace_period(servers: Site, start: Start) -> None:
    process = start("killed")
    (found,) = eventually(lambda: instances(servers, "killed"), 10)
    assert found["Node"]["Meta"] == {"external-node": "true"}
    process.kill()
    eventually(lambda: not instances(servers, "killed"), BOUND_S + SLACK_S, "it is gone")
    assert process.output.count("\n") == 0, "it complained"


def test_a_program_stays_when_its_server_or_the_leader_is_killed(servers: Site, start: Start) -> None:
    process = start("lives")
    before = eventually(lambda: instances(servers, "lives"), 10)

    for choose in (lambda: server_of(servers, process), servers.wait_for_leader):
        dies = eventually(choose, 10, "a server to kill")
        with a_grace_period(servers, start, f"dies-with-{dies.name}"):
            dies.kill()
        assert instances(servers, "lives") == before
        assert eventually(lambda: server_of(servers, process), 10, "it is connected") is not dies
        dies.start()
        servers.wait_for_leader()
        eventually(lambda: instances(servers, "lives") == before, 20, f"{dies.name} has it too")
