"""``visitor``: a browser's new tab on the console of a real agent. Any complaint of the browser fails the test at its end."""

from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Browser, BrowserContext, expect

from tests.support.ports import Ports
from tests.support.pressure import stretched

from ..process.harness.deployment import Deployment
from .chromium import chromium, find_browser
from .town import settle
from .visitor import Visitor

HOST = "127.36.0.1"
"""Of every agent here, except those of a ``Site``. Nothing else exists for the browser."""
SITE_HOSTS = ("127.0.33.1", "127.0.33.2")
UP_HOST = "127.0.0.4"
"""Of the first client of ``rostra up -servers 3``."""
OTHER_SITE, REBOUND, SHORT_NAME = "other.test", "rebound.test", "n1"
"""Names that the browser maps to ``HOST``."""
SOON_S = 5.0
PATIENT = "-hcl=gossip_lan { suspicion_mult = 100 }"
"""A silent member fails after 10 s. By default, a dev agent declares it failed after 0.4 s."""


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """All tests of this directory are marked."""
    for item in items:
        if item.nodeid.startswith("tests/browser/"):
            item.add_marker("browser")


def console_agent(directory: Path, *flags: str) -> Deployment:
    """A dev agent at an address that the browser may reach."""
    ports = Ports.free(HOST)
    command = ["agent", "-dev", "-node=here", f"-bind={HOST}", f"-client={HOST}", *ports.flags(), *flags]
    return Deployment(directory, "here", ports, {"agent": command}, address=HOST, client_host=HOST)


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    """One browser for this directory. Not for longer: while Playwright runs, no test of the same process can use asyncio."""
    program = find_browser()
    if program is None:
        pytest.skip("needs chromium on PATH, or ROSTRA_BROWSER")
    expect.set_options(timeout=stretched(SOON_S) * 1000)
    with chromium(program, HOST, UP_HOST, *SITE_HOSTS, names=(OTHER_SITE, REBOUND, SHORT_NAME)) as started:
        yield started


@pytest.fixture(scope="package")
def tabs(browser: Browser) -> Iterator[BrowserContext]:
    """Where tests open their tabs. An empty one on the same host stays open: with it stays the browser's process for this host, so that
    the next test needs no new one, which would compile every script again."""
    with browser.new_context(locale="en-GB", timezone_id="UTC") as context:
        context.set_default_timeout(stretched(SOON_S) * 1000)
        empty = context.new_page()
        empty.route("**/*", lambda route: route.fulfill(body=""))
        empty.goto(f"http://{HOST}/")
        yield context


@contextmanager
def visiting(tabs: BrowserContext, address: str, path: str = "/ui/", scheme: str = "http") -> Generator[Visitor]:
    """A new tab on the console of the agent at ``HOST:PORT``, with nothing in its session storage."""
    with closing(tabs.new_page()) as page:
        found = Visitor(page, f"{scheme}://{address}{path}")
        yield found
        assert found.complaints == []


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """One agent for a file, with the services of ``town``."""
    deployment = console_agent(tmp_path_factory.mktemp("console"), PATIENT)
    try:
        deployment.start()
        settle(deployment.api)
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def timed_visitor(browser: Browser, agent: Deployment) -> Iterator[Visitor]:
    """A visitor whose ``page.clock`` a test may control. A clock belongs to a context, so it must not be that of ``tabs``."""
    with browser.new_context(locale="en-GB", timezone_id="UTC") as context, visiting(context, agent.http_address) as found:
        context.set_default_timeout(stretched(SOON_S) * 1000)
        yield found


@pytest.fixture
def visitor(tabs: BrowserContext, agent: Deployment) -> Iterator[Visitor]:
    with visiting(tabs, agent.http_address) as found:
        yield found
