"""Finds the IDs in a refused HTTP registration or heartbeat, for the log. The body may be invalid: that can be why it was refused."""

from typing import Final

import msgspec

from rostra.gateway.http.response import HttpResponse
from rostra.gateway.refusal_log import HEARTBEAT, REGISTRATION, RefusalLog
from rostra.gateway.server.router import Head

REGISTER_SERVICE: Final = "/v1/agent/service/register"
REGISTER_CHECK: Final = "/v1/agent/check/register"
REGISTER_IN_CATALOG: Final = "/v1/catalog/register"
EVENTS: Final = {
    REGISTER_SERVICE: REGISTRATION,
    REGISTER_CHECK: REGISTRATION,
    REGISTER_IN_CATALOG: REGISTRATION,
    "/v1/agent/check/pass/{check}": HEARTBEAT,
    "/v1/agent/check/warn/{check}": HEARTBEAT,
    "/v1/agent/check/fail/{check}": HEARTBEAT,
    "/v1/agent/check/update/{check}": HEARTBEAT,
}
"""The log event for each route path."""
_INVALID: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)


def log_refused_write(log: RefusalLog, head: Head, body: bytes | bytearray, client: str, error: HttpResponse) -> None:
    """Logs the error response if the request is a registration or a heartbeat. ``body`` is what has been received of it."""
    if head.route is None or (event := EVENTS.get(head.route.path)) is None or log.is_limit_reached(event):
        return
    ids = {"check": head.tail} if event == HEARTBEAT else _registered_ids(head.route.path, _fields(body))
    log.write(event, ids, client, error.status, error.body.decode(errors="replace"))


def _registered_ids(path: str, body: dict[str, msgspec.Raw]) -> dict[str, str]:
    if path == REGISTER_SERVICE:
        return {"service": _first_text(body, "id", "name", "service")}
    if path == REGISTER_CHECK:
        return {"service": _first_text(body, "serviceid"), "check": _first_text(body, "id", "checkid", "name")}
    return {
        "node": _first_text(body, "node"),
        "service": _first_text(_fields(body.get("service", b"")), "id", "service"),
        "check": _first_text(_fields(body.get("check", b"")), "checkid", "name"),
    }


def _fields(data: bytes | bytearray | msgspec.Raw) -> dict[str, msgspec.Raw]:
    """Returns the fields of a JSON object by their names in lower case, without underscores. Returns none for any other data."""
    try:
        fields = msgspec.json.decode(data, type=dict[str, msgspec.Raw])
    except _INVALID:
        return {}
    return {name.lower().replace("_", ""): value for name, value in fields.items()}


def _first_text(fields: dict[str, msgspec.Raw], *names: str) -> str:
    """Returns the first of these fields that is a string and not empty."""
    for name in names:
        try:
            if text := msgspec.json.decode(fields.get(name, b""), type=str):
                return text
        except _INVALID:
            continue
    return ""
