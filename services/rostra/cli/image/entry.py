"""The entry point of the container image. It runs the container's command, and applies the image's configuration to server commands.

The image's ``rostra`` and ``consul`` executables also start here, so overriding the entry point skips no configuration.
"""

import importlib
import os
import sys
from collections.abc import Sequence
lazy import shutil
lazy import signal
lazy import subprocess
lazy from contextlib import ExitStack

from rostra.cli import entry, exits
from rostra.cli.flags import HELP_FLAGS
from rostra.cli.main import COMMANDS, MISSING, SERVERS
from rostra.cli.output import print_error
from rostra.errors import RostraError
lazy from rostra.cli.image.configuration import with_conventions
lazy from rostra.cli.image.init import fork_init
lazy from rostra.cli.processes.node_control import VERBS
lazy from rostra.common.environment import IMAGE_VARIABLE

WITH_LOW_PORTS = ("/opt/setpriv", "--inh-caps=+net_bind_service", "--ambient-caps=+net_bind_service")
"""Runs a command with permission to bind ports below 1024. The image's copy of setpriv has this one file capability, and passes it on."""


def main() -> int:
    """Runs the command line, and returns the exit code."""
    if os.getpid() == 1:
        fork_init()
    try:
        if os.path.basename(sys.argv[0]) == "entrypoint":
            executable, *arguments = full_command(sys.argv[1:])
            if executable != "rostra":
                _replace_process([executable, *arguments])
            sys.argv[1:] = arguments
        if starts_server(sys.argv[1:]):
            return _run_server(sys.argv[1], sys.argv[2:])
    except RostraError as error:
        print_error(f"rostra: {error}")
        return exits.FAILED
    except OSError as error:
        if error.filename is None:
            raise
        print_error(f"rostra: {error.filename}: {error.strerror}")
        return exits.FAILED
    return entry.main()


def full_command(words: Sequence[str]) -> list[str]:
    """Returns a container's command with the executable first. A subcommand of rostra takes precedence over an executable of the same
    name."""
    first = words[0] if words else ""
    if first in ("consul", "rostra"):
        return ["rostra", *words[1:]]
    if first.startswith("-") and first not in (*HELP_FLAGS, "-v", "-version", "--version"):
        return ["rostra", "agent", *words]
    is_subcommand = any(first == command.split()[0] for command in (*SERVERS, *COMMANDS, *MISSING))
    if not is_subcommand and ("/" in first or shutil.which(first)):
        return list(words)
    return ["rostra", *words]


def starts_server(arguments: Sequence[str]) -> bool:
    """Whether the arguments start an agent, a role, or the processes of ``up``."""
    if not arguments or arguments[0] not in SERVERS or any(word in HELP_FLAGS for word in arguments):
        return False
    command, *flags = arguments
    if not flags:
        return command != "catalog" or any(name.startswith("ROSTRA_") and value for name, value in os.environ.items())
    if command == "up":
        return not any(word.startswith("-") and word.lstrip("-").partition("=")[0] in VERBS for word in flags)
    return flags[0].startswith("-")


def _run_server(command: str, flags: Sequence[str]) -> int:
    os.environ[IMAGE_VARIABLE] = "1"
    if os.environ.pop("CONSUL_ALLOW_PRIVILEGED_PORTS", None) is not None:
        _restart_with_low_ports()
    if command != "up":
        entry.prepare_server()
        importlib.import_module("rostra.agent.main")  # It configures libraries before their first import.
    with ExitStack() as stack:
        sys.argv[2:] = with_conventions(command, flags, os.environ, stack)
        return entry.main()


def _restart_with_low_ports() -> None:
    """Re-executes this process with the capability to bind ports below 1024.

    Returns only if the container denies the capability. That is not fatal, because many network setups do not need it.
    """
    try:
        subprocess.run([*WITH_LOW_PORTS, "/bin/true"], check=True, capture_output=True)  # noqa: S603
    except OSError, subprocess.CalledProcessError:
        print_error(
            "rostra: CONSUL_ALLOW_PRIVILEGED_PORTS: the container does not have the required capability. "
            "If a port cannot be opened, add --cap-add=NET_BIND_SERVICE and remove no-new-privileges"
        )
        return
    # The C library removes this variable from the environment of an executable that has a file capability.
    restored = [f"TMPDIR={os.environ['TMPDIR']}"] if "TMPDIR" in os.environ else []
    command = [sys.executable, "-P", *sys.argv]
    _replace_process([*WITH_LOW_PORTS, "/usr/bin/env", *restored, *command])


def _replace_process(command: list[str]) -> None:
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and the new process would inherit that.
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)  # noqa: S606
    except OSError as error:
        raise RostraError(f"cannot run {command[0]}: {error.strerror}") from None
