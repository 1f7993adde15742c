"""A plugin for the pytest of a released tree. It checks whose code runs, and applies the exceptions."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import rostra


def pytest_sessionstart():
    """Checks that this process and new ones find only the new code."""
    asked = [sys.executable, "-c", "import rostra; print(*rostra.__path__, sep='\\n')"]
    for folder in (*rostra.__path__, *subprocess.check_output(asked, text=True).splitlines()):
        if Path(folder).resolve().parents[1] != Path(os.environ["RELEASED_NEW_TREE"]):
            raise pytest.UsageError(f"rostra comes from {folder}, which is not the new code")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    tests = {item.nodeid: item for item in items}
    files = {item.path for item in items}
    for name, wrong_result in json.loads(os.environ["RELEASED_EXCEPTIONS"]).items():
        file = config.rootpath / name.partition("::")[0]
        if not wrong_result.strip():
            raise pytest.UsageError(f"the exception {name} names no wrong result")
        if name in tests:
            tests[name].add_marker(pytest.mark.xfail(reason=wrong_result, strict=True))
        elif file in files or not file.exists():
            raise pytest.UsageError(f"the exception {name} names no test")
