"""Checks that the contracts remain compatible with those of the released version: ``python proto/breaking.py [REPOSITORY]``.

The released commit is the last of ``tool.rostra.releases`` in pyproject.toml; the rules are ``breaking`` in buf.yaml.
Exit code 0 means that nothing is broken. Otherwise buf names every break, or a message says why the released contracts cannot be read.
"""

import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path


def released_commit(repository: Path) -> str:
    """The commit whose users this version must not break."""
    with (repository / "pyproject.toml").open("rb") as file:
        return str(tomllib.load(file)["tool"]["rostra"]["releases"][-1]["commit"])


def main(repository: Path) -> int:
    commit = released_commit(repository)
    archive = subprocess.run(["git", "-C", str(repository), "archive", commit, "proto"], capture_output=True, check=False)
    if archive.returncode != 0:
        print(f"the released commit {commit} cannot be read: {archive.stderr.decode().strip()}", file=sys.stderr)
        return 1
    print(f"compared with {commit}", flush=True)
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
        command = ["buf", "breaking", str(repository / "proto"), "--against", f"{folder}/proto"]
        return subprocess.run(command, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]) if len(sys.argv) > 1 else Path(__file__).resolve().parents[1]))
