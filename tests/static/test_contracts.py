"""Rules about the contracts: complete, and never broken for those who speak an earlier version."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

PROTO = Path(__file__).parents[2] / "proto"
FILES = sorted((PROTO / "rostra" / "v1").glob("*.proto"))
EMPTY = re.compile(r"// (\w+) ([^\n]*)\n(?://[^\n]*\n)*message \1 \{\s*\}")


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_a_message_is_empty_only_as_a_request_without_parameters_or_a_bare_success(file: Path) -> None:
    text = file.read_text()
    empty = re.findall(r"message (\w+) \{\s*\}", text)
    explained = dict(EMPTY.findall(text))
    for name in empty:
        says = explained.get(name, "")
        assert says.startswith(("has no parameters", "says that", "confirms that")), f"{name}: {says!r}"


@pytest.fixture
def released(tmp_path: Path) -> Path:
    """A repository with our contracts, whose only commit is named as the released one."""
    shutil.copytree(PROTO, tmp_path / "proto", ignore=shutil.ignore_patterns("*.py", "*.pyi", "__pycache__"))
    (tmp_path / "pyproject.toml").write_text('[tool.rostra]\nreleases = [{ commit = "HEAD" }]\n')
    git = ["git", "-C", str(tmp_path), "-c", "user.name=t", "-c", "user.email=t@example.com", "-c", "commit.gpgsign=false"]
    for command in (["init", "-q"], ["add", "proto"], ["commit", "-q", "-m", "first"]):
        subprocess.run([*git, *command], check=True, capture_output=True)
    return tmp_path


def breaking(repository: Path) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ.get('PATH', '')}"}
    command = [sys.executable, str(PROTO / "breaking.py"), str(repository)]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=100, check=False)


def test_a_contract_that_breaks_the_released_one_is_refused_and_one_that_adds_is_not(released: Path) -> None:
    file = released / "proto" / "rostra" / "v1" / "common.proto"
    text = file.read_text()
    added = text.replace("message Hello {", "message Hello {\n  // New.\n  string new = 99;")
    file.write_text(added)
    done = breaking(released)
    assert done.returncode == 0, done.stdout + done.stderr
    file.write_text(re.sub(r"  // Datacenter, for example[^\n]*\n  string datacenter = 3;\n", "", text))
    done = breaking(released)
    assert done.returncode != 0
    assert "datacenter" in done.stdout + done.stderr


def test_without_the_released_commit_the_check_fails_and_says_why(released: Path) -> None:
    (released / "pyproject.toml").write_text('[tool.rostra]\nreleases = [{ commit = "0123456" }]\n')
    done = breaking(released)
    assert done.returncode == 1
    assert "the released commit 0123456 cannot be read" in done.stderr
