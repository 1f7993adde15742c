"""Does what the guide from-consul.md says, one section at a time, in an ``@isolated`` test."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ...process.pages.page import Step, pattern, steps
from ...process.pages.play import SHELL

PAGE: Final = Path(__file__).parents[3] / "docs" / "guides" / "operate" / "from-consul.md"
LIMIT_S: Final = 60.0


class Guide:
    """A reader with one terminal in ``directory``. ``shown`` has the output of each block that has succeeded."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.shown: list[str] = []
        self._state = directory / "shell"
        self._state.write_text("")
        self._state.with_suffix(".cwd").write_text(f"{directory}\n")
        self._steps = list(steps(PAGE))
        self._environment = {"PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]]), "HOME": str(directory)}

    def follow(self, *, until: str = "") -> None:
        """Goes on up to the section with this title, or to the end."""
        end = PAGE.read_text().splitlines().index(f"## {until}") if until else sys.maxsize
        while self._steps and self._steps[0].line <= end:
            step = self._steps.pop(0)
            expected = self._steps.pop(0).text if self._steps and self._steps[0].kind == "expect" else ""
            match step.kind:
                case "file":
                    (self.directory / step.name).write_text(step.text)
                case "try" if step.text.startswith("rostra snapshot restore"):
                    eventually(lambda: self._restore(step, expected), LIMIT_S, "the restore finds a leader")  # noqa: B023
                case "try":
                    self._try(step, expected)
                case "try until":
                    eventually(lambda: self._try(step, expected), LIMIT_S, f"line {step.line}")  # noqa: B023
                case _:
                    assert step.kind == "needs", step

    def run(self, commands: str) -> str:
        """Types commands, which must succeed. Returns their output."""
        words = ["bash", "-c", SHELL.format(state=self._state, commands=commands)]
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "env": self._environment}
        done = subprocess.run(words, text=True, timeout=stretched(LIMIT_S), check=False, **options)  # type: ignore[call-overload]
        assert done.returncode == 0, f"{commands}\n{done.stdout}"
        return str(done.stdout)

    def _restore(self, step: Step, expected: str) -> bool:
        """The guide repeats the restore after one error. Any other is final."""
        try:
            return self._try(step, expected)
        except AssertionError as error:
            if "No cluster leader" not in str(error):
                pytest.fail(str(error))
            raise

    def _try(self, step: Step, expected: str) -> bool:
        shown = self.run(step.text)
        assert step.name in shown, shown
        assert not expected or pattern(expected).fullmatch(shown), shown
        self.shown.append(shown)
        return True
