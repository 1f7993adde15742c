"""The files of the last release, and the tables of its reference."""

import re
import subprocess
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from ..deploy.previous import LAST, ROOT, SHARED, commit_of

MANUAL = ("README.md", "docs/*.md", "docs/guides/**/*.md", "docs/reference/*.md")
"""The pages for users."""


def released_tree():
    """Returns a directory with the release's files, which all tests share. Raises ``NoHistory`` if the repository lacks its commit."""
    commit = commit_of(LAST)
    tree = SHARED / f"{commit}-tree"
    if not tree.exists():
        SHARED.mkdir(parents=True, exist_ok=True)
        archive = subprocess.check_output(["git", "-C", ROOT, "archive", "--prefix=tree/", commit])
        with TemporaryDirectory(dir=SHARED) as scratch:
            subprocess.run(["tar", "-x", "-C", scratch], input=archive, check=True)
            with suppress(OSError):  # another process was quicker
                Path(scratch, "tree").rename(tree)
    return tree


def files_in(tree, *patterns):
    return sorted(file for pattern in patterns for file in tree.glob(pattern))


def found_in(tree, expression, *patterns):
    """Returns all matches of a regular expression in these files."""
    return {match for file in files_in(tree, *patterns) for match in re.findall(expression, file.read_text())}


def rows(text):
    """Returns the cells of each table row that contains code."""
    return [re.split(r"(?<!\\)\|", line) for line in re.findall(r"(?m)^\|(.*`.*)\|$", text)]


def names_in(cell):
    return re.findall(r"`([^`]+)`", cell)
