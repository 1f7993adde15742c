"""``rostra up``: runs rostra on this machine for evaluation.

It starts the six roles of one server as separate processes, or a whole cluster (``rostra.cli.processes.local_cluster``). It is not a
supervisor, and restarts nothing automatically.
"""

import asyncio
import os
import signal
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

from rostra.cli import exits
from rostra.cli.flags import Parser
from rostra.cli.output import print_error, print_line, print_text
from rostra.cli.processes import local_cluster, node_control
from rostra.cli.processes.process_group import ProcessGroup
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.system import socket_directory
from rostra.common.telemetry.logs import non_blocking_log
from rostra.config.flags import requests_help
from rostra.config.load import Sources, review
from rostra.config.node_review import load_node
from rostra.errors import BadRequest, ConfigError

STOP_ORDER: Final = ("gateway", "dns", "local", "catalog", "consensus", "gossip")
"""Each role stops before those that it needs."""
LABEL_WIDTH: Final = max(map(len, STOP_ORDER))
READ_BYTES: Final = 1 << 16
HELP: Final = """
    Starts gossip, consensus, catalog, local, dns and gateway as six processes, and shows their logs, prefixed with the role. Ctrl-C
    stops all. If one is killed, the others keep running, and rostra status reports the failure.

        rostra up

    The flags (see rostra agent -h) are passed to all six. Without flags, they form a single server on 127.0.0.1 with the web console,
    and use a temporary data directory that is removed on Ctrl-C. With -data-dir, the data is kept.

    With -servers or -clients, it starts a cluster instead: one agent for each node, on 127.0.0.1, 127.0.0.2 and so on, with the usual
    ports. On macOS, all use 127.0.0.1, with ports in steps of 10. All nodes get the other flags.
    Use -stop, -kill and -start in another terminal:

        rostra up -servers 3 -clients 2
        rostra up -kill server-2
        rostra up -start server-2
    """


def run(arguments: Sequence[str]) -> int:
    parser = _parser()
    if requests_help(arguments):
        print_text(parser.format_help())
        return exits.OK
    own, arguments = _split_flags(arguments, parser)
    options = parser.parse(own)
    if node_actions := [(verb, name) for verb in node_control.VERBS if (name := getattr(options, verb)) is not None]:
        port, others = _split_flags(arguments, port_parser := _port_parser())
        if sum(word.startswith("-") for word in own) > 1 or others:
            raise BadRequest("rostra up: -stop, -kill, -start: give one of them for one node, and no other flag but -http-port")
        print_line(node_control.send_request(port_parser.parse(port).http_port, *node_actions[0]))
        return exits.OK
    if own:
        return local_cluster.run(1 if options.servers is None else options.servers, options.clients, arguments)
    return _run_roles(arguments)


def _parser() -> Parser:
    parser = Parser("up", HELP, arguments="[AGENT_FLAG...]")
    parser.number("servers", f"Start a cluster with this many servers, 1 to {local_cluster.MAX_SERVERS}.", default=None)
    parser.number("clients", f"Start a cluster with this many clients, 0 to {local_cluster.MAX_CLIENTS}.")
    parser.value("stop", "Make this node of the running cluster leave gracefully, and stop.", default=None, metavar="node")
    parser.value("kill", "Kill this node of the running cluster, as a crash would.", default=None, metavar="node")
    parser.value("start", "Restart this node of the running cluster with its existing data.", default=None, metavar="node")
    return parser


def _port_parser() -> Parser:
    parser = Parser("up", "")
    parser.number("http-port", "The HTTP port of the cluster.", default=node_control.DEFAULT_HTTP_PORT)
    return parser


def _split_flags(arguments: Sequence[str], parser: Parser) -> tuple[list[str], list[str]]:
    """Returns the flags of ``parser`` with their values, and the other words."""
    own: list[str] = []
    others: list[str] = []
    is_value = False
    for word in arguments:
        is_flag = not is_value and word.startswith("-") and word.lstrip("-").partition("=")[0] in parser.flags
        (own if is_flag or is_value else others).append(word)
        is_value = is_flag and "=" not in word
    return own, others


def _run_roles(arguments: Sequence[str]) -> int:
    with ExitStack() as stack:
        flags = [*_defaults(arguments, stack), *arguments]
        try:
            loaded = load_node(Sources(flags, os.environ))
        except ConfigError as error:
            for problem in error.problems:
                print_error(f"rostra: {problem}")
            return exits.FAILED
        settings = loaded.settings
        if settings.dev:
            raise BadRequest(
                "rostra up: -dev: not supported, because the processes communicate through a data directory and -dev has none; "
                "omit the flag"
            )
        if "roles" in loaded.given or not settings.server.enabled:
            raise BadRequest(
                "rostra up: -roles, -server=false: this command starts all six roles of a server; use rostra agent to run fewer roles"
            )
        # With ``full_gateway``, the gateway's process also runs the local role.
        roles = [role for role in STOP_ORDER if role != "local" or not loaded.values["full_gateway"]]
        with non_blocking_log():
            return asyncio.run(_RoleProcesses(flags, settings.server.data_dir, roles).run())


def _defaults(arguments: Sequence[str], stack: ExitStack) -> list[str]:
    """Returns default flags for the settings that neither the arguments, their files nor the environment set.

    A temporary data directory is registered with ``stack`` for removal.
    """
    values = review(arguments, os.environ).values
    flags = ["-server"]
    if not values["data_dir"]:
        parent = socket_directory(room=len("/rostra-12345678/consensus.sock"))
        flags.append(f"-data-dir={stack.enter_context(tempfile.TemporaryDirectory(prefix='rostra-', dir=parent))}")
    # for path in ("init"] A node of a secure cluster, or one that is joining such a cluster, gets no defaults for bootstrapping.
    if any(values[path] for path in ("init", "invite", "invite_file")) or AdmissionDirectory(values["data_dir"]).credentials.exists():
        return flags
    if not any(values[path] for path in ("bootstrap_expect", "retry_join", "start_join", "etcd.endpoints")):
        flags.append("-bootstrap")
        if values["bind_addr"] == "0.0.0.0":  # noqa: S104 (the default)
            flags += ["-bind=127.0.0.1", "-ui"]
    return flags


class _RoleProcesses(ProcessGroup):
    """Runs one process for each role until a signal arrives, one exits with an error, or all have exited."""

    def __init__(self, flags: Sequence[str], directory: str, roles: Sequence[str]) -> None:
        super().__init__(LABEL_WIDTH)
        self._flags = flags
        self._directory = directory
        self._roles = roles

    async def run(self) -> int:
        """Returns the exit code: 1 if a process has failed, or did not stop in time."""
        self._set_up_terminal()
        count = "six" if "local" in self._roles else "five"
        self._print_status(
            f"starting {count} processes with the data directory {self._directory}; rostra status shows their health, Ctrl-C stops all"
        )
        async with asyncio.TaskGroup() as tasks:
            for role in reversed(self._roles):
                process = await self._spawn(role, [role, *self._flags])
                self._print_status(f"{role} is process {process.pid}")
                tasks.create_task(self._follow(role, process), name=role)
            await self._stopping.wait()
            for role in self._roles:
                await self._stop(role)
        return self._code

    async def _follow(self, role: str, process: asyncio.subprocess.Process) -> None:
        """Prints the output of a process, and then how it exited."""
        assert process.stdout is not None
        rest = b""
        while part := await process.stdout.read(READ_BYTES):
            *lines, rest = (rest + part).split(b"\n")
            self._show(role, lines)
        self._show(role, [rest] if rest else [])
        code = await process.wait()
        del self._running[role]
        if code > 0 or (code not in (0, -signal.SIGTERM) and self._stopping.is_set()):
            self._code = exits.FAILED
        exit_message = f"{role} was killed by signal {-code}" if code < 0 else f"{role} exited with code {code}"
        if code > 0 or not self._running or self._stopping.is_set():
            self._print_status(exit_message)
            self._stopping.set()
        else:
            self._print_status(f"{exit_message}; the other processes keep running")
