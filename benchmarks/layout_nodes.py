"""One durable server in each layout of rostra's processes, and its counterpart in Consul."""

import ssl
import subprocess
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from fleet_cluster import COMMANDS, PORTS, START_S, container_flags, memory_mb, processor_s
from fleet_load import Listener
from http_agents import NO_CONNECTION_LIMIT, Program
from row_names import CONTAINERS, ONE_PROCESS, REPLICA

from tests.support.consul import Agent, is_registered
from tests.support.waiting import eventually


@dataclass(frozen=True)
class Node:
    """All processes of a layout. The last one serves HTTP."""

    processes: list[Agent]
    listener: Listener

    def cpu_s(self) -> float:
        return sum(map(processor_s, self.processes))

    def is_running(self) -> bool:
        """Whether the main thread of a process runs or waits for a core. ``cpu_s`` lags behind a running thread by up to a tick."""
        return any(
            Path(f"/proc/{each.process.pid}/task/{each.process.pid}/stat").read_bytes().split()[2] == b"R" for each in self.processes
        )

    def memory_mb(self) -> float:
        return sum(map(memory_mb, self.processes))


@contextmanager
def running_node(
    program: Program, layout: str, directory: Path, network: str, *, settings: Sequence[str] = (), token: str = "", client: bool = False
) -> Generator[Node]:
    """Consul has one process in each layout, and a client agent in place of the replica. With ``client``, a client agent serves the
    requests in any layout. ``settings`` are further flags of each process, and ``token`` is for the requests that wait for the start."""
    server, edge = (f"{network}.{program.hosts + number}" for number in range(2))
    is_consul = program.name == "consul"
    with ExitStack() as stack:

        def start(name: str, host: str, *words: str) -> Agent:
            flags = [f"-node={name}", f"-bind={host}", f"-client={host}", f"-data-dir={directory / name}", "-log-level=warn"]
            if layout == CONTAINERS and not is_consul:
                flags += container_flags(directory, words[0], host)
            command = [*program.command, *words, *flags, *settings, "-hcl=disable_update_check = true", f"-hcl={NO_CONNECTION_LIMIT}"]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            return Agent(name, host, PORTS, process, token)

        def wait(is_ready: Callable[[Agent], object]) -> None:
            def exited() -> list[Agent]:
                return [each for each in processes if each.process.poll() is not None]

            eventually(lambda: exited() or is_ready(processes[-1]), START_S, f"{program.name} serves at {processes[-1].host}")
            if ended := exited():
                raise SystemExit(f"This command exited during its start: {ended[0].process.args!r}")

        begin = "-bootstrap-expect=1" if any(flag.startswith("-init-from") for flag in settings) else "-bootstrap"
        processes = [start("server", server, *each.split(), "-server", begin) for each in COMMANDS[ONE_PROCESS if is_consul else layout]]
        wait(is_registered)
        if client or layout == REPLICA:
            words = [f"-retry-join={server}"] if client or is_consul else ["-roles=dns,gateway", f"-servers={server}"]
            processes.append(start("edge", edge, "agent", *words))
            wait(is_registered if client else lambda agent: agent.get("/v1/catalog/nodes"))
        yield Node(processes, Listener(processes[-1].host, PORTS.http, 0, PORTS.dns, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)))
