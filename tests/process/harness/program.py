"""How rostra is started here: the installed command, or the modules of the source roots; never with the tests' own environment."""

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import rostra
from tests.support.pressure import stretched

from . import prepared
from .defaults import SOON_S


@dataclass(frozen=True)
class Program:
    """A command line, and the environment that it needs. ``is_prepared``: its processes are forked, see ``prepared``; then ``module`` names
    the one whose ``main`` runs, if not rostra's. ``namespace`` names the network namespace that the command enters."""

    command: Sequence[str]
    environment: Mapping[str, str] = field(default_factory=dict)
    is_prepared: bool = False
    namespace: str = ""
    module: str = ""

    def environment_in(self, directory: Path) -> dict[str, str]:
        """A clean environment whose home and scratch directories are in ``directory``, so that a file made there is seen."""
        for name in ("home", "tmp", "work"):
            (directory / name).mkdir(parents=True, exist_ok=True)
        return {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(directory / "home"),
            "TMPDIR": str(directory / "tmp"),
            "LANG": "C.UTF-8",
            **self.environment,
        }

    def run(self, directory: Path, *arguments: str, env: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        """Runs to its end; the exit code is the caller's to judge."""
        environment = {**self.environment_in(directory), **(env or {})}
        if self.is_prepared:
            done = prepared.run(directory / "work", environment, arguments, stretched(SOON_S), self.namespace, self.module)
            out, err = (stream.decode(errors="backslashreplace") for stream in (done.stdout, done.stderr))
            return subprocess.CompletedProcess(done.args, done.returncode, out, err)
        return subprocess.run(
            [*self.command, *arguments],
            env=environment,
            cwd=directory / "work",
            capture_output=True,
            encoding="utf-8",
            errors="backslashreplace",
            timeout=stretched(SOON_S),
            check=False,
        )


def this_rostra() -> Program:
    """The rostra that these tests import: its command where it is installed, else its modules."""
    script = Path(sys.executable).parent / "rostra"
    if script.exists():
        return Program([str(script)])
    roots = dict.fromkeys(str(Path(entry).parent) for entry in rostra.__path__)
    start = "import sys; from rostra.cli.main import main; sys.exit(main())"
    return Program([sys.executable, "-c", start], {"PYTHONPATH": os.pathsep.join(roots)})


def prepared_rostra() -> Program:
    """The same, for tests that start many processes and are not about how they start."""
    return replace(this_rostra(), is_prepared=True)
