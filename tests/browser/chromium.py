"""Starts Chromium without anything that reaches beyond the test."""

import os
import shutil
from collections.abc import Generator, Sequence
from contextlib import contextmanager

from playwright.sync_api import Browser, sync_playwright

NAMES = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
"""The first is the same engine without windows and menus, and needs half the CPU time."""
FLAGS = (
    "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic", "--no-first-run",
    "--no-proxy-server", "--process-per-site", "--renderer-process-limit=1", "--disable-site-isolation-trials",
)  # fmt: skip
"""The last three let tabs of one context share a process, which takes less time than a new one for each."""


def find_browser() -> str | None:
    """The path of the program."""
    return os.environ.get("ROSTRA_BROWSER") or next(filter(None, map(shutil.which, NAMES)), None)


@contextmanager
def chromium(program: str, *hosts: str, names: Sequence[str] = ()) -> Generator[Browser]:
    """A browser with a new profile, for which no names and addresses exist but ``hosts``, and ``names`` for the first of them."""
    rules = ", ".join([*(f"MAP {name} {hosts[0]}" for name in names), "MAP * ~NOTFOUND", *(f"EXCLUDE {host}" for host in hosts)])
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=[*FLAGS, f"--host-resolver-rules={rules}"])
        try:
            yield browser
        finally:
            browser.close()
