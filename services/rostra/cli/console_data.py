"""Reads the web console's API (``/v1/console``) for ``rostra explain``, ``changes`` and ``sessions``, and parses and formats its times."""

import json
import time
from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from datetime import time as clock_time
from typing import Any, Final

from rostra.cli.http_api import NO_TOKEN_HINT, Api, Refused
from rostra.cli.output import print_hint
from rostra.errors import BadRequest, Unavailable

type Row = Mapping[str, Any]

PAGE_SIZE: Final = 1000
"""The maximum number of rows in one response."""
_UNKNOWN_PATH: Final = (404, 501)
_MAX_TEXT_LENGTH: Final = 200


def fetch_pages(api: Api, name: str, query: Mapping[str, str], doing: str, *, cursor_parameter: str) -> Iterator[Mapping[str, Any]]:
    """Yields all pages of a list. ``cursor_parameter`` names the query parameter that takes the field ``next`` of the previous page."""
    parameters = {**query, "limit": str(PAGE_SIZE)}
    while True:
        try:
            response = json.loads(api.request("GET", f"/v1/console/{name}", doing, parameters).body)
        except Refused as refused:
            if refused.code in _UNKNOWN_PATH:
                raise Unavailable(
                    f"Error {doing}: the agent is Consul, or a version without /v1/console/{name}; "
                    "use a rostra agent that provides this endpoint"
                ) from None
            raise
        yield response
        if not response["next"]:
            return
        parameters[cursor_parameter] = str(response["next"])


def caveats(response: Mapping[str, Any]) -> list[str]:
    """Returns the known reasons why a response may be incomplete or outdated."""
    found = []
    if hidden := response.get("hidden"):
        found.append(f"Results may be hidden: the token may not read all {' and '.join(f'{resource}s' for resource in hidden)}.")
    if not response.get("known_leader", True):
        found.append("Results may be old: the server that answered knows no leader.")
    return found


def hint_if_no_token(api: Api, response: Mapping[str, Any]) -> None:
    """Prints how to supply a token if the response hides results and none was given."""
    if response.get("hidden") and not api.has_token:
        print_hint(NO_TOKEN_HINT)


def first_line(text: str) -> str:
    """Returns the first line that is not blank, shortened."""
    line = next((line.strip() for line in text.splitlines() if line.strip()), "")
    return line if len(line) <= _MAX_TEXT_LENGTH else f"{line[: _MAX_TEXT_LENGTH - 1]}…"


def format_time(time_ms: int) -> str:
    """Returns the local time, with the date if it is not today."""
    then, today = time.localtime(time_ms / 1000), time.localtime()
    return time.strftime("%H:%M:%S" if then[:3] == today[:3] else "%Y-%m-%d %H:%M:%S", then)


def parse_time(text: str) -> datetime:
    """Parses the value of a time flag. Raises ``ValueError``.

    A time without a zone is local. A time of day without a date means its most recent occurrence.
    """
    if "-" in text.partition(":")[0]:
        return datetime.fromisoformat(text)
    of_day = clock_time.fromisoformat(text)
    now = datetime.now(of_day.tzinfo)
    today = datetime.combine(now.date(), of_day)
    return today if today.timestamp() <= now.timestamp() else today - timedelta(days=1)


def parse_since_ms(text: str) -> int:
    """Returns the time of ``-since``, in milliseconds since 1970."""
    try:
        return round(parse_time(text).astimezone().timestamp() * 1000)
    except ValueError, OverflowError:
        raise BadRequest(
            f'rostra changes: -since "{text}" is not a time; use a format such as 14:02 or 2026-12-18T14:02:07', field="since"
        ) from None


def format_duration(duration_ms: int) -> str:
    """Formats a duration in its largest unit."""
    seconds = max(0, duration_ms // 1000)
    for unit, size_s in (("day", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= size_s * (2 if unit == "day" else 1):
            return f"{seconds // size_s} {unit}{'s' if unit == 'day' else ''}"
    return f"{seconds} s"
