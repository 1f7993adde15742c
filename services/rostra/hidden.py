"""Removes credentials from URLs before they appear in a log line, a message or the output of a check."""

import re

HIDDEN = "<hidden>"
SECRET_NAME = re.compile(r"(?i)token|secret|passw|encrypt|private_?key|^jwt$|header|body|args")
"""Matches the names of settings that may contain a secret."""

_URL = re.compile(r"(?<=://)[^\s\"]+")
_AUTHORITY = re.compile(r"([^/?#]*@)?(\[[^\]/@]*\]|[^:/?#@]*)(:[0-9]*)?(?=[/?#]|\Z)")
_VALUE = re.compile(r"(^[^=&]*=|&[^=&]*=)[^&]+")


def shown_url(url: str, mask: str = HIDDEN) -> str:
    """Returns the URL with its user, password and query values masked. The URL may be malformed."""
    scheme, mark, rest = url.partition("://")
    return scheme + mark + _mask_after_scheme(rest, mask) if mark and scheme.isalnum() else _mask_after_scheme(url, mask)


def without_credentials(text: str) -> str:
    """Returns the text with ``shown_url`` applied to each URL in it."""
    return _URL.sub(lambda found: _mask_after_scheme(found[0], HIDDEN), text) if "://" in text else text


def _mask_after_scheme(rest: str, mask: str) -> str:
    """Masks the part of a URL after its scheme. If that does not start with a valid host and port, the password contains a character that
    should have been escaped, and is assumed to end at the last ``@``."""
    authority = _AUTHORITY.match(rest)
    if user_end := len(authority[1] or "") if authority else rest.rfind("@") + 1:
        rest = f"{mask}@{rest[user_end:]}"
    location, mark, query = rest.partition("?")
    return location + mark + _VALUE.sub(rf"\1{mask}", query)
