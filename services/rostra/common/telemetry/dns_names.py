"""Warns about registered services that cannot be found over DNS, once for each name."""

import logging
import re
from functools import lru_cache
from typing import Final

from rostra.common.model.catalog import Service

log = logging.getLogger("rostra.dns")

MAX_LABEL_BYTES: Final = 63
"""RFC 1035 section 2.3.4."""
MAX_LOGGED: Final = 4096
"""Limit on the recorded names. When it is reached, all are removed and may be logged again."""

_LABEL: Final = re.compile(r"[0-9A-Za-z_-]+")
_logged: set[tuple[str, str]] = set()


@lru_cache(MAX_LOGGED)
def dns_problem(name: str) -> str:
    """Returns why a service with this name cannot be found over DNS, or by most DNS clients. Empty if it can."""
    if "." in name:
        return "it contains a dot, which separates DNS labels"
    if len(name.encode(errors="replace")) > MAX_LABEL_BYTES:
        return f"it is longer than {MAX_LABEL_BYTES} bytes"
    return "" if _LABEL.fullmatch(name) else "it contains characters other than letters, digits, '-' and '_'"


def tag_problem(tag: str) -> str:
    """Returns why this tag cannot be used in DNS. Empty if it can. A tag may consist of several labels."""
    labels = tag.split(".")
    if not all(labels):
        return "it contains an empty DNS label"
    return (
        f"one of its DNS labels is longer than {MAX_LABEL_BYTES} bytes"
        if any(len(each.encode()) > MAX_LABEL_BYTES for each in labels)
        else ""
    )


def warn_about_dns_names(service: Service | None) -> None:
    """Logs the name of the service at level warn, and its tags at level debug, because many tags are proxy settings, not names."""
    if service is None:
        return
    if problem := dns_problem(service.name):
        _log_once(logging.WARNING, "service is not discoverable via DNS", "service", service.name, problem)
    if log.isEnabledFor(logging.DEBUG):
        for tag in service.tags:
            if problem := tag_problem(tag):
                _log_once(logging.DEBUG, "tag cannot be used in DNS", "tag", tag, problem)


def as_text(name: str) -> str:
    """Returns the name on one line, with non-printable characters escaped."""
    return "".join(each if each.isprintable() else each.encode("unicode_escape", "backslashreplace").decode() for each in name)


def _log_once(level: int, event: str, kind: str, name: str, problem: str) -> None:
    if (kind, name) in _logged:
        return
    if len(_logged) >= MAX_LOGGED:
        _logged.clear()
    _logged.add((kind, name))
    log.log(level, event, extra={kind: as_text(name), "reason": problem})
