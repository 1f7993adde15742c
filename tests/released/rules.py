"""A plugin for the pytest of a released tree. It checks that each test runs the new code, and applies the exceptions."""

import json
import os
import re
import sys
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

import rostra

NEW_TREE = Path(os.environ["RELEASED_NEW_TREE"])
NEW_MODULE = re.compile(r"rostra\.(?!v1\.)")
"""The stubs do not count, because the release's source uses them too."""
NEW_COMMAND = re.compile(rf"{re.escape(str(Path(sys.executable).with_name('rostra')))}\b|-m ?(rostra|pytest|uvicorn)\b")
"""The command ``rostra``; a pytest, which loads the new plugin; or uvicorn, whose application imports the new client."""
ONLY_OLD_CODE = "runs only the release's own code"


class Evidence:
    """Notices that a test uses the new code: as a process that it starts, as one that a fixture has started, or by a call."""

    def __init__(self):
        self.is_found = False
        sys.addaudithook(self._on_audit_event)

    def _on_audit_event(self, event, arguments):
        if event == "subprocess.Popen" and NEW_COMMAND.search(" ".join(map(str, arguments[1]))):
            self.is_found = True

    def on_call(self, frame, event, _argument):
        if event == "call" and NEW_MODULE.match(frame.f_globals.get("__name__") or ""):
            self.is_found = True
        if self.is_found:
            sys.setprofile(None)

    def inspect_children(self):
        for child in psutil.Process().children():
            with suppress(psutil.Error):  # it has exited
                self.is_found |= bool(NEW_COMMAND.search(" ".join(child.cmdline())))


evidence = Evidence()
files_with_old_code = set()
files_with_new_code = set()


def pytest_sessionstart():
    """Checks that ``rostra`` is the new code, here and in the command, which has this interpreter."""
    for directory in rostra.__path__:
        if Path(directory).resolve().parents[1] != NEW_TREE:
            raise pytest.UsageError(f"rostra comes from {directory}, which is not the new code")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    files = {item.path for item in items}
    for name, wrong_result in json.loads(os.environ["RELEASED_EXCEPTIONS"]).items():
        file = config.rootpath / name.partition("::")[0]
        if not wrong_result.strip():
            raise pytest.UsageError(f"the exception {name} names no wrong result")
        if cases := [item for item in items if name in (item.nodeid, item.nodeid.partition("[")[0])]:
            for case in cases:
                case.add_marker(pytest.mark.xfail(reason=wrong_result, strict=True))
        elif file in files or not file.exists():
            raise pytest.UsageError(f"the exception {name} names no test")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup():
    evidence.is_found = False


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    """Reports a test as skipped if it passed without the new code."""
    evidence.inspect_children()
    sys.setprofile(evidence.on_call)
    try:
        result = yield
    finally:
        sys.setprofile(None)
    if not evidence.is_found:
        pytest.skip(ONLY_OLD_CODE)
    return result


def pytest_runtest_logreport(report):
    file = report.nodeid.partition("::")[0]
    if report.when == "call":
        is_old = report.skipped and ONLY_OLD_CODE in str(report.longrepr)
        (files_with_old_code if is_old else files_with_new_code).add(file)


def pytest_sessionfinish(session):
    """Fails the run if a whole file guards nothing. A worker of pytest-xdist may see only a part of a file."""
    files = files_with_old_code - files_with_new_code
    if files and not hasattr(session.config, "workerinput"):
        print(f"\nNo test of these files ran the new code: {', '.join(sorted(files))}")
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
