"""Plays a page from a test, in namespaces of its own."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.interop.stack.isolation import BINARIES
from tests.support.sizes import sized

from ..harness import prepared
from ..harness.program import Program

ROOT = Path(__file__).parents[3]
PLAYERS = {"hosts.md": "hosts_scene", "datacenters.md": "datacenters_scene", "journey": "journey_scene"}
"""By page, the module that plays it on a special network, or then goes on with its cluster."""
NAMESPACE = ("unshare", "--user", "--map-root-user", "--net", "--uts", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
LIMIT_S = 600
PLAYED_ELSEWHERE = ("from-consul.md", "spring.md", "application.md")
"""By tests/interop/migration, under Vault and Nomad, and by tests/interop/sdks, which has Maven."""


def needs(steps):
    """Returns the markers for the programs that the steps of a page need."""
    names = [shutil.which(step.name, path=BINARIES) or step.name for step in steps if step.kind == "needs"]
    return [pytest.mark.interop("unshare", "nsenter", "ip", "hostname", "curl", "dig", *names)]


def play(page, tmp_path, *, examples=ROOT / "examples", variables=None):
    """A page that builds an example gets a copy as ``examples``. ``variables`` are added to the reader's environment."""
    work = tmp_path / "work"
    work.mkdir()
    (work / ".venv").symlink_to(sys.prefix)
    (work / "examples").symlink_to(examples)
    for name in ("proto", "docs", "deploy"):
        (work / name).symlink_to(ROOT / name)
    environment = Program([]).environment_in(tmp_path) | (variables or {})
    environment["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), environment["PATH"], "/usr/sbin", "/sbin", str(BINARIES)])
    if subprocess.run([*NAMESPACE, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    environment["TESTS_FULL_SIZE"] = sized("", full="1")
    player = PLAYERS.get(page.name, "play")
    with TemporaryDirectory(dir="/tmp") as scratch:  # short enough for socket paths
        done = prepared.run(
            work, environment | {"TMPDIR": scratch}, [str(page), str(tmp_path)], LIMIT_S, module=f"tests.process.pages.{player}"
        )
    assert done.returncode == 0, done.stdout.decode()[-20_000:] + done.stderr.decode()[-5_000:]
    print(done.stdout.decode())
