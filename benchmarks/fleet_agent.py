"""A client agent that has just joined each fleet: its start, its memory, its CPU time at rest, and commands that ask it.

- client agent: An additional agent without services. It serves one read at the start, and its idle usage is measured for 10 s after the
  request rows. The CLI commands use this agent, and report elapsed time.
"""

import http.client
import os
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from typing import Final

import fleet_data as data
from fleet_cluster import PORTS, Fleet, memory_mb, processor_s

from tests.support.consul import Agent

NUMBER: Final = 4
STARTS: Final = 3
COMMAND_RUNS: Final = 15
LIMIT_S: Final = 60.0
POLL_INTERVAL_S: Final = 0.01
KEY: Final = 1

type Samples = list[list[float]]
"""A list for each fleet."""


def first_answer_ms(fleets: Sequence[Fleet]) -> Samples:
    """Processor time from the start until a key was read. The first start, which creates the data directory, does not count."""
    samples: Samples = [[] for _ in fleets]
    for _ in range(STARTS + 1):
        for fleet, own in zip(fleets, samples, strict=True):
            with fleet.start_agent(NUMBER) as agent:
                wait_for_response(agent)
                own.append(processor_s(agent) * 1000)
    return [own[1:] for own in samples]


class Clients:
    """A new client agent of each fleet. They start with ``start`` or at the first use, and run until ``stack`` is closed."""

    def __init__(self, fleets: Sequence[Fleet], stack: ExitStack, rest_s: float) -> None:
        self._fleets = fleets
        self._stack = stack
        self._rest_s = rest_s
        self._agents: list[Agent] = []
        self._settled_at = 0.0

    def start(self) -> None:
        """Lets them settle while other rows are measured."""
        if not self._agents:
            self._agents = [self._stack.enter_context(fleet.start_agent(NUMBER + 1)) for fleet in self._fleets]
            for agent in self._agents:
                wait_for_response(agent)
            self._settled_at = time.monotonic() + self._rest_s

    def running(self) -> list[Agent]:
        self.start()
        time.sleep(max(0.0, self._settled_at - time.monotonic()))
        return self._agents

    def rest_ms(self) -> Samples:
        """Processor time in each second. It is one long sample, so that it includes slow timers."""
        agents = self.running()
        began, before = time.monotonic(), [processor_s(agent) for agent in agents]
        time.sleep(self._rest_s)
        return [[(processor_s(agent) - used) / (time.monotonic() - began) * 1000] for agent, used in zip(agents, before, strict=True)]

    def memory_mb(self) -> Samples:
        return [[memory_mb(agent)] for agent in self.running()]

    def members_ms(self) -> Samples:
        return self._command_ms(["members"], "agent-0")

    def kv_get_ms(self) -> Samples:
        return self._command_ms(["kv", "get", data.key(KEY)], data.key(KEY))

    def _command_ms(self, words: Sequence[str], expected: str) -> Samples:
        """By the clock on the wall. The first run does not count."""
        samples: Samples = [[] for _ in self._fleets]
        for _ in range(COMMAND_RUNS + 1):
            for fleet, agent, own in zip(self._fleets, self.running(), samples, strict=True):
                command = [*fleet.program.command, *words]
                environment = {**os.environ, "CONSUL_HTTP_ADDR": agent.http_address, "CONSUL_HTTP_TOKEN": agent.token}
                own.append(_run_ms(command, environment, expected))
        return [own[1:] for own in samples]


def _run_ms(command: Sequence[str], environment: Mapping[str, str], expected: str) -> float:
    began = time.perf_counter()
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        limit = threading.Timer(LIMIT_S, process.kill)  # the timeout of subprocess polls for the end, which adds milliseconds
        limit.daemon = True
        limit.start()
        output = process.communicate()[0]
        took_s = time.perf_counter() - began
        limit.cancel()
    if process.returncode or expected not in output:
        raise RuntimeError(f"{' '.join(command)}: {output[:300]}")
    return took_s * 1000


def wait_for_response(agent: Agent) -> None:
    """Tries often while the port is closed, which costs the agent nothing, and seldom once it refuses requests."""
    end, headers = time.monotonic() + LIMIT_S, {"X-Consul-Token": agent.token} if agent.token else {}
    while time.monotonic() < end and agent.process.poll() is None:
        try:
            with closing(http.client.HTTPConnection(agent.host, PORTS.http, timeout=LIMIT_S)) as connection:
                connection.request("GET", f"/v1/kv/{data.key(KEY)}?raw", headers=headers)
                if connection.getresponse().read().startswith(data.key(KEY).encode()):
                    return
            time.sleep(10 * POLL_INTERVAL_S)
        except ConnectionError:
            time.sleep(POLL_INTERVAL_S)
    raise RuntimeError(f"the new agent at {agent.host} does not answer")
