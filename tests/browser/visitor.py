"""A person who uses the console in one tab, and what the browser says meanwhile."""

import re
import time

from axe_playwright_python.base import AXE_SCRIPT
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import ConsoleMessage, Error, Locator, Page, Request, Response, expect

MOST_TABS = 60
LOADED_S = 30.0
"""How long a page is loaded again while the network changes."""
PAUSE_MS = 100.0
NETWORK_CHANGED = "net::ERR_NETWORK_CHANGED"
"""What Chromium says of each request that waited for a connection while the machine got or lost a network interface. Other tests and every
Docker container make some."""
OVERTAKEN = "interrupted by another navigation"
"""What it says of the next attempt, if that begins before the browser has shown the failure of the last one, or has tried again itself."""


class Visitor:
    """Opens pages below ``console``, the URL that ends in ``/ui/``. ``clicks`` counts those made with ``click``.

    ``page`` is Playwright's. Find elements with its locators and wait with ``expect``: ``wait_for_function`` needs ``eval``, which the
    console's policy forbids.
    """

    def __init__(self, page: Page, console: str) -> None:
        self.page = page
        self.console = console
        self.clicks = 0
        self._is_lost = False
        self._said: list[str] = []
        self._allowed: list[str] = []
        self._origin = re.match(r"https?://[^/]+/", console)[0]
        page.on("console", self._note_message)
        page.on("pageerror", lambda error: self._said.append(f"error: {error}"))
        page.on("request", self._note_request)
        page.on("requestfailed", self._note_failure)

    def open(self, path: str = "") -> Response | None:
        """Loads an address below ``/ui/``, such as ``dc1/services?state=critical``. Returns when the page shows its content."""
        response = self._load(self.console + path)
        expect(self.page.get_by_role("heading", level=1)).to_be_visible()
        expect(self.page.locator("main")).not_to_contain_text("Loading …")
        return response

    def click(self, target: Locator | str) -> None:
        """Clicks a link, button or other element; a text is the name of a link or button."""
        (self._named(target) if isinstance(target, str) else target).click()
        self.clicks += 1

    def press(self, name: str) -> None:
        """Goes to a link or button with the Tab key and presses Enter: the keyboard's ``click``."""
        target = self._named(name)
        expect(target).to_be_visible()
        for _ in range(MOST_TABS):
            self.page.keyboard.press("Tab")
            if target.evaluate("element => element === document.activeElement"):
                self.page.keyboard.press("Enter")
                return
        raise AssertionError(f"the Tab key does not reach {name}")

    def check_accessibility(self) -> None:
        """Fails if axe finds a fault in the page as it is now, in light or dark colours."""
        for colours, script in (("light", AXE_SCRIPT), ("dark", "")):  # which stays in the page
            self.page.emulate_media(color_scheme=colours, reduced_motion="reduce")  # else a row may be between the two colours
            found = Axe(script).run(self.page)
            assert found.violations_count == 0, f"{colours}: {found.generate_report()}"

    def allow(self, pattern: str) -> None:
        """Allows messages with this pattern, for a test in which the browser must complain, as it does of each response with an error."""
        self._allowed.append(pattern)

    @property
    def complaints(self) -> list[str]:
        """Messages on the browser's console, errors of scripts, violations of the policy and requests to another origin."""
        return [said for said in self._said if not any(re.search(pattern, said) for pattern in self._allowed)]

    def _load(self, address: str) -> Response | None:
        """Loads a page again if the network changed before it was complete: no page can do that itself."""
        until = time.monotonic() + LOADED_S
        while time.monotonic() < until:
            self._is_lost = False
            try:
                response = self.page.goto(address)
            except Error as error:
                if NETWORK_CHANGED not in error.message and OVERTAKEN not in error.message:
                    raise
            else:
                if not self._is_lost:
                    return response
            self.page.wait_for_timeout(PAUSE_MS)  # other tests make several interfaces, one after the other
        raise AssertionError(f"the network changed each time that {address} was loaded")

    def _named(self, name: str) -> Locator:
        named = {"name": name, "exact": True}
        return self.page.get_by_role("link", **named).or_(self.page.get_by_role("button", **named))

    def _note_failure(self, request: Request) -> None:
        self._is_lost |= request.is_navigation_request() and request.failure == NETWORK_CHANGED

    def _note_message(self, message: ConsoleMessage) -> None:
        if NETWORK_CHANGED not in message.text:
            self._said.append(f"{message.type}: {message.text} ({message.location.get('url')})")

    def _note_request(self, request: Request) -> None:
        if not request.url.startswith((self._origin, f"blob:{self._origin}")):
            self._said.append(f"request to another origin: {request.url}")
