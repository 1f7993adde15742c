"""How much a tab receives."""

from collections.abc import Mapping
from typing import Any

from playwright.sync_api import Page


class Received:
    """Counts the bytes of every response from now on: headers and content as they are sent. What the cache has does not count."""

    def __init__(self, page: Page) -> None:
        self._bytes: dict[str, int] = {}
        self.session = page.context.new_cdp_session(page)
        self.session.on("Network.responseReceived", self._begin)
        self.session.on("Network.dataReceived", lambda event: self._add(event, event["encodedDataLength"]))
        self.session.on("Network.loadingFinished", self._finish)
        self.session.send("Network.enable")

    @property
    def kilobytes(self) -> float:
        return sum(self._bytes.values()) / 1000

    def _begin(self, event: Mapping[str, Any]) -> None:
        if not event["response"].get("fromDiskCache"):
            self._add(event, event["response"]["encodedDataLength"])

    def _add(self, event: Mapping[str, Any], count: float) -> None:
        self._bytes[event["requestId"]] = self._bytes.get(event["requestId"], 0) + int(count)

    def _finish(self, event: Mapping[str, Any]) -> None:
        """The whole length, which is the only one that the browser reports for the page itself."""
        if event["requestId"] in self._bytes:
            self._bytes[event["requestId"]] = int(event["encodedDataLength"])
