"""Programs start with the agent's original limit of open files."""

import subprocess
import sys

import pytest

AGENT = """
import os, resource, subprocess, sys
from rostra.common.process_limits import set_agent_limits, start_program

resource.setrlimit(resource.RLIMIT_NOFILE, (128, 256))
set_agent_limits()
files = [os.dup(1) for _ in range(int(sys.argv[1]))]
os.close(files[0])
start_program(["sh", "-c", "read line; ulimit -n"], stdin=subprocess.PIPE).communicate()
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""


@pytest.mark.ci
@pytest.mark.parametrize("open_files", [1, 125, 200])
def test_a_program_starts_however_few_descriptors_are_free_below_its_limit(open_files: int) -> None:
    agent = subprocess.run([sys.executable, "-c", AGENT, str(open_files)], capture_output=True, text=True, check=False, timeout=60)
    assert agent.stdout.split() == ["128", "256"], agent.stderr
