"""``rostra up``: six processes or a cluster with one command, and none after it."""

import os
import re
import signal
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from rostra.cli.main import main
from tests.support.ports import Ports
from tests.support.system import has_ended
from tests.support.waiting import eventually

from .harness.deployment import HOST, ROLES
from .harness.program import prepared_rostra
from .harness.running import Running

pytestmark = pytest.mark.process

START_S = 60.0
type Up = Callable[[Ports], tuple[Running, dict[str, int]]]


@pytest.fixture
def up(tmp_path: Path) -> Iterator[Up]:
    """Returns the starter, and the ID of each of its processes."""
    with ExitStack() as stack:

        def start(ports: Ports) -> tuple[Running, dict[str, int]]:
            starter = Running(prepared_rostra(), tmp_path, ["up", "-node=first", *ports.flags()])
            stack.callback(starter.kill)
            return starter, {role: int(starter.wait_for_line(rf"^up +\| {role} is process", START_S).split()[-1]) for role in ROLES}

        yield start


def wait_until_served(starter: Running) -> None:
    for role in ("local", "dns", "gateway"):
        starter.wait_for_line(rf"^{role} +\| .*connected to catalog", START_S)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGUSR2], ids=["Ctrl-C", "SIGUSR2"])
def test_logs_are_labelled_a_death_is_shown_and_a_signal_stops_the_others_in_order(up: Up, tmp_path: Path, number: signal.Signals) -> None:
    starter, processes = up(Ports.free())
    wait_until_served(starter)
    assert list((tmp_path / "tmp").glob("rostra-*/catalog.sock"))
    os.kill(processes["dns"], signal.SIGKILL)
    starter.wait_for_line(r"^up +\| dns was killed by signal 9; the other processes keep running")
    starter.send(signal.SIGHUP)
    starter.wait_for_line(r"^catalog +\| .*configuration reloaded")
    starter.send(number)
    assert starter.wait(START_S) == 0, starter.output
    stopped = [line.split()[0] for line in starter.lines if line.endswith("agent: stopped")]
    assert stopped == ["gateway", "local", "catalog", "consensus", "gossip"]
    assert {line.partition(" | ")[0].strip() for line in starter.lines} <= {"up", *ROLES}
    assert (starter.errors, list((tmp_path / "tmp").glob("rostra-*"))) == ([], [])


def test_no_process_is_left_when_the_starter_is_killed(up: Up) -> None:
    starter, processes = up(Ports.free())
    wait_until_served(starter)
    starter.kill()
    eventually(lambda: all(map(has_ended, processes.values())), 30.0, "all six have ended")


def test_a_process_that_cannot_start_ends_all(up: Up) -> None:
    ports = Ports.free()
    with socket.create_server((HOST, ports.serf_lan)):
        starter, processes = up(ports)
        assert starter.wait(START_S) == 1
    starter.wait_for_line(rf"^gossip +\| .*{ports.serf_lan}")
    starter.wait_for_line(r"^up +\| gossip exited with code 1")
    assert all(map(has_ended, processes.values()))


def test_a_node_of_a_cluster_stays_down_until_it_is_started_and_ctrl_c_ends_all(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    ports = Ports.free()

    def rostra(*words: str) -> tuple[int, str]:
        return main([*words, *ports.flags("http")]), "".join(capsys.readouterr()).strip()

    starter = Running(prepared_rostra(), tmp_path, ["up", "-clients=1", *ports.flags()])
    try:
        starter.wait_for_line("the cluster is ready", START_S)
        assert rostra("up", "-start=client-1") == (1, "rostra up: -start: client-1 is already running")
        assert rostra("up", "-stop=web") == (1, "rostra up: -stop: unknown node 'web'; must be one of: server-1, client-1")
        assert "is already running" in rostra("up", "-servers=1")[1]
        assert rostra("up", "-kill=server-1") == (0, "server-1 was killed by signal 9")
        assert "server-1 is not running" in rostra("up", "-stop=server-1")[1]
        printed = starter.wait_for_line("to start it again").partition("again: rostra ")[2]
        assert main(printed.split()) == 0
        starter.send(signal.SIGINT)
        assert starter.wait(START_S) == 0, starter.output
    finally:
        starter.kill()
    processes = [int(each) for each in re.findall(r"is process (\d+)", starter.output)]
    assert [has_ended(each) for each in processes] == [True] * 3
    assert (starter.errors, list((tmp_path / "tmp").glob("rostra-*"))) == ([], [])


def test_a_node_that_cannot_start_ends_the_cluster_and_shows_its_log(tmp_path: Path) -> None:
    (tmp_path / "client-1").touch()
    starter = Running(prepared_rostra(), tmp_path, ["up", "-clients=1", f"-data-dir={tmp_path}", *Ports.free().flags()])
    try:
        assert starter.wait(START_S) == 1, starter.output
    finally:
        starter.kill()
    starter.wait_for_line(r"^client-1 \| .*client-1")
    starter.wait_for_line(r"^up +\| client-1 failed with exit code 1$")


def test_the_configuration_of_the_five_services_starts_five(tmp_path):
    starter = Running(prepared_rostra(), tmp_path, ["up", "-full-gateway", "-grpc-addr=127.0.85.1", *Ports.free().flags()])
    try:
        starter.wait_for_line(r"^gateway +\| .*connected to catalog", START_S)
        assert set(re.findall(r"(\w+) is process", starter.output)) == set(ROLES) - {"local"}
        starter.send(signal.SIGINT)
        assert starter.wait(START_S) == 0
    finally:
        starter.kill()
