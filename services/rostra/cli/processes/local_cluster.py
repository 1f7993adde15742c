"""``rostra up -servers N -clients M``: runs a cluster on this machine.

Each node is an agent with its own address in 127.0.0.0/8. If the machine lacks these addresses, as macOS does, each node gets its own ports
on 127.0.0.1 instead.
"""

import asyncio
import os
import signal
import socket
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from msgspec import Struct

from rostra.cli import exits
from rostra.cli.flags import Namespace
from rostra.cli.http_api import Api, Refused
from rostra.cli.output import print_error, reason_of
from rostra.cli.processes import node_control
from rostra.cli.processes.process_group import ProcessGroup
from rostra.common.system import has_address, socket_directory
from rostra.common.telemetry.logs import non_blocking_log
from rostra.config.load import review
from rostra.errors import BadRequest, Unavailable

PORT_STEP: Final = 10
"""Distance between the ports of nodes that share an address."""
PORT_MAX: Final = 65_535
MAX_SERVERS: Final = 7
MAX_CLIENTS: Final = 20
POLL_S: Final = 0.25
REQUEST_TIMEOUT_S: Final = 2.0
START_LIMIT_S: Final = 60.0
"""How long ``-start`` waits for the HTTP port, and how long the first start may take before the missing nodes are reported."""
LAST_LINES: Final = 10
"""The number of log lines that are shown when a node fails."""
TAIL_BYTES: Final = 1 << 14
RESERVED_SETTINGS: Final = {
    "node_name": "-node", "node_id": "-node-id", "server": "-server", "roles": "-roles", "bind_addr": "-bind",
    "client_addr": "-client", "advertise_addr": "-advertise", "bootstrap": "-bootstrap", "bootstrap_expect": "-bootstrap-expect",
    "retry_join": "-retry-join", "start_join": "-join", "init": "-init", "init_from": "-init-from", "invite": "-invite",
    "invite_file": "-invite-file",
}  # fmt: skip
"""The settings that define a node and how it joins, with their flags. This command sets them, so the user must not."""
CLIENT_PORTS: Final = ("http", "dns", "grpc", "serf_lan")
SERVER_PORTS: Final = (*CLIENT_PORTS, "server", "serf_wan")
WITH_UDP: Final = ("dns", "serf_lan", "serf_wan")


class Node(Struct, frozen=True):
    """One agent of the cluster."""

    name: str
    address: str
    is_server: bool
    port_offset: int = 0
    """Added to each port of the first node."""

    def endpoint(self, port: int) -> str:
        """Returns ``HOST:PORT`` of the listener for which the first node uses ``port``."""
        return f"{self.address}:{port + self.port_offset}"


def run(servers: int, clients: int, arguments: Sequence[str]) -> int:
    """Runs the cluster until Ctrl-C, and returns the exit code. Every node gets the agent flags ``arguments``."""
    for flag, count, least, most in (("-servers", servers, 1, MAX_SERVERS), ("-clients", clients, 0, MAX_CLIENTS)):
        if not least <= count <= most:
            raise BadRequest(f"rostra up: {flag}: {count} is not a number from {least} to {most}")
    names = [*(f"server-{each + 1}" for each in range(servers)), *(f"client-{each + 1}" for each in range(clients))]
    nodes = [Node(name, f"127.0.0.{index + 1}", is_server=index < servers) for index, name in enumerate(names)]
    # Parses the flags as an agent would. ``given`` has the keys of the settings that the user has set.
    requested = review(arguments, os.environ)
    if taken := [flag for key, flag in RESERVED_SETTINGS.items() if key in requested.given]:
        raise BadRequest(f"rostra up: {', '.join(taken)}: with -servers or -clients, the command sets this for each node; omit the flag")
    ports = {name: requested.values[f"ports.{name}"] for name in SERVER_PORTS}
    if not all(has_address(node.address) for node in nodes):
        nodes = on_one_address(nodes, ports)
    with ExitStack() as stack:
        directory = Path(
            requested.values["data_dir"] or stack.enter_context(tempfile.TemporaryDirectory(prefix="rostra-", dir=socket_directory()))
        )
        flags = {node: ["-ui", *arguments, *_flags_of(node, nodes, directory, ports)] for node in nodes}
        found = review(flags[nodes[0]], os.environ)
        if found.loaded is None:
            for problem in found.problems:
                print_error(f"rostra: {problem}")
            return exits.FAILED
        if found.loaded.settings.dev:
            raise BadRequest("rostra up: -dev: not supported, because a restarted node needs its data and -dev stores none; omit the flag")
        ports = {name: found.values[f"ports.{name}"] for name in SERVER_PORTS}
        if ports["http"] <= 0:
            raise BadRequest("rostra up: -http-port: the HTTP port cannot be disabled for a cluster")
        listener = stack.enter_context(node_control.listen(ports["http"]))
        try:
            for node in nodes:
                _check_ports(node, ports)
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            logs = {node: stack.enter_context((directory / f"{node.name}.log").open("a+b")).fileno() for node in nodes}
        except BadRequest as error:
            raise BadRequest(f"rostra up: {error}") from None
        except OSError as error:
            raise BadRequest(f"rostra up: -data-dir: cannot write to {directory}: {reason_of(error)}") from None
        with non_blocking_log():
            return asyncio.run(_Cluster(flags, logs, ports, directory).run(listener))


def on_one_address(nodes: Sequence[Node], ports: Mapping[str, int]) -> list[Node]:
    """Returns the nodes, all on the address of the first and with port offsets. Skips an offset that would reuse a port, as 8500 + 100
    would."""
    enabled = [port for port in ports.values() if port > 0]
    taken: set[int] = set()
    offset = 0
    moved = []
    for node in nodes:
        while any(port + offset in taken for port in enabled):
            offset += PORT_STEP
        taken.update(port + offset for port in enabled)
        if max(taken, default=0) > PORT_MAX:
            flag = f"-{max(ports, key=ports.__getitem__).replace('_', '-')}-port"
            raise BadRequest(f"rostra up: {flag}: {node.name} would need port {max(taken)}; choose a lower port")
        moved.append(Node(node.name, nodes[0].address, node.is_server, offset))
    return moved


def _flags_of(node: Node, nodes: Sequence[Node], directory: Path, ports: Mapping[str, int]) -> list[str]:
    servers = [each for each in nodes if each.is_server]
    flags = [f"-node={node.name}", f"-bind={node.address}", f"-client={node.address}", f"-data-dir={directory / node.name}"]
    if node.is_server:
        flags += ["-server", f"-bootstrap-expect={len(servers)}"]
    if node.port_offset:
        flags += [f"-{name.replace('_', '-')}-port={port + node.port_offset}" for name, port in ports.items() if port > 0]
    return [*flags, "-retry-interval=1s", *(f"-retry-join={each.endpoint(ports['serf_lan'])}" for each in servers if each != node)]


def _check_ports(node: Node, ports: Mapping[str, int]) -> None:
    """Raises ``BadRequest`` if a port of the node is taken. Without this check, the other nodes could join the agent that has it."""
    for name in SERVER_PORTS if node.is_server else CLIENT_PORTS:
        if ports[name] <= 0:
            continue
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM) if name in WITH_UDP else (socket.SOCK_STREAM,):
            with socket.socket(socket.AF_INET, kind) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind is socket.SOCK_STREAM)  # closed connections do not count
                try:
                    probe.bind((node.address, ports[name] + node.port_offset))
                except OSError as error:
                    advice = f"stop the process that is using this port, or start the cluster with another -{name.replace('_', '-')}-port"
                    raise BadRequest(f"{node.name} cannot use {node.endpoint(ports[name])}: {reason_of(error)}; {advice}") from None


class _Cluster(ProcessGroup):
    """Runs the nodes until a signal arrives, or until one fails before the cluster is ready. A node that exits later is not restarted. The
    base class provides ``_running`` (the live processes, by name), ``_stopping`` (set by a stop signal) and ``_code`` (this command's exit
    code)."""

    def __init__(self, flags: Mapping[Node, Sequence[str]], logs: Mapping[Node, int], ports: Mapping[str, int], directory: Path) -> None:
        """``logs`` has the descriptor of each node's log file."""
        self._nodes = {node.name: node for node in flags}
        super().__init__(max(map(len, self._nodes)))
        self._flags = flags
        self._logs = logs
        self._ports = ports
        self._directory = directory
        self._is_ready = False
        self._exit_tasks: dict[str, asyncio.Task[str]] = {}
        """For each node, the task that waits for its latest process. Its result describes how the process exited."""
        self._starting = asyncio.Lock()
        """Held while a process is created, so that no node starts twice, and none after the stop has started."""

    async def run(self, listener: socket.socket) -> int:
        """Returns the exit code: 1 if a node failed at the start, or did not stop in time."""
        self._set_up_terminal()
        self._print_status(f"starting {len(self._nodes)} node{'s' * (len(self._nodes) > 1)}; data and logs are in {self._directory}")
        for node in self._nodes.values():
            await self._start(node)
        control = await node_control.serve(listener, self._handle_request)
        progress = asyncio.create_task(self._show_progress())
        await self._stopping.wait()
        progress.cancel()
        control.close()
        async with self._starting:
            # stops without leaving the cluster, so that all nodes can rejoin
            await asyncio.gather(*(self._stop(name, signal.SIGUSR2) for name in self._running))
        await asyncio.gather(*self._exit_tasks.values())
        return self._code

    async def _start(self, node: Node) -> None:
        process = await self._spawn(node.name, ["agent", *self._flags[node]], self._logs[node])
        location = node.endpoint(self._ports["http"]) if node.port_offset else node.address
        self._print_status(f"{node.name} is process {process.pid}, at {location}")
        self._exit_tasks[node.name] = asyncio.create_task(self._follow(node, process))

    async def _follow(self, node: Node, process: asyncio.subprocess.Process) -> str:
        """Waits until a node's process exits. Prints and returns a description of how it exited."""
        code = await process.wait()
        if code > 0:
            self._show(node.name, await asyncio.to_thread(_last_lines, self._logs[node]))
        del self._running[node.name]
        exit_message = f"{node.name} " + (
            f"was killed by signal {-code}" if code < 0 else f"failed with exit code {code}" if code else "has stopped"
        )
        if (code > 0 and not self._is_ready) or (code not in (0, -signal.SIGUSR2) and self._stopping.is_set()):
            self._code = exits.FAILED
            self._stopping.set()
        self._print_status(
            exit_message if self._stopping.is_set() else f"{exit_message}; to start it again: {self._command('start', node.name)}"
        )
        return exit_message

    async def _show_progress(self) -> None:
        """Reports each node as soon as it knows the leader, and then prints how to use the cluster."""
        loop = asyncio.get_running_loop()
        waiting, remind_at = list(self._nodes.values()), loop.time() + START_LIMIT_S
        self._print_status("waiting for the servers to elect a leader")
        while waiting:
            await asyncio.sleep(POLL_S)
            for node in tuple(waiting):
                if leader := await self._leader_of(node):
                    waiting.remove(node)
                    names = (each.name for each in self._nodes.values() if each.endpoint(self._ports["server"]) == leader)
                    self._print_status(f"{node.name} has joined; the leader is {next(names, leader)}")
            if waiting and loop.time() > remind_at:
                remind_at += START_LIMIT_S
                self._print_status(f"still waiting for {', '.join(node.name for node in waiting)}; see the logs in {self._directory}")
        self._is_ready = True
        example = list(self._nodes)[min(1, len(self._nodes) - 1)]
        self._print_status(f"the cluster is ready; the console is at http://127.0.0.1:{self._ports['http']}/ui/")
        self._print_status("in another terminal:")
        self._print_status(f"  leave gracefully:  {self._command('stop', example)}")
        self._print_status(f"  crash:             {self._command('kill', example)}")
        self._print_status(f"  restart:           {self._command('start', example)}")
        self._print_status("commands connect to server-1; to use another node, add -http-addr with its address and port")
        self._print_status("Ctrl-C stops all nodes")

    async def _leader_of(self, node: Node) -> str | None:
        """Returns the leader's address according to the node: an empty string if it knows no leader, and None if it does not respond."""
        api = Api(Namespace(http_addr=node.endpoint(self._ports["http"])), environ={})
        try:
            response = await asyncio.to_thread(api.request, "GET", "/v1/status/leader", "querying the leader", timeout_s=REQUEST_TIMEOUT_S)
        except Refused:
            return ""
        except Unavailable:
            return None
        return response.body.decode(errors="replace").strip().strip('"')

    async def _handle_request(self, verb: str, name: str) -> str:
        """Stops, kills or starts a node, and returns when that is done."""
        if (node := self._nodes.get(name)) is None:
            raise BadRequest(f"unknown node {name!r}; must be one of: {', '.join(self._nodes)}")
        if verb == "start":
            return await self._start_again(node)
        if name not in self._running:
            raise BadRequest(f"{name} is not running; to start it again: {self._command('start', name)}")
        exit_task = self._exit_tasks[name]
        await self._stop(name, signal.SIGKILL if verb == "kill" else signal.SIGINT)
        return await asyncio.shield(exit_task)

    async def _start_again(self, node: Node) -> str:
        """Restarts a node. Waits only for its HTTP port, because there may be no leader until further servers are started."""
        async with self._starting:
            if self._stopping.is_set():
                raise Unavailable("the cluster is stopping")
            if node.name in self._running:
                raise BadRequest(f"{node.name} is already running")
            _check_ports(node, self._ports)
            await self._start(node)
        loop = asyncio.get_running_loop()
        exit_task, deadline = self._exit_tasks[node.name], loop.time() + START_LIMIT_S
        while await self._leader_of(node) is None:
            if exit_task.done() or loop.time() > deadline:
                problem = exit_task.result() if exit_task.done() else f"{node.name} is running, but is not responding yet"
                raise Unavailable(f"{problem}; see {self._directory / node.name}.log")
            await asyncio.sleep(POLL_S)
        return f"{node.name} has started"

    def _reload(self) -> None:
        # a closed terminal also sends SIGHUP, and only a write detects that it is gone
        self._print_status("the nodes are reloading their configuration")
        super()._reload()

    def _command(self, verb: str, name: str) -> str:
        return node_control.command(self._ports["http"], verb, name)


def _last_lines(log: int) -> list[bytes]:
    return os.pread(log, TAIL_BYTES, max(0, os.fstat(log).st_size - TAIL_BYTES)).splitlines()[-LAST_LINES:]
