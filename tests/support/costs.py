"""The pytest plugin of ``--costs``: prints the test files that used the most CPU time, including the processes that they started."""

from collections import Counter
from contextlib import suppress

import psutil
import pytest


def used_cpu_s():
    """Returns the CPU time of this process and its descendants. A fork server has that of the agents that have exited."""
    total_s = 0.0
    this = psutil.Process()
    for process in (this, *this.children(recursive=True)):
        with suppress(psutil.NoSuchProcess, psutil.AccessDenied):
            times = process.cpu_times()
            total_s += times.user + times.system + times.children_user + times.children_system
    return total_s


class Costs:
    """A worker of pytest-xdist measures after the last test of each file, and sends the result with that test's report."""

    def __init__(self, rows):
        self._rows = rows
        self._measured_s = 0.0
        self._cpu_s = Counter()
        self._elapsed_s = Counter()

    def pytest_collection_finish(self):
        self._measured_s = used_cpu_s()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item, nextitem):
        try:
            return (yield)
        finally:
            if nextitem is None or nextitem.path != item.path:
                before_s, self._measured_s = self._measured_s, used_cpu_s()
                item.user_properties.append(("cpu_s", self._measured_s - before_s))

    def pytest_runtest_logreport(self, report):
        self._elapsed_s[report.fspath] += report.duration
        self._cpu_s[report.fspath] += dict(report.user_properties).get("cpu_s", 0.0)

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.section(f"most expensive files, of {self._cpu_s.total():.0f} s CPU in all")
        for file, cpu_s in self._cpu_s.most_common(self._rows):
            terminalreporter.line(f"{cpu_s:7.1f} s CPU {self._elapsed_s[file]:7.1f} s elapsed  {file}")
