"""The entry point of the ``rostra`` command.

It imports almost nothing, so that a server process can install its signal handlers before the slow imports start.
"""

import _locale  # the module locale would import re
import gc
import os
import sys

lazy from rostra.agent.annotations import drop_function_annotations
lazy from rostra.agent.signals import hold_signals
lazy from rostra.cli.main import main as run
lazy from rostra.common.environment import hide_prometheus_directory

STARTUP_GC_THRESHOLD = 250_000
"""More objects than startup allocates. Garbage collections during startup would take a tenth of its time and free almost nothing."""
COMMAND_GC_THRESHOLD = 50_000
"""More objects than most commands allocate, but only a few megabytes of garbage for one that keeps running."""
SERVERS = frozenset({"agent", "gossip", "consensus", "catalog", "dns", "gateway", "local"})


def main() -> int:
    """Runs the command line; returns the exit code."""
    if sys.platform != "win32" and sys.flags.utf8_mode and "PYTHONUTF8" not in os.environ:
        _follow_locale()
    gc.set_threshold(COMMAND_GC_THRESHOLD)
    code = run_command()
    gc.freeze()  # at its exit, the interpreter would search all modules for garbage several times
    return code


def run_command() -> int:
    """Runs the command in ``sys.argv`` in this process; returns the exit code."""
    if "PROMETHEUS_MULTIPROC_DIR" in map(str.upper, os.environ):  # saves the import otherwise
        hide_prometheus_directory()
    first, second = [*sys.argv[1:3], "", ""][:2]
    if sys.platform != "win32" and first in SERVERS and (not second or second.startswith("-")):  # rostra catalog nodes is a client
        prepare_server()
    return run()


def prepare_server() -> None:
    """Prepares a process that runs services. Call it before their modules are imported."""
    hold_signals()
    drop_function_annotations()
    gc.set_threshold(STARTUP_GC_THRESHOLD)  # until rostra.common.telemetry.garbage sets it


def _follow_locale() -> None:
    """Restarts the interpreter without its UTF-8 mode if the locale has another encoding, such as GBK. Arguments, file names and the
    terminal use that encoding, and the mode can only be chosen at the start."""
    if _locale.getencoding() not in ("UTF-8", "US-ASCII", "ANSI_X3.4-1968", "ASCII") and "utf8" not in sys._xoptions:
        command = [sys.executable, "-P", "-X", "utf8=0", *sys.orig_argv[1:]]
        os.execv(command[0], command)  # noqa: S606
