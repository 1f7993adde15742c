"""Three durable servers and a client agent of one program, with TLS between them, encrypted gossip, and optional access control."""

import asyncio
import json
import random
import shutil
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import fleet_data as data
import psutil
import uvloop
from fleet_load import Http, Listener, store_all
from http_agents import Program
from row_names import CONTAINERS, ONE_PROCESS, PAIRED, REPLICA, SEPARATE

from tests.support.consul import Agent, agent_command
from tests.support.ports import Ports
from tests.support.waiting import eventually

START_S: Final = 180.0
STAGE_S: Final = 300.0
PORTS: Final = Ports(http=8500, dns=8600, grpc=8502, server=8300, serf_lan=8301, serf_wan=8302)
HTTPS: Final = 8501
COMMANDS: Final = {
    ONE_PROCESS: ["agent"],
    PAIRED: ["gossip", "agent -roles=consensus,catalog", "local", "dns", "gateway"],
    SEPARATE: ["gossip", "consensus", "catalog", "local", "dns", "gateway"],
    CONTAINERS: ["gossip", "consensus", "catalog", "dns", "gateway"],
    REPLICA: ["agent"],
}
"""The processes of a server in each layout. The last one serves HTTP."""

type Stages = Callable[[], Iterator[tuple[str, Iterator[Http]]]]


@dataclass(frozen=True)
class Fleet:
    """``agents`` are the servers, and last the client. A server of several processes is represented by its gateway."""

    program: Program
    directory: Path
    agents: list[Agent]
    server_processes: list[dict[str, Agent]]
    """The processes of each server, by their commands in ``COMMANDS``."""
    tls: ssl.SSLContext
    access: bool
    start_agent: Callable[[int], AbstractContextManager[Agent]]
    """Runs the agent with a number; from 4 on, a further client. It does not wait for a response."""
    restart_client: Callable[[Mapping[str, object]], None]
    """Replaces the client by a new process that has these further settings, and waits until it serves."""
    client_settings: dict[str, object] = field(default_factory=dict)
    """The further settings of the present client."""

    @property
    def name(self) -> str:
        return self.program.name

    def listener(self, of_leader: bool = False) -> Listener:
        host = self.agents[0].get("/v1/status/leader").partition(":")[0] if of_leader else self.agents[-1].host
        return self.listener_at(host)

    def listener_at(self, host: str) -> Listener:
        return Listener(host, PORTS.http, HTTPS, PORTS.dns, self.tls)

    def processor_s(self) -> float:
        """Of all agents together."""
        return sum(map(processor_s, self.agents))

    def memory_mb(self) -> list[float]:
        """Anonymous resident memory of each agent."""
        return list(map(memory_mb, self.agents))


def memory_mb(agent: Agent) -> float:
    """Anonymous resident memory: without the pages of program files, which processes share and the kernel can drop."""
    memory = psutil.Process(agent.process.pid).memory_info()
    return float(memory.rss - memory.shared) / 1e6


def processor_s(agent: Agent) -> float:
    return process_cpu_s(agent.process.pid)


def process_cpu_s(pid: int) -> float:
    """Returns the CPU time of a process, with nanosecond precision."""
    return time.clock_gettime(~pid << 3 | 2)  # Linux's CPU clock of a process: clock_getcpuclockid(3)


@contextmanager
def running_fleet(
    program: Program, directory: Path, network: str, stages: Stages = data.stages, *, access: bool = True, layout: str = ONE_PROCESS
) -> Generator[Fleet]:
    """The agents have the addresses ``network.N``. A directory that was filled before is used as it is. Each process logs to a
    file in it. ``layout`` applies to the servers."""
    filled = directory / "filled"
    if not filled.exists():
        make_certificates(directory)

    def host(number: int) -> str:
        return f"{network}.{program.hosts + number}"

    @contextmanager
    def start(number: int, further: Mapping[str, object] | None = None, words: str = "agent") -> Generator[Agent]:
        role, *flags = words.split()
        file, node = directory / f"{number}-{role}.json", f"agent-{number}"
        file.write_text(json.dumps({**agent_settings(directory, number, [host(each) for each in range(3)], access), **(further or {})}))
        if layout == CONTAINERS and number < 3:
            flags += container_flags(directory / str(number), role, host(number))
        command = agent_command(f"-config-file={file}", *flags, node=node, host=host(number), ports=PORTS, program=program.command)
        command[len(program.command)] = role
        with (
            file.with_suffix(".log").open("a") as log,
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process,
        ):
            try:
                yield Agent(node, host(number), PORTS, process, data.MANAGEMENT if access else "")
            finally:
                process.kill()

    def restart_client(further: Mapping[str, object]) -> None:
        client_stack.close()
        joined = {"retry_join": random.sample([host(each) for each in range(3)], 3)}  # Consul's choice of a server depends on it
        agents[-1] = client_stack.enter_context(start(3, {**joined, **further}))
        fleet.client_settings.clear()
        fleet.client_settings.update(further)
        eventually(lambda: is_ready(agents[-1]), START_S, f"the client of {program.name} serves again")

    with ExitStack() as stack, ExitStack() as client_stack:
        servers = [{words: stack.enter_context(start(number, None, words)) for words in COMMANDS[layout]} for number in range(3)]
        agents = [*(each[COMMANDS[layout][-1]] for each in servers), client_stack.enter_context(start(3))]
        for agent in agents:
            eventually(lambda agent=agent: is_ready(agent), START_S, f"{program.name} at {agent.host} serves")  # type: ignore[misc]
        tls = ssl.create_default_context(cafile=directory / "consul-agent-ca.pem")
        tls.check_hostname = False
        fleet = Fleet(program, directory, agents, servers, tls, access, start, restart_client)
        if not filled.exists():
            for name, requests in stages():
                if access or name not in data.ACCESS_STAGES:
                    began = time.monotonic()
                    uvloop.run(asyncio.wait_for(store_all(fleet.listener(of_leader=name != "checks"), requests, 8), STAGE_S))
                    print(f"{program.name}: stored {name} in {time.monotonic() - began:.0f} s", flush=True)
            filled.touch()
        queries = data.QUERIES if stages is data.stages else 0
        eventually(lambda: all(len(agent.get("/v1/query?stale")) == queries for agent in agents), START_S, "all have the last data")
        yield fleet


def container_flags(directory: Path, role: str, host: str) -> list[str]:
    """Creates the volume of a role, and returns the flags of compose-five.yaml: TCP, and only the hints in common."""
    if not (volume := directory / role).exists():
        volume.mkdir(parents=True)
        (shared := directory / "hints").mkdir(exist_ok=True)
        (volume / "hints").symlink_to(shared)
    return [
        f"-data-dir={volume}",
        "-full-gateway",
        f"-grpc-addr={host}",
        *(f"-{each}={host}" for each in ("gossip", "consensus", "catalog")),
    ]


def is_ready(agent: Agent) -> bool:
    if agent.process.poll() is not None:
        raise RuntimeError(f"the agent at {agent.host} has ended; is the address in use?")
    knows_token = not agent.token or bool(agent.get("/v1/acl/token/self"))
    return knows_token and len(agent.get("/v1/status/peers")) == 3 and bool(agent.get("/v1/health/node/agent-3"))


def make_certificates(directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)  # of a run that was stopped
    directory.mkdir(parents=True)
    for words in ("ca create", "cert create -server", "cert create -client"):
        subprocess.run([sys.executable, "-m", "rostra", "tls", *words.split()], cwd=directory, check=True, capture_output=True)


def agent_settings(directory: Path, number: int, servers: list[str], access: bool) -> dict[str, object]:
    """In the spelling that Consul 1.8 knows too."""
    kind = "server" if number < 3 else "client"
    acl = {"enabled": True, "default_policy": "deny", "tokens": dict.fromkeys(("master", "agent", "default"), data.MANAGEMENT)}
    return {
        **({"server": True, "bootstrap_expect": 3} if number < 3 else {}),
        "data_dir": str(directory / str(number)),
        "datacenter": "dc1",
        "retry_join": servers,
        "retry_interval": "1s",
        "log_level": "warn",
        "encrypt": "Zm9yIGEgYmVuY2htYXJrIG9ubHksIG5vIHNlY3JldCE=",
        "ca_file": str(directory / "consul-agent-ca.pem"),
        "cert_file": str(directory / f"dc1-{kind}-consul-0.pem"),
        "key_file": str(directory / f"dc1-{kind}-consul-0-key.pem"),
        "verify_incoming_rpc": True,
        "verify_outgoing": True,
        "verify_server_hostname": True,
        "ports": {"https": HTTPS},
        "limits": {"http_max_conns_per_client": 12_000},
        **({"acl": acl} if access else {}),
    }
