"""The command that takes the pictures for the docs."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.pressure import stretched

from .chromium import find_browser

ROOT = Path(__file__).parents[2]


def test_the_command_takes_a_picture_of_each_page_in_light_and_dark(tmp_path):
    if find_browser() is None:
        pytest.skip("needs chromium on PATH, or ROSTRA_BROWSER")
    done = subprocess.run([sys.executable, ROOT / "docs/pictures.py", tmp_path], capture_output=True, text=True, timeout=stretched(180))
    assert done.returncode == 0, done.stderr
    made = {path.name for path in tmp_path.iterdir()}
    assert made == {path.name for path in (ROOT / "docs/images").glob("console-*.png")}
    assert all(path.read_bytes().startswith(b"\x89PNG") for path in tmp_path.iterdir())
