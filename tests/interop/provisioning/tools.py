"""Where ``./install`` puts its tools, and how to run one."""

import os
import subprocess
from pathlib import Path

TOOLS = Path(os.environ.get("ROSTRA_PROVISIONING") or Path.home() / ".cache" / "rostra-provisioning")


def run(command: list[str], directory: Path, **environment: str) -> str:
    done = subprocess.run(
        command, cwd=directory, env={**os.environ, **environment}, capture_output=True, text=True, timeout=200, check=False
    )
    assert done.returncode == 0, f"{command[0]}: {done.stdout}{done.stderr}"
    return done.stdout
