"""Takes credentials out of URLs, before a log line, a message or the output of a check repeats them."""

from __future__ import annotations

import re

HIDDEN = "<hidden>"
SECRET_NAME = re.compile(r"(?i)token|secret|passw|encrypt|private_?key|^jwt$|header|body|args")
"""Finds the names of settings below which a secret may be."""

_URL = re.compile(r"(?<=://)[^\s\"]+")
_AUTHORITY = re.compile(r"([^/?#]*@)?(\[[^\]/@]*\]|[^:/?#@]*)(:[0-9]*)?(?=[/?#]|\Z)")
_VALUE = re.compile(r"(^[^=&]*=|&[^=&]*=)[^&]+")


def shown_url(url: str, mask: str = HIDDEN) -> str:
    """The URL without its user and password, and without the values of its query. It may be malformed."""
    scheme, mark, rest = url.partition("://")
    return scheme + mark + _after_scheme(rest, mask) if mark and scheme.isalnum() else _after_scheme(url, mask)


def without_credentials(text: str) -> str:
    """The text with ``shown_url`` of each URL in it."""
    return _URL.sub(lambda found: _after_scheme(found[0], HIDDEN), text) if "://" in text else text


def _after_scheme(rest: str, mask: str) -> str:
    """If no host and port follow the scheme, a password has a character that should be escaped. It then ends at the last ``@``."""
    authority = _AUTHORITY.match(rest)
    if user_end := len(authority[1] or "") if authority else rest.rfind("@") + 1:
        rest = f"{mask}@{rest[user_end:]}"
    place, mark, query = rest.partition("?")
    return place + mark + _VALUE.sub(rf"\1{mask}", query)
