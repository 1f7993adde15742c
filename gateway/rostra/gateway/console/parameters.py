"""Parses the query parameters of ``/v1/console``. An invalid parameter gets a 400 that names it."""

import time
from collections.abc import Collection, Mapping
from typing import Final
from urllib.parse import unquote_to_bytes

from rostra.common.text.durations import parse_duration
from rostra.gateway.http.request import Parameters
from rostra.gateway.http.response import HttpError
from rostra.v1 import console_pb2 as console

MAX_ROWS: Final = 1000
MAX_HITS: Final = 100
MAX_MS: Final = 2**63 - 1
MAX_INDEX: Final = 2**64 - 1
LONGEST_HISTORY_MS: Final = 24 * 3600 * 1000

STATES: Final[Mapping[str, console.HealthState.ValueType]] = {
    "": console.HEALTH_STATE_UNSPECIFIED,
    "passing": console.HEALTH_STATE_PASSING,
    "warning": console.HEALTH_STATE_WARNING,
    "critical": console.HEALTH_STATE_CRITICAL,
    "maintenance": console.HEALTH_STATE_MAINTENANCE,
}
KINDS: Final[Mapping[str, console.ChangeKind.ValueType]] = {
    "": console.CHANGE_KIND_UNSPECIFIED,
    "node": console.CHANGE_KIND_NODE,
    "service": console.CHANGE_KIND_SERVICE,
    "check": console.CHANGE_KIND_CHECK,
    "key": console.CHANGE_KIND_KEY,
}
ORDERS: Final = ("", "worst", "name", "latest")


def window(parameters: Parameters) -> console.Window:
    """Parses the filter, order and page of a list."""
    return console.Window(
        query=parameters.get("q"),
        state=STATES[_word(parameters, "state", STATES)],
        tag=parameters.get("tag"),
        sort=_word(parameters, "sort", ORDERS),
        after=parameters.get("after"),
        limit=limit(parameters),
    )


def separate_maintenance(parameters: Parameters) -> bool:
    """Whether the request has ``maintenance=separate``."""
    return bool(_word(parameters, "maintenance", ("", "separate")))


def limit(parameters: Parameters, maximum: int = MAX_ROWS) -> int:
    """Returns the maximum number of rows, or 0 for the list's default."""
    return number(parameters, "limit", maximum, minimum=1)


def number(parameters: Parameters, name: str, maximum: int, *, minimum: int = 0) -> int:
    """Parses a whole number. Returns 0 if the parameter is missing."""
    text = parameters.get(name)
    if not text:
        return 0
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(maximum)) and minimum <= int(text) <= maximum):
        raise invalid(name, text, f"a number from {minimum} to {maximum}")
    return int(text)


def duration_ms(parameters: Parameters, name: str) -> int:
    """Parses a duration to milliseconds. Returns 0 if the parameter is missing."""
    text = parameters.get(name)
    if not text:
        return 0
    try:
        duration_s = parse_duration(text)
    except ValueError:
        duration_s = 0.0
    if duration_s <= 0:
        raise invalid(name, text, "a duration with a unit, such as 10m")
    return max(1, round(duration_s * 1000))


def changes(parameters: Parameters) -> console.ListChangesRequest:
    """Parses the request for the list of changes. ``last`` counts back from now."""
    since_ms, last_ms = number(parameters, "since", MAX_MS), duration_ms(parameters, "last")
    if since_ms and last_ms:
        raise HttpError(400, "Bad request: parameters since and last are mutually exclusive")
    return console.ListChangesRequest(
        since_ms=max(1, time.time_ns() // 1_000_000 - last_ms) if last_ms else since_ms,
        until_ms=number(parameters, "until", MAX_MS),
        kind=KINDS[_word(parameters, "kind", KINDS)],
        query=parameters.get("q"),
        service=parameters.get("service"),
        node=parameters.get("node"),
        before_index=number(parameters, "before", MAX_INDEX),
        limit=limit(parameters),
    )


def history(parameters: Parameters) -> console.GetServiceHistoryRequest:
    """Parses the request for the history of a service or an instance."""
    last_ms = duration_ms(parameters, "last")
    if last_ms > LONGEST_HISTORY_MS:
        raise invalid("last", parameters.get("last"), "at most 24h")
    if bool(parameters.get("id")) != bool(parameters.get("node")):
        raise HttpError(400, "Bad request: parameters node and id must be specified together")
    return console.GetServiceHistoryRequest(
        service=required(parameters, "service"), last_ms=last_ms, id=parameters.get("id"), node=parameters.get("node")
    )


def locks(parameters: Parameters) -> console.ListLocksRequest:
    """Parses the request for the list of locks. ``after`` is the ``next`` value of the previous response."""
    return console.ListLocksRequest(query=parameters.get("q"), after=unquote_to_bytes(parameters.get("after")), limit=limit(parameters))


def required(parameters: Parameters, name: str) -> str:
    """Returns the value of a required parameter."""
    text = parameters.get(name)
    if not text:
        raise HttpError(400, f"Bad request: parameter {name} is required")
    return text


def invalid(name: str, text: str, expected: str) -> HttpError:
    """Returns the error for a parameter with an invalid value."""
    return HttpError(400, f'Bad request: invalid value "{text[:64]}" for parameter {name}: must be {expected}')


def _word(parameters: Parameters, name: str, words: Collection[str]) -> str:
    text = parameters.get(name)
    if text not in words:
        raise invalid(name, text, f"one of {', '.join(filter(None, words))}")
    return text
