"""What the console's files must never contain. ``.ci/run`` checks their types and format with deno."""

import re

from rostra.gateway.console.assets import STATIC

FILES = {path.relative_to(STATIC).as_posix(): path.read_text() for ending in ("js", "css", "svg") for path in STATIC.rglob(f"*.{ending}")}
MARKUP_OR_CODE = re.compile(
    r"innerHTML|outerHTML|insertAdjacentHTML|setHTML|srcdoc|document\.write|DOMParser|createContextualFragment|trustedTypes|\beval\(|"
    r"\bFunction\("
)
ABSOLUTE = re.compile(r"""["'`(](?:(?:https?|wss?):)?//\w[^"'`)]*""")
SVG = "http://www.w3.org/2000/svg"
"""The name of a language: nothing is loaded from there."""


def test_text_has_no_way_to_become_markup_or_code() -> None:
    assert {name: found for name, text in FILES.items() if (found := MARKUP_OR_CODE.findall(text))} == {}


def test_nothing_comes_from_another_origin() -> None:
    assert {name: found for name, text in FILES.items() if (found := ABSOLUTE.findall(text.replace(SVG, "")))} == {}


def test_the_token_is_not_kept_when_the_tab_is_closed() -> None:
    """``localStorage`` stays. It is for settings only."""
    assert "sessionStorage.setItem(TOKEN" in FILES["server.js"]
    assert "localStorage" not in FILES["server.js"]
    kept = [line for text in FILES.values() for line in text.splitlines() if "localStorage" in line]
    assert not re.search("token|secret", "\n".join(kept), re.IGNORECASE)
