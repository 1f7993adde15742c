"""Does PostgreSQL under Patroni keep its primary while the leader of the servers is killed, frozen or cut off?

Each trial has a new cluster in network namespaces, so it needs root. All trials of a round run at the same time: they mostly wait.

- Cluster. Each trial starts three servers and two client agents in network namespaces, with TLS and ACLs. rostra uses its default timing.
  Consul runs both with its default timing and with ``raft_multiplier = 1``, which its manual recommends for production.
- Database. Patroni 4.1.5 manages a PostgreSQL 15 primary and replica, each with its own client agent. It uses the default timeouts
  (``ttl`` 30, ``loop_wait`` 10, ``retry_timeout`` 10), and ``failsafe_mode`` is disabled.
- Result. Each cell counts the trials in which Patroni demoted the primary. The benchmark inserts one row per second for 50 s. The
  durations in parentheses are the outages during which no database accepted writes.
"""

import argparse
import json
import os
import random
import shutil
import signal
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import fleet_data
import lost_leader_page as page
import machine
import msgspec
import pages
import report
from fleet_cluster import PORTS, START_S, agent_settings, is_ready, make_certificates
from http_agents import programs

from tests.interop.patroni.members import USER, Member
from tests.process.harness.lan import Lan, reason_against
from tests.support.consul import Agent, running_consul
from tests.support.waiting import eventually

NODES: Final = tuple(f"agent-{number}" for number in range(5))
"""Three servers, and a client for each database."""
TIMES: Final = {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}
"""Patroni's defaults."""
FAULT_S: Final = 30.0
AFTER_S: Final = 20.0
WRITE_EVERY_S: Final = 1.0


class Database(Member):
    """A member with Patroni's default times, on an address that its agent can check."""

    def _settings(self, *arguments: Any) -> Mapping[str, Any]:
        settings = super()._settings(*arguments)
        settings["bootstrap"]["dcs"] |= TIMES
        settings["postgresql"]["pg_hba"] += [f"host {what} all {self._host}/32 trust" for what in ("all", "replication")]
        return settings


def start_agents(stack: ExitStack, lan: Lan, directory: Path, contender: str) -> list[Agent]:
    """Returns the agents with the addresses at which they answer also during a fault."""
    ours, consul = programs()
    command = (ours if contender == page.OURS else consul).command
    timing = {"performance": {"raft_multiplier": 1}} if contender == page.TUNED else {}
    servers = [lan.hosts[name].address for name in NODES[:3]]
    make_certificates(directory)
    agents = []
    for number, host in enumerate(lan.hosts.values()):
        file = directory / f"{number}.json"
        file.write_text(json.dumps(agent_settings(directory, number, servers, access=True) | timing))
        running = running_consul(
            f"-config-file={file}", f"-client={host.client_address}", node=host.name, host=host.address, ports=PORTS,
            token=fleet_data.MANAGEMENT, ready=None, program=["ip", "netns", "exec", host.namespace, *command],
        )  # fmt: skip
        agents.append(replace(stack.enter_context(running), host=host.client_address))
    for agent in agents:
        eventually(partial(is_ready, agent), START_S, f"{contender}: {agent.node} serves")
    return agents


def start_databases(stack: ExitStack, lan: Lan, directory: Path, clients: Sequence[Agent]) -> list[Database]:
    """Returns the primary and its replica."""
    databases = []
    for client in clients:
        databases.append(database := Database(directory, client.node, lan.own_address, client.http_address))
        stack.callback(database.kill)
        database.start()
        eventually(partial(is_running, client), START_S, f"PostgreSQL runs on {client.node}")
    eventually(lambda: not databases[0].query("CREATE TABLE writes ()"), START_S, "the primary takes writes")
    return databases


def is_running(client: Agent) -> bool:
    return bool(client.get(f"/v1/kv/service/demo/members/{client.node}?raw")["state"] == "running")


def takes_a_write(databases: Sequence[Database]) -> bool:
    for database in databases:
        with suppress(OSError):
            database.query("INSERT INTO writes DEFAULT VALUES")
            return True
    return False


def outage_s(databases: Sequence[Database], watched_s: float) -> float:
    """Returns for how much of this time no database took a write."""
    lost_s, end = 0.0, time.monotonic() + watched_s
    while (began := time.monotonic()) < end:
        is_written = takes_a_write(databases)
        time.sleep(WRITE_EVERY_S)
        lost_s += 0 if is_written else time.monotonic() - began
    return lost_s


def harm_leader(undo: ExitStack, lan: Lan, agents: Sequence[Agent], fault: str) -> None:
    address = agents[0].get("/v1/status/leader").partition(":")[0]
    leader = next(agent for agent in agents if lan.hosts[agent.node].address == address)
    if fault == page.KILLED:
        leader.process.kill()
    elif fault == page.FROZEN:
        leader.process.send_signal(signal.SIGSTOP)
        undo.callback(leader.process.send_signal, signal.SIGCONT)
    else:
        lan.partition([leader.node], [name for name in NODES if name != leader.node])
        undo.callback(lan.repair_all)


def run_trial(contender: str, fault: str, together: threading.Barrier) -> page.Trial:
    """No trial starts or stops its processes while another one measures."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lost-leader-", ignore_cleanup_errors=True)))
        shutil.chown(directory, USER)
        lan = stack.enter_context(Lan(NODES).running())
        agents = start_agents(stack, lan, directory / "agents", contender)
        databases = start_databases(stack, lan, directory, agents[3:])
        together.wait()
        if outage_s(databases, TIMES["loop_wait"] * (1 + random.random())):  # the fault comes at any point of Patroni's loop
            raise RuntimeError(f"{contender}: a write failed before the fault")
        logged = len(databases[0].log.read_text())
        with ExitStack() as undo:
            harm_leader(undo, lan, agents, fault)
            lost_s = outage_s(databases, FAULT_S)
        lost_s += outage_s(databases, AFTER_S)
        is_demoted = "Demoting self" in databases[0].log.read_text()[logged:]
        together.wait()
    return page.Trial(contender=contender, fault=fault, is_demoted=is_demoted, outage_s=round(lost_s))


def run_round() -> list[page.Trial]:
    cases = [(contender, fault) for contender in page.CONTENDERS for fault in page.FAULTS]
    together = threading.Barrier(len(cases))
    with ThreadPoolExecutor(len(cases)) as pool:
        runs = [pool.submit(run_trial, *case, together) for case in cases]
        for run in runs:
            run.add_done_callback(lambda done: together.abort() if done.exception() else None)
    causes_first = sorted(runs, key=lambda run: isinstance(run.exception(), threading.BrokenBarrierError))
    return [run.result() for run in causes_first]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-rounds", type=int, default=5, help="each takes about two minutes")
    parser.add_argument("-publish", action="store_true", help=f"write {page.PAGE}")
    options = parser.parse_args()
    if reason := reason_against():
        raise SystemExit(reason)
    results = page.Results(machine.describe(os.environ["PATH"]), [])
    for number in range(options.rounds):
        results.trials += run_round()
        print(f"after round {number + 1} of {options.rounds}:", *map(" | ".join, page.lines(results)), sep="\n", flush=True)
    if options.publish:
        (report.ROOT / page.SAMPLES).write_bytes(msgspec.json.encode(results).replace(b'{"contender"', b'\n{"contender"') + b"\n")
        report.write(pages.read(report.ROOT), report.ROOT)


if __name__ == "__main__":
    main()
