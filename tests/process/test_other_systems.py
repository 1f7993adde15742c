"""rostra in a Python that is made to look like that of macOS or Windows: the client works, and what needs Linux says so."""

import subprocess
import sys
from pathlib import Path

import pytest

from rostra.cli.main import COMMANDS, NOT_ON_WINDOWS, SERVERS
from tests.support.pressure import stretched

from .harness.deployment import Deployment

pytestmark = pytest.mark.process

# The standard library and the other packages are imported first: they would search for the real modules of that system.
PRELUDE = """\
import asyncio, getpass, multiprocessing, os, select, shutil, signal, socket, ssl, subprocess, sys, sysconfig, tempfile, uuid
import grpc.aio, httpx, pytest
sysconfig.get_config_vars()
asyncio.new_event_loop().close()
def remove(module, names):
    for name in names.split():
        vars(module).pop(name, None)
sys.platform = {system!r}
remove(os, "pidfd_open sched_getaffinity fdatasync eventfd memfd_create O_PATH O_TMPFILE O_DIRECT")
remove(socket, "SO_PEERCRED TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_QUICKACK SOCK_NONBLOCK SOCK_CLOEXEC")
if sys.platform == "win32":
    sys.modules.update(dict.fromkeys(["uvloop", "fcntl", "grp", "pwd", "resource", "termios", "tty", "syslog"]))
    remove(os, "fork register_at_fork killpg setsid getpgrp geteuid O_NOFOLLOW O_NONBLOCK O_DIRECTORY")
    remove(signal, "SIGHUP SIGQUIT SIGKILL SIGUSR1 SIGUSR2 SIGCHLD SIGPIPE SIGSTOP SIGCONT pthread_kill pthread_sigmask")
    remove(select, "poll")
    remove(asyncio, "open_unix_connection")
"""
CLIENT = """\
import importlib, pkgutil, rostra.client
for module in pkgutil.walk_packages(rostra.client.__path__, "rostra.client."):
    importlib.import_module(module.name)
from rostra.client.sync import Client
with Client(sys.argv[1]) as client:
    client.keys.put("from", sys.platform.encode())
    print(client.keys.get("from").value.decode())
    client.keys.delete("from")
"""
PROBES = """\
from rostra.connecting.streams import open_streams
FIRST_PROBE = 4  # the number of the option on Linux
setattr(socket, "TCP_KEEPALIVE" if sys.platform == "darwin" else "TCP_KEEPIDLE", FIRST_PROBE)
socket.TCP_KEEPCNT = 9999  # an option that the system refuses
async def main():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        _, writer = await open_streams(*listener.getsockname())
        option = writer.get_extra_info("socket").getsockopt
        print(option(socket.SOL_SOCKET, socket.SO_KEEPALIVE), option(socket.IPPROTO_TCP, FIRST_PROBE))
asyncio.run(main())
"""
EACH_COMMAND = """\
from rostra.cli.entry import main
for command in sys.argv[1:]:
    sys.argv = ["rostra", *command.split()]
    print("exit code", main())
"""
USERS_TESTS = """\
from rostra.testing import Agent, Cluster, StartCluster

def test_plain(): pass
def test_agent(rostra_agent: Agent): pass
def test_cluster(rostra_cluster: StartCluster): rostra_cluster(3)
"""


@pytest.fixture(params=["darwin", "win32"])
def system(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def run_on(system: str, directory: Path, program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-I", "-c", PRELUDE.format(system=system) + program, *arguments]
    done = subprocess.run(command, cwd=directory, env={}, capture_output=True, text=True, timeout=stretched(120), check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def test_each_module_of_the_client_is_imported_and_it_talks_to_an_agent(system: str, shared_dev: Deployment, tmp_path: Path) -> None:
    assert run_on(system, tmp_path, CLIENT, shared_dev.api.address).stdout == f"{system}\n"


def test_a_connection_is_probed_with_the_options_of_that_system(system: str, tmp_path: Path) -> None:
    assert run_on(system, tmp_path, PROBES).stdout == "1 30\n"


def test_a_command_is_loaded_or_says_in_one_line_why_it_cannot_run(system: str, tmp_path: Path) -> None:
    refused = sorted(NOT_ON_WINDOWS) if system == "win32" else []
    servers = SERVERS if system == "win32" else ()
    loaded = [f"{command} -h" for command in COMMANDS if command not in refused]
    loaded += [] if refused else ["completion bash"]
    done = run_on(system, tmp_path, EACH_COMMAND, *(f"{name} -dev" for name in servers), *refused, *loaded)
    codes = [line.removeprefix("exit code ") for line in done.stdout.splitlines() if line.startswith("exit code ")]
    assert codes == ["1"] * (len(servers) + len(refused)) + ["0"] * len(loaded)
    assert [line.partition(";")[0] for line in done.stderr.splitlines()] == [
        *(f"rostra {name}: an agent runs only on Linux and macOS" for name in servers),
        *(f"rostra {name}: this command is not supported on Windows" for name in refused),
    ]


def test_the_plugin_skips_only_the_tests_that_need_an_agent_on_windows(tmp_path: Path) -> None:
    (tmp_path / "test_app.py").write_text(USERS_TESTS)
    flags = ["-q", "-rs", "--capture=sys", "--disable-plugin-autoload", "-p", "rostra.testing.plugin"]
    said = run_on("win32", tmp_path, "sys.exit(pytest.main(sys.argv[1:]))", *flags).stdout
    assert "1 passed, 2 skipped" in said
    assert "the rostra agent runs only on Linux and macOS" in said


def test_a_unix_socket_is_a_bad_setting_on_windows(tmp_path: Path) -> None:
    said = run_on("win32", tmp_path, EACH_COMMAND, "members -http-addr=unix://agent.sock").stderr
    assert "unix://agent.sock: Python does not support unix sockets on Windows" in said
