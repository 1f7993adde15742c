"""Parses the pages of the web console."""

import json
from html.parser import HTMLParser

from ..conftest import Response


def resolved(path: str, link: str) -> str:
    """Where a relative link on the page at ``path`` leads. Browsers count empty segments (https://url.spec.whatwg.org/#path-state)."""
    segments = path.partition("?")[0].split("/")[:-1]
    for part in link.split("/"):
        if part == "..":
            del segments[max(1, len(segments) - 1) :]
        elif part != ".":
            segments.append(part)
    return "/".join(segments)


class Page(HTMLParser):
    """What a browser finds in a page: addresses by the tag that has them, and the text of elements with an ID."""

    def __init__(self, response: Response) -> None:
        super().__init__()
        self.links: dict[str, str] = {}
        self.texts: dict[str, str] = {}
        self.elements: list[str] = []
        self._open = ""
        assert (response.status, response.headers["content-type"]) == (200, "text/html; charset=utf-8")
        self.feed(response.text)

    def handle_starttag(self, tag: str, attributes: list[tuple[str, str | None]]) -> None:
        found = {name: value or "" for name, value in attributes}
        self.elements.append(tag)
        if address := found.get("href") or found.get("src"):
            self.links[found.get("rel", tag)] = address
        self._open = found.get("id", "")
        if self._open:
            self.texts[self._open] = ""

    def handle_endtag(self, tag: str) -> None:
        self._open = ""

    def handle_data(self, data: str) -> None:
        if self._open:
            self.texts[self._open] += data

    @property
    def settings(self) -> dict[str, object]:
        found = json.loads(self.texts["settings"])
        assert isinstance(found, dict)
        return found
