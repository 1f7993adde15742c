"""Whole agents under changed real traffic, on every port: they run and answer afterwards, without a traceback, in bounded memory.

A short run of one seed; tests/README.md#malformed-traffic has the longer ones.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

SECONDS = float(os.environ.get("ROSTRA_FUZZ_S", "0"))
"""Round after round for so long; 0: one short round."""
SEED = int(os.environ.get("ROSTRA_FUZZ_SEED", "1"))
MESSAGES = int(os.environ.get("ROSTRA_FUZZ_MESSAGES", "8000" if SECONDS else "1500"))

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.timeout(SECONDS + 900)]

NAMESPACE = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--user", "--map-root-user"]), "--"]


def reason_against() -> str:
    if shutil.which("unshare") is None or shutil.which("ip") is None:
        return "needs unshare and ip"
    tried = subprocess.run([*NAMESPACE, "ip", "link", "set", "lo", "up"], capture_output=True, text=True, check=False)
    return f"no network namespace: {tried.stderr.strip()}" if tried.returncode else ""


@pytest.mark.skipif(bool(reason := reason_against()), reason=reason or "never")
def test_no_bytes_from_the_network_end_an_agent() -> None:
    command = [*NAMESPACE, sys.executable, "-m", "tests.fuzz.agents.run", str(SEED), str(SECONDS), str(MESSAGES)]
    assert subprocess.run(command, cwd=Path(__file__).parents[2], check=False).returncode == 0
