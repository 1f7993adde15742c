"""What all tests share: the options, the order, the rule about real peers, and how hypothesis draws examples.

A test marked ``interop`` needs programs that are not ours: ``@pytest.mark.interop("consul", "dig")`` names them, or the test asks
with the fixture ``require``. Where one is missing the test is skipped and says which. With ``REQUIRE_REAL_PEERS=1``, as in CI after
the peers have been installed, no interop test may be skipped, for whatever reason. ``REQUIRE_BROWSER=1`` is the same for ``browser``,
and ``REQUIRE_GUARDS=1`` for ``guard``.
"""

import gc
import json
import os
import shutil
import signal
import sys
from collections.abc import Callable, Generator

import pytest
from hypothesis import HealthCheck, settings

from rostra.common.telemetry import troubles
from tests.support import deprecations, slow_clock, tiers
from tests.support.costs import Costs
from tests.support.small_tables import shrink_tables

# How long an example takes says more about the machine than about the code. The same examples each time, so that a change is judged by
# what it changes; others are drawn with --hypothesis-profile=anew.
settings.register_profile("anew", derandomize=False, deadline=None, suppress_health_check=[HealthCheck.too_slow], print_blob=True)
settings.register_profile("as ever", settings.get_profile("anew"), derandomize=True, database=None)
settings.load_profile("as ever")

# A shell lets what it starts in the background ignore Ctrl-C. Every process of the tests would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# The README's command installs without compiling. Without the cache, each process of the tests would compile its modules again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# gRPC, httpx and urllib would ask the user's proxy even for 127.0.0.1. A test of proxies sets its own variables.
# Downloads get the user's back (support/proxies.py), also in the processes of pytest-xdist, which inherit this environment.
if proxies := {name: os.environ.pop(name) for name in list(os.environ) if name.lower().endswith("_proxy")}:
    os.environ["PROXIES_FOR_DOWNLOADS"] = json.dumps(proxies)

REQUIRE = {"interop": "REQUIRE_REAL_PEERS", "browser": "REQUIRE_BROWSER", "guard": "REQUIRE_GUARDS"}
"""By marker, the variable that makes a skipped test fail."""
PATIENCE = 2
"""The factor for the marker ``timeout``. It only ends a hang, and in CI a test can take ten times as long as alone."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--costs", type=int, default=0, metavar="N", help="print the N test files that used the most CPU time")
    parser.addoption("--slow-clock", action="store_true", help="simulate a slow machine for asyncio's timers")
    parser.addoption("--strict-deprecations", action="store_true", help="fail a test that causes a deprecation warning")


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False  # pytest-xdist would start with the files of the most tests, which are the quick ones
    config.pluginmanager.register(tiers)
    if config.option.costs:
        config.pluginmanager.register(Costs(config.option.costs))
    if config.option.slow_clock:
        config.pluginmanager.register(slow_clock)
    if not config.option.strict_deprecations:
        for line in deprecations.FILTERS:
            config.addinivalue_line("filterwarnings", line)


def pytest_sessionstart() -> None:
    """Hypothesis mixes the constants of all imported source files into its examples, so these would depend on the earlier tests of a
    worker. Parsing the files also takes each worker seconds. It has no public setting for this."""
    providers = sys.modules.get("hypothesis.internal.conjecture.providers")
    if providers is not None and settings().derandomize:
        providers.is_local_module_file = lambda path: False


def require_programs(*programs: str) -> None:
    """Skips the test unless every program is on PATH."""
    missing = [program for program in programs if shutil.which(program) is None]
    if missing:
        pytest.skip(f"needs {', '.join(missing)} on PATH")


@pytest.fixture(scope="session")
def require() -> Callable[..., None]:
    """``require("consul", "dig")``: skips the test unless these programs are on PATH."""
    return require_programs


@pytest.fixture(autouse=True)
def no_troubles_of_other_tests() -> None:
    """Troubles belong to the process, like metrics."""
    troubles.forget_all()


@pytest.fixture(autouse=True)
def tables(request: pytest.FixtureRequest) -> Generator[None]:
    """Makes the bounded tables small for a test whose parameter ``tables`` says so."""
    with pytest.MonkeyPatch.context() as patch:
        if getattr(request, "param", "") == "tables_of_8":
            shrink_tables(patch)
        yield


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if metafunc.definition.get_closest_marker("small_tables"):
        metafunc.parametrize("tables", ["usual_tables", "tables_of_8"], indirect=True)


def is_spare_seed(item: pytest.Item) -> bool:
    """Whether the test is left out to save time: with small tables, only the first three seeds are played."""
    given = item.callspec.params if hasattr(item, "callspec") else {}
    return given.get("tables") == "tables_of_8" and given.get("seed", 0) >= 3


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """The tests themselves are never garbage. To scan them again and again takes each process a second. With
    Python's own threshold, collections would also take a twentieth of the time of unit tests."""
    gc.set_threshold(10_000)
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Each worker of pytest-xdist imports the files of a directory from another one on, so that they share the work of compiling them."""
    report = yield
    if isinstance(collector, pytest.Directory) and report.result:
        worker, workers = os.environ.get("PYTEST_XDIST_WORKER", "gw0"), os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")
        first = len(report.result) * int(worker.removeprefix("gw")) // int(workers)
        report.result = [*report.result[first:], *report.result[:first]]
    return report


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Sorts the files by their timeouts, the longest first, so that no worker of pytest-xdist runs a long one alone at the end."""
    config.hook.pytest_deselected(items=list(filter(is_spare_seed, items)))
    items[:] = [item for item in items if not is_spare_seed(item)]
    timeouts_s = dict.fromkeys((item.path for item in items), 0.0)
    for item in items:
        if own := item.get_closest_marker("timeout"):
            timeouts_s[item.path] = max(timeouts_s[item.path], own.args[0])
            item.add_marker(pytest.mark.timeout(PATIENCE * own.args[0]), append=False)
    order = {path: number for number, path in enumerate(sorted(timeouts_s, key=lambda path: (-timeouts_s[path], path)))}
    items.sort(key=lambda item: order[item.path])


def pytest_runtest_setup(item: pytest.Item) -> None:
    for mark in item.iter_markers("interop"):
        require_programs(*mark.args)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """A skipped test fails where what it needs is required."""
    report = yield
    for marker, variable in REQUIRE.items():
        if report.skipped and item.get_closest_marker(marker) is not None and os.environ.get(variable, "") not in ("", "0"):
            reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else str(report.longrepr)
            report.outcome = "failed"
            report.longrepr = f"skipped although {variable} is set: {reason}"
    return report
