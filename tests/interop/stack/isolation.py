"""Runs a test in network and PID namespaces of its own.

Nothing that the test starts can reach another machine, and all of it ends with the test: Nomad's tasks outlive Nomad. The test has
every loopback address and every default port for itself.
"""

import functools
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[3]
BINARIES: Final = Path(os.environ.get("ROSTRA_STACK") or "/opt/rostra-stack", "bin")
NAMESPACES: Final = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
FIRST_PROCESS: Final = ("sh", "-c", 'ip link set lo up && "$@"; exit $?', "sh")
"""The shell stays the first process, and collects the orphans."""
DIRECTORY_VARIABLE: Final = "ROSTRA_ISOLATED_FOLDER"


def isolated[**Arguments](test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    """Decorates a test: another pytest runs it in the namespaces. Its fixtures also run outside, so they must not start anything."""
    return in_namespaces(test, _require_programs)


def in_namespaces[**Arguments](
    test: Callable[Arguments, None], prepare: Callable[[], object], through: Sequence[str] = ()
) -> Callable[Arguments, None]:
    """Like ``isolated``, for other programs. ``prepare`` runs outside, and may skip. ``through`` is a command that starts pytest inside."""

    @functools.wraps(test)
    def run(*arguments: Arguments.args, **named: Arguments.kwargs) -> None:
        if DIRECTORY_VARIABLE in os.environ:
            test(*arguments, **named)
        else:
            require_namespaces(through)
            prepare()
            _run_inside(os.environ["PYTEST_CURRENT_TEST"].removesuffix(" (call)"), through)

    return run


def own_directory() -> Path:
    """The test's directory, which every user may enter. Fails outside of the namespaces, so that no program is started there."""
    assert DIRECTORY_VARIABLE in os.environ, "the test needs @isolated"
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "the test can reach a network"
    return Path(os.environ[DIRECTORY_VARIABLE])


def _run_inside(test_id: str, through: Sequence[str]) -> None:
    with tempfile.TemporaryDirectory(prefix="stack-") as directory:
        os.chmod(directory, 0o755)
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "CONSUL_"))}
        environment |= {DIRECTORY_VARIABLE: directory, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        plugins = ("-p", "pytest_timeout", "-p", "pytest_asyncio.plugin", "-p", "no:cacheprovider")
        command = [
            *through,
            sys.executable,
            "-m",
            "pytest",
            "-qs",
            "--tb=short",
            "-rs",
            *plugins,
            f"--basetemp={directory}/pytest",
            test_id,
        ]
        done = subprocess.run([*NAMESPACES, *FIRST_PROCESS, *command], cwd=ROOT, env=environment, capture_output=True, check=False)
    output = (done.stdout + done.stderr).decode(errors="backslashreplace")
    if done.returncode != 0:
        pytest.fail(output, pytrace=False)
    if "\nSKIPPED [" in output:
        pytest.skip(output.partition("\nSKIPPED [")[2].splitlines()[0])
    print(output)


def _require_programs() -> None:
    if not all((BINARIES / name).exists() for name in ("nomad", "vault", "traefik", "prometheus", "tofu", "rabbitmq-server")):
        pytest.skip(f"needs the programs of {Path(__file__).with_name('install')}")


def require_namespaces(through: Sequence[str] = ()) -> None:
    """Skips the test if the machine refuses the namespaces, or what the command ``through`` does in them."""
    if os.geteuid() != 0 or not shutil.which("unshare") or not shutil.which("ip"):
        pytest.skip("needs root, unshare and ip")
    tried = subprocess.run([*NAMESPACES, *through, "true"], capture_output=True, text=True, check=False)
    if tried.returncode != 0:
        pytest.skip(f"namespaces of our own are not allowed here: {tried.stderr.strip()}")
