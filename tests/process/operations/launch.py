"""Runs a sequence of steps in namespaces of its own."""

import subprocess
from tempfile import TemporaryDirectory

import pytest

from ..harness import prepared
from ..harness.program import Program
from ..pages.launch import NAMESPACE

LIMIT_S = 900
MARKS = [pytest.mark.process, pytest.mark.timeout(LIMIT_S + 20), pytest.mark.interop("unshare", "ip")]


def play(directory, mode, steps, module="recoveries", package=__package__):
    if subprocess.run([*NAMESPACE, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    with TemporaryDirectory(dir="/tmp") as volumes:  # short enough for socket paths
        environment = Program([]).environment_in(directory) | {"TMPDIR": volumes}
        done = prepared.run(directory, environment, [str(directory), mode, *steps], LIMIT_S, module=f"{package}.{module}")
    print(done.stdout.decode(), done.stderr.decode()[-5000:])
    assert done.returncode == 0
