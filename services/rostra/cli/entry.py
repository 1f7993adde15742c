"""The entry point of the ``rostra`` command.

It imports almost nothing, so that a server process can install its signal handlers before the slow imports start.
"""

import gc
import sys

lazy from rostra.agent.annotations import drop_function_annotations
lazy from rostra.agent.signals import hold_signals
lazy from rostra.cli.main import main as run

STARTUP_GC_THRESHOLD = 250_000
"""More objects than startup allocates. Garbage collections during startup would take a tenth of its time and free almost nothing."""
SERVERS = frozenset({"agent", "gossip", "consensus", "catalog", "dns", "gateway", "local"})


def main() -> int:
    """Runs the command line; returns the exit code."""
    first, second = [*sys.argv[1:3], "", ""][:2]
    if sys.platform != "win32" and first in SERVERS and (not second or second.startswith("-")):  # rostra catalog nodes is a client
        prepare_server()
    return run()


def prepare_server() -> None:
    """Prepares a process that runs services. Call it before their modules are imported."""
    hold_signals()
    drop_function_annotations()
    gc.set_threshold(STARTUP_GC_THRESHOLD)  # until rostra.common.telemetry.garbage sets it
