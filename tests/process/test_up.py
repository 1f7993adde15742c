"""``rostra up``: six processes with one command, and none after it."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.ports import Ports
from tests.support.system import has_ended
from tests.support.waiting import eventually

from .harness.deployment import HOST, ROLES
from .harness.program import prepared_rostra
from .harness.running import Running

pytestmark = pytest.mark.process

START_S = 60.0
Up = Callable[[Ports], tuple[Running, dict[str, int]]]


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
        starter.wait_for_line(rf"^{role} +\| .*catalog found", START_S)


@pytest.mark.parametrize("number", [signal.SIGINT, pytest.param(signal.SIGUSR2, marks=pytest.mark.long)], ids=["Ctrl-C", "SIGUSR2"])
def test_logs_are_labelled_a_death_is_shown_and_a_signal_stops_the_others_in_order(up: Up, tmp_path: Path, number: signal.Signals) -> None:
    starter, processes = up(Ports.free())
    wait_until_served(starter)
    assert list((tmp_path / "tmp").glob("rostra-*/catalog.sock"))
    os.kill(processes["dns"], signal.SIGKILL)
    starter.wait_for_line(r"^up +\| dns was killed by signal 9; the others continue")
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
    starter.wait_for_line(r"^up +\| gossip ended with exit code 1")
    assert all(map(has_ended, processes.values()))
