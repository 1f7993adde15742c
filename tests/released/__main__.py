"""Runs a release's tests of its public interfaces against this tree. Other options go to pytest."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory

from ..process.deploy.previous import LAST, ROOT, commit_of
from ..support import deprecations
from .imports import divide_imports
from .sets import FURTHER, LEFT_OUT, STEADY

HERE = Path(__file__).parent


def check_out(commit, tree):
    """Makes the tree of the commit, with its tests directed at the new code."""
    subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, tree], check=True)
    subprocess.run(["git", "-C", tree, "checkout", "--quiet", "--detach", commit], check=True)
    divide_imports(tree)
    shutil.copy(HERE / "command.py", tree / "conftest.py")


def chosen_paths(tree, *, wants_all):
    names = [name for group in STEADY.values() for name in group]
    if wants_all:
        names = [*(name for name in names if not name.startswith(FURTHER)), *FURTHER]
    missing = [name for name in names if not (tree / "tests" / name).exists()]
    if missing and not wants_all:
        sys.exit(f"the release lacks {', '.join(missing)}: correct tests/released/sets.py")
    return [f"tests/{name}" for name in names if name not in missing]


def run_pytest(tree, exceptions, arguments, new_tree=ROOT):
    """Returns the exit code."""
    shutil.copy(HERE / "rules.py", tree / "released_rules.py")
    environment = os.environ | {"RELEASED_NEW_TREE": str(new_tree.resolve()), "RELEASED_EXCEPTIONS": json.dumps(exceptions)}
    filters = [f"-W{line}" for line in deprecations.FILTERS]
    return subprocess.call([sys.executable, "-m", "pytest", "-p", "released_rules", *filters, *arguments], cwd=tree, env=environment)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.released", description=__doc__, allow_abbrev=False)
    parser.add_argument("--commit", help="the release; by default the last one")
    parser.add_argument("--all", action="store_true", help="also the tests that CI leaves out")
    options, for_pytest = parser.parse_known_args()
    name = options.commit or commit_of(LAST)
    commit = subprocess.check_output(["git", "-C", ROOT, "rev-parse", "--verify", f"{name}^{{commit}}"], text=True).strip()
    exceptions = tomllib.loads((HERE / "exceptions.toml").read_text()).get(commit[:8], {})
    with TemporaryDirectory() as folder:
        tree = Path(folder)
        check_out(commit, tree)
        paths = chosen_paths(tree, wants_all=options.all)
        print(f"The tests of {commit[:8]} against the code in {ROOT}:", *paths, flush=True)
        return run_pytest(tree, exceptions, [*(f"--deselect=tests/{name}" for name in LEFT_OUT), *for_pytest, *paths])


if __name__ == "__main__":
    sys.exit(main())
