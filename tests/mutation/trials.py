"""Runs the tests that reach a mutant, in a copy of the working tree.

mutmut's own runner needs a single source root, and compiles every mutant of a file, even for a small sample.
"""

import os
import re
import resource
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path

import pytest
from coverage import CoverageData

from ..process.deploy.previous import SOURCES

TEST_TIMEOUT_S = 30
MEMORY_MAX = 4 << 30
"""In bytes. A mutant's endless loop may fill a list."""


def working_files(*paths):
    """Returns the files that git does not ignore."""
    names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *paths], text=True)
    return sorted(path for path in map(Path, names.split("\0")) if path.is_file())


class Trials:
    def __init__(self, tree, tier):
        self._tree = tree
        self._tier = tier
        self._log = tree / "pytest.log"
        self._coverage = CoverageData(tree / ".coverage")
        self._timeout_s = None
        for path in working_files():
            (tree / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, tree / path)

    def measure_coverage(self, files, tests):
        """Records which tests run each line. Exits if one fails, because it would seem to catch every mutant."""
        (self._tree / ".coveragerc").write_text(f"[run]\ncore = ctrace\ninclude = {','.join(map(str, files))}\n")
        started = time.monotonic()
        if self._run_pytest("--cov", "--cov-context=test", "--cov-report=", *tests) != pytest.ExitCode.OK:
            sys.exit(f"{self._log.read_text()}\nThe tests must pass without a mutant.")
        self._timeout_s = 2 * (time.monotonic() - started + TEST_TIMEOUT_S)
        self._coverage.read()

    def judge(self, mutant):
        """Returns "caught", "timed out", "survived" or "not reached"."""
        file = self._tree / mutant.path
        contexts = self._coverage.contexts_by_lineno(str(file))
        # A context is FILE::TEST[CASE]|PHASE, or empty during imports. The names of cases can differ between runs.
        tests = {re.split(r"[\[|]", context)[0] for line in mutant.statement_lines() for context in contexts.get(line, ()) if context}
        if not tests:
            return "not reached"
        write_source(file, mutant.source())
        try:
            code = self._run_pytest("--tb=no", f"--timeout={TEST_TIMEOUT_S}", *sorted(tests))
        except subprocess.TimeoutExpired:
            return "timed out"
        finally:
            write_source(file, mutant.module.code)
        return "survived" if code == pytest.ExitCode.OK else "caught"

    def _run_pytest(self, *arguments):
        command = [sys.executable, "-m", "pytest", "-q", "-x", "-m", self._tier, *arguments]
        environment = os.environ | {"PYTHONPATH": os.pathsep.join(str(self._tree / source) for source in SOURCES)}
        with self._log.open("w") as log:
            process = subprocess.Popen(command, cwd=self._tree, env=environment, stdout=log, stderr=log, process_group=0)
        try:
            resource.prlimit(process.pid, resource.RLIMIT_DATA, (MEMORY_MAX, MEMORY_MAX))
            return process.wait(self._timeout_s)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def write_source(file, source):
    file.write_text(source)
    Path(cache_from_source(file)).unlink(missing_ok=True)  # Python would miss a change of the same size in the same second
