"""Agents to ask over HTTP, of rostra or of Consul.

Both programs take the same flags, so one list starts either. Each agent has a loopback address of its own and ports found free.
"""

import contextlib
import http.client
import json
import shutil
import subprocess
import sys
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1]))

from tests.support.consul import running_consul
from tests.support.ports import Ports
from tests.support.waiting import eventually

START_LIMIT_S = 60.0
LOADERS = 8
"""Connections that store data."""


@dataclass(frozen=True)
class Program:
    """What is measured. ``hosts``: the last byte of its first agent's address."""

    name: str
    command: Sequence[str]
    hosts: int


def programs() -> tuple[Program, Program]:
    """Ours, beside this interpreter, and the peer on PATH."""
    consul = shutil.which("consul")
    if consul is None:
        raise SystemExit("consul is not on PATH")
    return Program("rostra", [str(Path(sys.executable).with_name("rostra"))], 81), Program("consul", [consul], 91)


@dataclass(frozen=True)
class Agent:
    """One that runs."""

    host: str
    ports: Ports
    process: subprocess.Popen[bytes]

    @property
    def url(self) -> str:
        return f"http://{self.host}:{self.ports.http}"

    def connect(self, timeout_s: float = 30.0) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.host, self.ports.http, timeout=timeout_s)

    def get(self, target: str) -> Any:
        """The JSON of one answer. Raises OSError and ValueError."""
        with contextlib.closing(self.connect()) as connection:
            connection.request("GET", target)
            response = connection.getresponse()
            body = response.read()
        if response.status != 200:
            raise ValueError(f"{target}: {response.status} {body!r}")
        return json.loads(body)


@contextmanager
def started(program: Program, number: int, flags: Sequence[str]) -> Generator[Agent]:
    """One agent, until the end of the block."""
    host = f"127.0.0.{program.hosts + number}"
    with running_consul(*flags, node=f"{program.name}-{number}", host=host, ready=None, program=program.command) as agent:
        yield Agent(host, agent.ports, agent.process)


def wait_until_ready(agent: Agent) -> None:
    """Until its default reads list a node."""
    eventually(lambda: agent.get("/v1/catalog/nodes"), START_LIMIT_S, f"{agent.url} answers")


@contextmanager
def dev_agent(program: Program) -> Generator[Agent]:
    """One server for development, which keeps nothing."""
    with started(program, 0, ["-dev", "-log-level", "err", "-hcl", NO_CONNECTION_LIMIT]) as agent:
        wait_until_ready(agent)
        yield agent


NO_CONNECTION_LIMIT = "limits { http_max_conns_per_client = 12000 }"


def put(connection: http.client.HTTPConnection, target: str, body: object) -> None:
    """A write; anything but 200 ends the benchmark."""
    connection.request("PUT", target, json.dumps(body))
    response = connection.getresponse()
    text = response.read()
    if response.status != 200:
        raise SystemExit(f"{target}: {response.status} {text!r}")
