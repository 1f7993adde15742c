"""Agents of a secure cluster, each in a network namespace of its own, with the usual ports."""

from __future__ import annotations

import itertools
import json
import signal
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.process.harness.http import Api
from tests.process.harness.lan import Lan
from tests.process.harness.names import Resolver
from tests.process.harness.program import Program, prepared_rostra
from tests.process.harness.running import Running
from tests.support.waiting import eventually

from .machines import QUICK

SOON_S = 90.0
PATIENT = '-hcl=performance { rpc_hold_timeout = "25s" }'
SERVICE = "shop.service.consul"


class Agent:
    """Agents talk on ``address``. The test asks on the other network."""

    def __init__(self, town: Town, name: str) -> None:
        self.name = name
        self.host = town.lan.hosts[name]
        self.address = self.host.address
        self.data = town.folder / name
        self.api = Api(f"{self.host.client_address}:8500")
        self.dns = Resolver(self.host.client_address, 8600)
        self.processes: list[Running] = []
        self._town = town
        self._flags: Sequence[str] = ()
        self._program = prepared_rostra()

    def start(self, *flags: str, program: Program | None = None) -> Agent:
        """Without flags or a program, those of the last start."""
        self._flags, self._program = flags or self._flags, program or self._program
        own = (f"-node={self.name}", f"-bind={self.address}", f"-client={self.host.client_address}", f"-data-dir={self.data}")
        arguments = ["agent", *own, *QUICK, PATIENT, *self._town.flags, *self._flags]
        self.processes.append(Running(self.host.program(self._program), self._town.folder, arguments))
        return self

    def stop(self) -> None:
        self.processes[-1].send(signal.SIGTERM)
        self.processes[-1].wait(SOON_S)

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def serves(self) -> Agent:
        """Waits until it writes, and finds itself by DNS."""

        def is_ready() -> bool:
            self.api.act_for(self._town.token)
            return self.api.put("/v1/kv/serves").is_success and self.dns.addresses(f"{self.name}.node.consul") == [self.address]

        eventually(is_ready, SOON_S, f"{self.name} serves")
        return self

    def offer(self, token: str) -> None:
        """Registers an instance of the service."""
        headers = {"X-Consul-Token": token}
        eventually(
            lambda: self.api.ask("PUT", "/v1/agent/service/register", {"Name": "shop", "Port": 80}, headers=headers).is_success, SOON_S
        )

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """A command of the operator. It may take as long as a change of secrets."""
        town = self._town
        environment = {"CONSUL_HTTP_ADDR": self.api.address, "CONSUL_HTTP_TOKEN": town.token, **town.environment}
        command = Running(Program(prepared_rostra().command, environment, is_prepared=True), town.folder, words)
        try:
            return subprocess.CompletedProcess(words, command.wait(2 * SOON_S), "\n".join(command.lines), "\n".join(command.errors))
        finally:
            command.kill()

    def cli(self, *words: str) -> str:
        done = self.run(*words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def voters(self) -> set[str]:
        return {each["Node"] for each in self.api.get("/v1/operator/raft/configuration").json()["Servers"] if each["Voter"]}

    @property
    def gossip_keys(self) -> set[str]:
        return set(json.loads((self.data / "gossip" / "lan.keyring").read_text()))

    def file(self, name: str) -> str:
        return (self.data / "admission" / name).read_text()


class Town:
    """``token`` and ``environment`` are the operator's. ``flags`` are for every agent."""

    def __init__(self, folder: Path, lan: Lan) -> None:
        self.folder = folder
        self.lan = lan
        self.token = ""
        self.environment: dict[str, str] = {}
        self.flags: Sequence[str] = ()
        self.agents = {name: Agent(self, name) for name in lan.hosts}

    def __getitem__(self, name: str) -> Agent:
        return self.agents[name]


@contextmanager
def town_in(folder: Path, names: Sequence[str]) -> Iterator[Town]:
    with Lan(names).running() as lan:
        town = Town(folder, lan)
        try:
            yield town
        finally:
            for agent in town.agents.values():
                agent.kill()
                agent.api.close()
                (folder / f"{agent.name}.log").write_text("\n".join(process.output for process in agent.processes))


@contextmanager
def traffic(agent: Agent, token: str) -> Iterator[list[set[str]]]:
    """Writes, reads and asks DNS without a break. No request may fail, and the agent's own instance is in every answer. Yields the
    answers of DNS so far."""
    api, done, failures, answers = Api(agent.api.address), threading.Event(), [], []
    api.act_for(token)

    def work() -> None:
        for number in itertools.count():
            try:
                api.put("/v1/kv/traffic", number, within_s=30).raise_for_status()
                assert api.get("/v1/kv/traffic?raw", within_s=30).text == str(number)
                answers.append(set(agent.dns.addresses(SERVICE, tcp=True, within_s=30)))
                assert agent.address in answers[-1]
            except Exception as error:
                failures.append(error)
            if done.wait(0.2):
                return

    worker = threading.Thread(target=work)
    worker.start()
    try:
        yield answers
    finally:
        done.set()
        worker.join()
        api.close()
    assert failures == []
    assert answers
