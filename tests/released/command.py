"""A plugin for the pytest of a released tree. Its tests start the new ``rostra`` command wherever they would call or fork their own."""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import rostra


def run_command(arguments):
    """Replaces the release's ``main``, whose callers read ``sys.stdout`` and ``sys.stderr``."""
    command = [Path(sys.executable).with_name("rostra"), *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    for stream, output in ((sys.stdout, done.stdout), (sys.stderr, done.stderr)):
        stream.flush()
        stream.buffer.write(output)
    return done.returncode


import_module("tests.source.version").VERSION = rostra.__version__
import_module("tests.source.cli.main").main = run_command
program = import_module("tests.process.harness.program")
program.prepared_rostra = program.this_rostra
