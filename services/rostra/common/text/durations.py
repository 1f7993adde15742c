"""Converts durations in the syntax of Go and Consul (``300ms``, ``1.5s``, ``1h30m``) to seconds (float) and back.

The syntax is that of Go's ``time.ParseDuration``: numbers, each with a unit, without spaces. Only zero needs no unit.
"""

import re
from decimal import Decimal
from functools import lru_cache

_UNITS_NS = {
    "ns": 1,
    "us": 1_000,
    "µs": 1_000,
    "μs": 1_000,
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
}
_PART = re.compile(r"(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h)")  # Go accepts both characters for mu
_LENGTH_MAX = 64
_MAX_NS = 2**63 - 1


@lru_cache(maxsize=256)  # clients use few distinct durations, and each session renewal parses one
def parse_duration(text: str) -> float:
    """Returns the duration in seconds. Raises ``ValueError`` with the reason if the text is invalid."""
    sign, body = (-1, text[1:]) if text.startswith("-") else (1, text.removeprefix("+"))
    if body == "0":
        return 0.0
    parts = list(_PART.finditer(body)) if len(body) <= _LENGTH_MAX else []
    if not parts or "".join(part[0] for part in parts) != body:
        hint = ": it needs a unit, as in 10s" if re.fullmatch(r"\d+(\.\d+)?", body) else ", as in 300ms, 10s or 1h30m"
        raise ValueError(f'"{text[:_LENGTH_MAX]}" is not a duration{hint}')
    total_ns = int(sum(Decimal(part[1]) * _UNITS_NS[part[2]] for part in parts))
    if total_ns > _MAX_NS:
        raise ValueError(f'"{text}" is too long: the maximum duration is about 292 years')
    return sign * total_ns / 1e9


def format_duration(seconds: float) -> str:
    """Returns the shortest text that ``parse_duration`` converts back to the same value, to the nanosecond."""
    total_ns = round(abs(seconds) * 1e9)
    sign = "-" if seconds < 0 else ""
    hours, rest = divmod(total_ns, _UNITS_NS["h"])
    minutes, rest = divmod(rest, _UNITS_NS["m"])
    text = (f"{hours}h" if hours else "") + (f"{minutes}m" if minutes else "")
    if rest:
        whole = hours or minutes or rest >= _UNITS_NS["s"]
        unit = "s" if whole else next(unit for unit in ("ms", "us", "ns") if rest >= _UNITS_NS[unit])
        text += f"{(Decimal(rest) / _UNITS_NS[unit]).normalize():f}{unit}"
    return sign + (text or "0s")


def format_go_duration(seconds: float) -> str:
    """Returns a duration as Go prints it: ``10s``, ``1m0s``, ``1h0m0s``, ``1.5s``, ``200ms``, ``0s``."""
    total_ns = round(abs(seconds) * 1e9)
    sign = "-" if seconds < 0 else ""
    if total_ns == 0:
        return "0s"
    for unit, size_ns in (("ns", 1), ("µs", 1_000), ("ms", 1_000_000)):
        if total_ns < size_ns * 1_000 and total_ns < 1_000_000_000:
            return f"{sign}{_plain(Decimal(total_ns) / size_ns)}{unit}"
    minutes, rest_ns = divmod(total_ns, 60_000_000_000)
    hours, minutes = divmod(minutes, 60)
    text = f"{hours}h{minutes}m" if hours else f"{minutes}m" if minutes else ""
    return f"{sign}{text}{_plain(Decimal(rest_ns) / 1_000_000_000)}s"


def _plain(number: Decimal) -> str:
    text = f"{number:f}"
    return text.rstrip("0").rstrip(".") if "." in text else text
