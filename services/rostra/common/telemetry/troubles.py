"""Tracks this process's current troubles, and reports them in a metric and in the log.

A trouble is a persistent problem that a role reports and ``rostra status`` shows. The kinds are in ``rostra.common.model.troubles``.
"""

import logging
from typing import Final

from prometheus_client import Gauge

from rostra.common.model.troubles import KINDS, Trouble

log = logging.getLogger("rostra.agent")

MAX_DETAILS_CHARACTERS: Final = 250

_ACTIVE_GAUGE = Gauge("rostra_trouble", "Whether the process has this problem, which rostra status explains", ["kind"])
_active: dict[tuple[str, object], Trouble] = {}


def report(kind: str, details: str, *, about: str = "", source: object = None) -> None:
    """Marks a trouble as active until ``clear`` is called. A repeated call only replaces ``details`` and ``about``, and logs nothing.

    ``source`` distinguishes two parts of a process that can have the same kind of trouble, such as two gossip pools.
    """
    if (kind, source) not in _active:
        known = KINDS[kind]
        fields = {"kind": kind, "reason": f"{known.text} {details}".strip(), "advice": known.advice}
        log.log(logging.ERROR if known.is_critical else logging.WARNING, "trouble begins", extra=fields)
        _ACTIVE_GAUGE.labels(kind).set(1)
    _active[kind, source] = Trouble(kind, _short(about), _short(details))


def clear(kind: str, *, source: object = None) -> None:
    """Marks a trouble as resolved. Does nothing if it was not reported."""
    if _active.pop((kind, source), None) is not None:
        log.info("trouble ends", extra={"kind": kind})
        _ACTIVE_GAUGE.labels(kind).set(any(each.kind == kind for each in _active.values()))


def active() -> list[Trouble]:
    """Returns the active troubles, sorted."""
    return sorted(set(_active.values()))


def forget_all() -> None:
    """Clears all troubles, for a process that runs one agent after another."""
    for kind, source in tuple(_active):
        clear(kind, source=source)


def _short(text: str) -> str:
    """Truncates a text and replaces invalid characters, because a name from gossip need not be valid Unicode."""
    short = text if len(text) <= MAX_DETAILS_CHARACTERS else f"{text[: MAX_DETAILS_CHARACTERS - 3]}..."
    return short.encode(errors="replace").decode()
