"""Imports rostra once, then forks an agent for each request. The imports take most of an agent's startup time.

Standard input is a socket. Each request on it is one JSON object with four file descriptors: the agent's standard input, output and error,
and a *status socket*. The fork server writes the agent's process ID to the status socket, and later its exit code.

When the other end of a status socket is closed, that agent is killed. When the other end of standard input is closed, all agents are. The
kernel closes both when the test process exits for any reason.

Tests never share an agent, so nothing has to be reset.
"""

import contextlib
import gc
import json
import os
import select
import shutil
import signal
import socket
import sys
from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any, Final, NoReturn

lazy from rostra.agent.parent import PARENT_VARIABLE
lazy from rostra.cli.entry import run_command as run
lazy from rostra.common.rpc.handlers import Handlers
lazy from rostra.common.telemetry import logs
lazy from rostra.testing import faults

MODULES: Final = (
    "agent.main", *(f"agent.compose.{name}" for name in ("catalog", "consensus", "dns", "gateway", "gossip", "local")),
    "cli.entry", "cli.main", "consensus.raft.role", "gateway.grpc_port.port", "xds.servicer",
    "agent.listeners.authorizer", "agent.node.metrics_port", "agent.tls.peer_names",
)  # fmt: skip
"""The modules that an agent imports when it starts its roles."""
REQUEST_MAX: Final = 1 << 17
FDS_PER_REQUEST: Final = 4
_HUNG_UP: Final = 0
"""Only POLLHUP and POLLERR, which are always reported."""


def main() -> NoReturn:
    """Serves a test run, whose agents accept fault commands (``faults``). The argument is the directory of the run, which is deleted at the
    end."""
    faults.install_clock()
    import_agent(_prepare_metrics)
    faults.install_network()
    logs.is_synchronous = True

    def prepare(_: object) -> None:
        os.environ[PARENT_VARIABLE] = str(os.getppid())  # so that the agent also exits if this process is killed
        faults.accept_commands()

    code = serve(prepare, directory=sys.argv[1])
    sys.stdout.flush()
    os._exit(code)  # finalizing all modules would take longer than starting an agent


def import_agent(before_freeze: Callable[[], object] = lambda: None) -> None:
    """Imports all modules of an agent, and loads a configuration, because the first load takes 15 ms longer than later ones. Then calls
    ``before_freeze``, and freezes the garbage collector."""
    for module in MODULES:
        import_module(f"rostra.{module}")
    import_module("rostra.agent.compose.composition").import_lazy_modules()
    for codec in ("ascii", "idna"):
        "a".encode(codec)
    import_module("rostra.config").load(["-dev"], {})
    before_freeze()
    gc.collect()
    gc.freeze()  # memory that no garbage collection touches stays shared after a fork


def _prepare_metrics() -> None:
    """Creates the metrics of all gRPC methods, which takes each agent 5 ms otherwise. Only for agents with all roles."""
    for name in tuple(sys.modules):
        if name.startswith("rostra.v1.") and name.endswith("_pb2_grpc"):
            module = sys.modules[name]
            for service in [each.removesuffix("Servicer") for each in vars(module) if each.endswith("Servicer")]:
                servicer = getattr(module, f"{service}Servicer")()
                Handlers().add(getattr(module, f"add_{service}Servicer_to_server"), servicer)


def serve(prepare: Callable[[Mapping[str, Any]], object], directory: str = "") -> int:
    """Forks agents until the other end of standard input is closed; then deletes ``directory``. In an agent, calls ``prepare`` with the
    request, runs the command line and returns its exit code."""
    variables = frozenset(os.environ)
    requests = socket.socket(fileno=os.dup(0))
    children = _Children()
    poll = select.poll()
    poll.register(requests, select.POLLIN)
    poll.register(children.wakeup, select.POLLIN)
    while True:
        for descriptor, _ in poll.poll():
            if descriptor == children.wakeup:
                children.report_exits()
            elif descriptor != requests.fileno():
                poll.unregister(descriptor)
                children.kill_and_reap(descriptor)
            else:
                request, files, _, _ = socket.recv_fds(requests, REQUEST_MAX, FDS_PER_REQUEST)
                if not request:
                    children.kill_all()
                    if directory:
                        shutil.rmtree(directory, ignore_errors=True)
                    return 0
                *stdio, status = files
                pid = os.fork()
                if pid == 0:
                    children.close_in_child()
                    requests.close()
                    os.close(status)
                    return _run(json.loads(request), stdio, variables, prepare)
                for file in stdio:
                    os.close(file)
                children.add(status, pid)
                poll.register(status, _HUNG_UP)


class _Children:
    """The forked agents, keyed by their status sockets. The descriptor ``wakeup`` becomes readable when one has exited."""

    def __init__(self) -> None:
        self.wakeup, self._signals = os.pipe()
        os.set_blocking(self._signals, False)
        os.set_blocking(self.wakeup, False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.set_wakeup_fd(self._signals, warn_on_full_buffer=False)
        self._running: dict[int, int] = {}
        """Process IDs, by the descriptor of the status socket. ``_exited`` has those of the zombies."""
        self._exited: dict[int, int] = {}

    def add(self, status: int, pid: int) -> None:
        self._running[status] = pid
        _send(status, pid)

    def report_exits(self) -> None:
        """Reports exit codes. The process stays a zombie until its socket is closed, so that its ID is not given to another one."""
        with contextlib.suppress(BlockingIOError):
            while os.read(self.wakeup, 512):
                pass
        for status, pid in tuple(self._running.items()):
            exit_info = os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT | os.WNOHANG)
            if exit_info is not None:
                self._exited[status] = self._running.pop(status)
                _send(status, exit_info.si_status if exit_info.si_code == os.CLD_EXITED else -exit_info.si_status)

    def kill_and_reap(self, status: int) -> None:
        """Kills the agent of a socket whose other end is closed."""
        if (pid := self._running.pop(status, None)) is not None:
            _kill(pid)
        else:
            pid = self._exited.pop(status)
        os.close(status)
        os.waitpid(pid, 0)

    def kill_all(self) -> None:
        for status in (*self._running, *self._exited):
            self.kill_and_reap(status)

    def close_in_child(self) -> None:
        """Closes the inherited descriptors and resets the signal handling. Called in a newly forked agent."""
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for descriptor in (self.wakeup, self._signals, *self._running, *self._exited):
            os.close(descriptor)
        self._running.clear()
        self._exited.clear()


def _send(status: int, number: int) -> None:
    with contextlib.suppress(OSError):  # nobody reads it any more; ``kill_and_reap`` follows
        os.write(status, b"%d" % number)


def _kill(pid: int) -> None:
    """Kills an agent, and the processes that it has started."""
    for kill in (os.killpg, os.kill):
        with contextlib.suppress(ProcessLookupError):  # it has no group of its own yet
            kill(pid, signal.SIGKILL)


def _run(request: Mapping[str, Any], files: list[int], variables: frozenset[str], prepare: Callable[[Mapping[str, Any]], object]) -> int:
    """Sets up the forked process as ``subprocess.Popen`` with ``start_new_session`` would, runs the command line and returns its exit code.
    ``variables`` are the environment variables of the fork server, which the agent does not inherit."""
    os.setsid()
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    sys.stdin, sys.stdout = os.fdopen(0, closefd=False), os.fdopen(1, "w", closefd=False)
    sys.stderr = os.fdopen(2, "w", buffering=1, closefd=False)
    os.chdir(request["folder"])
    for name in variables - request["environment"].keys():
        del os.environ[name]
    os.environ.update(request["environment"])
    sys.argv = ["rostra", *request["arguments"]]
    prepare(request)
    return run()


if __name__ == "__main__":
    main()
