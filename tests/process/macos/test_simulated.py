"""Runs the macOS scenarios on Linux: without the Linux-only calls, with 256 open files, and with only 127.0.0.1 on the loopback."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

HERE = Path(__file__).parent
NAMESPACES = ("unshare", *(("--map-root-user",) if os.geteuid() else ()), "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
SETUP = 'ip link set lo up && ip address add 127.0.0.1/32 dev lo && ip address del 127.0.0.1/8 dev lo && ulimit -Sn 256 && "$@"'
ISOLATED = ("env", *NAMESPACES, "sh", "-c", SETUP, "sh")


def test_the_scenarios_pass_with_the_restrictions_of_macos() -> None:
    probe = subprocess.run([*ISOLATED, "ps"], capture_output=True, text=True, check=False)
    if probe.returncode:
        pytest.skip(f"needs unshare, ip, ps and permission to create namespaces: {probe.stderr}")
    plugins = [f"-p{name}" for name in ("rostra.testing.plugin", "pytest_asyncio.plugin", "pytest_timeout", "no:cacheprovider")]
    command = [*ISOLATED, sys.executable, "-m", "pytest", "--noconftest", "--disable-plugin-autoload", *plugins, HERE / "scenarios.py"]
    with tempfile.TemporaryDirectory(prefix="t" * 36, dir="/tmp") as temporary:  # 49 bytes, as on a Mac
        variables = {"PATH": os.environ["PATH"], "PYTHONPATH": str(HERE / "site"), "TMPDIR": temporary}
        done = subprocess.run(command, cwd=HERE.parents[2], env=variables, capture_output=True, text=True, check=False)
    assert (done.returncode, "skipped" in done.stdout) == (0, False), done.stdout + done.stderr
