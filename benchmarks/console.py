"""The web console with a large catalog, in Chromium: what each page costs, beside the limits that it must keep.

A server gets the catalog as a backup file. The browser has a latency of 60 ms and 10 Mbit/s (Chromium's own emulation) and an empty cache
for each first page. "Sent" is everything that it receives: files, headers and answers. "Readable" is when the first rows are on the screen,
by the clock on the wall, so it needs a machine without other work. Tasks of the browser and turns of the server's loop are in CPU
time. "All pages" are those of the menu, a service, an instance and a node, opened one after the other by their links.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, Final

import httpx
import psutil
import rows
from large_catalog import Size, backup_file
from rows import Row
from timed_agent import Clock

sys.path.insert(0, str(Path(__file__).parents[1]))

from playwright.sync_api import Browser, Page

from tests.browser.chromium import chromium, find_browser
from tests.browser.received import Received
from tests.support.ports import Ports

HOST: Final = "127.44.0.1"
START_LIMIT_S: Final = 60.0
LATENCY_MS: Final = 60
SETTLED_MS: Final = 1000
BYTES_PER_S: Final = 10_000_000 / 8
ROW: Final = "main tbody tr a"
STEPS: Final = (
    *(link for position in (0, 2, 3, 4) for link in (f"header nav a >> nth={position}", ".submenu a >> nth=1")),
    "header nav a >> nth=1",
    ROW,
    ROW,
    "header nav a >> nth=2",
    ROW,
    "a.settings",
)
"""The links to all pages: first those in the menu."""
SHOWN: Final = """
new MutationObserver((_, observer) => {
  if (!document.querySelector("main .content tbody tr, main .content li")) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => (window.shown_ms = performance.now())));
}).observe(document, { childList: true, subtree: true });
"""
"""Notes when the first frame with a row of a list was drawn."""
LIMITS: Final = {"first": 70.0, "all": 155.0, "readable": 400.0, "task": 50.0, "turn": 10.0, "tab": 100.0, "rest": 0.5}


@dataclass(frozen=True)
class Agent:
    """A server that runs as a ``timed_agent``."""

    process: psutil.Process
    url: str
    clock: Clock

    def cpu_s(self) -> float:
        return float(sum(self.process.cpu_times()[:2]))

    @contextmanager
    def timed(self, longest_ms: list[float]) -> Generator[None]:
        """Adds the longest turn of the event loop within the block, and the longest full collection of garbage."""
        self.clock.start()
        yield
        longest_ms += self.clock.stop()


@contextmanager
def agent(directory: Path) -> Generator[Agent]:
    """A new server."""
    ports, clock = Ports.free(HOST), directory / "clock"
    command = [
        sys.executable,
        str(Path(__file__).with_name("timed_agent.py")),
        str(clock),
        "agent",
        "-server",
        "-bootstrap",
        "-ui",
        "-node=here",
    ]
    command += [f"-data-dir={directory / 'data'}", f"-bind={HOST}", f"-client={HOST}", "-log-level=err", *ports.flags()]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    found = Agent(psutil.Process(process.pid), f"http://{HOST}:{ports.http}", Clock(process.pid, clock))
    try:
        wait_until_ready(found.url)
        yield found
    finally:
        process.terminate()
        process.wait()


def wait_until_ready(url: str) -> None:
    end, problem = time.monotonic() + START_LIMIT_S, "it has no nodes"
    while time.monotonic() < end:
        try:
            if httpx.get(f"{url}/v1/catalog/nodes", trust_env=False).json():
                return
        except (httpx.HTTPError, ValueError) as error:
            problem = str(error)
        time.sleep(0.1)
    raise SystemExit(f"{url} did not start: {problem}")


class Tab:
    """A new tab with an empty cache."""

    def __init__(self, browser: Browser, url: str) -> None:
        self.page: Page = browser.new_context(locale="en-GB").new_page()
        self.received = Received(self.page)
        self._url = f"{url}/ui/"
        speed = {"latency": LATENCY_MS, "downloadThroughput": BYTES_PER_S, "uploadThroughput": BYTES_PER_S}
        self.received.session.send("Network.emulateNetworkConditions", {"offline": False, **speed})
        self.page.add_init_script(SHOWN)

    def open(self, path: str) -> None:
        """Loads a page. Returns when it is drawn and its stream has begun."""
        self.page.goto(self._url + path)
        self._settle()

    def follow(self, link: str) -> None:
        """Goes to another page as a person does."""
        self.page.locator(link).first.click()
        self._settle()

    def readable_ms(self) -> float:
        """From the request to the frame with the first row of the list."""
        return float(self.page.evaluate("window.shown_ms"))

    def close(self) -> None:
        self.page.context.close()

    def _settle(self) -> None:
        self.page.locator("main .content").wait_for()
        self.page.wait_for_timeout(SETTLED_MS)


def longest_task_ms(trace: bytes, url: str) -> float:
    """The CPU time of the longest task of the main thread that shows the console. Chromium's own menus are pages too."""
    events: Sequence[dict[str, Any]] = json.loads(trace)["traceEvents"]
    pages = {event["pid"] for event in events if event["name"] == "ParseHTML" and event["args"]["beginData"]["url"].startswith(url)}
    named = [event for event in events if event["name"] == "thread_name" and event["args"]["name"] == "CrRendererMain"]
    mains = {(event["pid"], event["tid"]) for event in named if event["pid"] in pages}
    tasks = [event for event in events if event["name"] == "RunTask" and (event["pid"], event["tid"]) in mains]
    return float(max(event["tdur"] for event in tasks)) / 1000


def tab_mb(browser: Browser) -> float:
    """Memory that only the largest page process has, in MB."""
    session = browser.new_browser_cdp_session()
    found = session.send("SystemInfo.getProcessInfo")["processInfo"]
    session.detach()
    return max(float(psutil.Process(each["id"]).memory_full_info().uss) for each in found if each["type"] == "renderer") / 1e6


def cpu_percent(agent: Agent, seconds: float) -> float:
    """The median of five parts of the time, because a full collection of garbage comes once a minute in any case."""
    part_s, found = seconds / 5, []
    for _ in range(5):
        before = agent.cpu_s()
        time.sleep(part_s)
        found.append((agent.cpu_s() - before) / part_s * 100)
    return median(found)


def measure(agent: Agent, browser: Browser, rounds: int, rest_s: float) -> list[Row]:
    """All figures. The first page is opened before anything else, because the server has calculated nothing for it yet."""
    found: dict[tuple[str, str, str], list[float]] = {}

    def note(name: str, unit: str, limit: str, value: float) -> None:
        found.setdefault((name, unit, limit), []).append(value)
        print(f"{name:60} {value:9.1f} {unit}", flush=True)

    rest = cpu_percent(agent, rest_s)
    before = agent.cpu_s()
    tab = Tab(browser, agent.url)
    tab.open("dc1/services")
    note("services, the first list after a start: readable", "ms", "readable", tab.readable_ms())
    note("services, the first list after a start: server's CPU time", "ms", "", (agent.cpu_s() - before) * 1000)
    tab.close()
    for _ in range(rounds):
        for path in ("", "dc1/services", "dc1/nodes"):
            tab = Tab(browser, agent.url)
            tab.open(path)
            name = path.rpartition("/")[2] or "now"
            note(f"{name}: sent for the first page", "kB", "first", tab.received.kilobytes)
            note(f"{name}: readable", "ms", "readable", tab.readable_ms())
            tab.close()
    tab, turns = Tab(browser, agent.url), list[float]()
    browser.start_tracing(
        page=tab.page, categories=["toplevel", "devtools.timeline", "disabled-by-default-devtools.timeline", "__metadata"]
    )
    with agent.timed(turns):
        tab.open("")
        for link in STEPS:
            tab.follow(link)
    note("all pages: longest task of the browser", "ms", "task", longest_task_ms(browser.stop_tracing(), agent.url))
    note("all pages: longest turn of the server's loop", "ms", "turn", turns[0])
    note("all pages: longest full collection of garbage", "ms", "", turns[1])
    note("all pages: sent", "kB", "all", tab.received.kilobytes)
    note("all pages: memory of the tab", "MB", "tab", tab_mb(browser))
    tab.close()
    time.sleep(2.0)
    note("no console open: more CPU time than before the first", "% of a core", "rest", max(0.0, cpu_percent(agent, rest_s) - rest))
    return [
        Row(name=name, unit=unit, ours=values, more_is_better=False, limit=LIMITS.get(limit))
        for (name, unit, limit), values in found.items()
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-nodes", type=int, default=10_000)
    parser.add_argument("-instances", type=int, default=100_000)
    parser.add_argument("-services", type=int, default=2000)
    parser.add_argument("-rounds", type=int, default=3)
    parser.add_argument("-rest", type=float, default=20.0, help="seconds over which the agent at rest is measured")
    rows.add_option(parser)
    options = parser.parse_args()
    program = find_browser()
    if program is None:
        raise SystemExit("chromium is not on PATH, and ROSTRA_BROWSER is not set")
    file = backup_file(Size(options.nodes, options.instances, options.services, keys=0, wide=0))
    with tempfile.TemporaryDirectory() as directory, agent(Path(directory)) as started, chromium(program, HOST) as browser:
        httpx.put(f"{started.url}/v1/snapshot", content=file, timeout=300.0, trust_env=False).raise_for_status()
        time.sleep(5.0)  # what the restore left to free
        found = measure(started, browser, options.rounds, options.rest)
    print("\n| | median | limit | kept |\n| --- | --- | --- | --- |")
    for row in found:
        limit, kept = ("", "") if row.limit is None else (f"{row.limit:g} {row.unit}", "yes" if row.is_reached else "**no**")
        print(f"| {row.name} | {row.value:.1f} {row.unit} | {limit} | {kept} |")
    rows.write(options.json, found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
