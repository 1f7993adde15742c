"""The possible responses of each route, for the description of the API. A test calls every route and compares its answers with this."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from rostra.common.rpc.rates import Operation
from rostra.gateway.api.agent import dns_over_https
from rostra.gateway.api.base.route import JSON_TYPE, PAYLOAD_TYPE, Route
from rostra.gateway.server.rated_paths import operation_of

TEXT_TYPE: Final = "text/plain"
HTML_TYPE: Final = "text/html"

_CONTENT: Final[Mapping[tuple[str, str], Sequence[str]]] = {
    ("GET", "/"): (HTML_TYPE,),
    ("GET", "/v1/openapi.html"): (HTML_TYPE,),
    ("PUT", "/v1/catalog/register"): (JSON_TYPE,),
    ("PUT", "/v1/catalog/deregister"): (JSON_TYPE,),
    ("PUT", "/v1/operator/autopilot/configuration"): (JSON_TYPE,),
    ("POST", "/v1/operator/raft/transfer-leader"): (JSON_TYPE,),
    ("PUT", "/v1/event/fire/{name}"): (JSON_TYPE,),
    ("GET", "/v1/kv/{key}"): (JSON_TYPE, TEXT_TYPE),
    ("PUT", "/v1/kv/{key}"): (JSON_TYPE,),
    ("DELETE", "/v1/kv/{key}"): (JSON_TYPE,),
    ("PUT", "/v1/txn"): (JSON_TYPE,),
    ("PUT", "/v1/session/create"): (JSON_TYPE,),
    ("PUT", "/v1/session/destroy/{session}"): (JSON_TYPE,),
    ("PUT", "/v1/session/renew/{session}"): (JSON_TYPE,),
    ("POST", "/v1/query"): (JSON_TYPE,),
    ("PUT", "/v1/snapshot"): (),
    ("GET", "/v1/agent/monitor"): (TEXT_TYPE,),
    ("GET", "/v1/agent/metrics"): (JSON_TYPE, TEXT_TYPE),
}
"""Media types of the answer, for routes that differ from the default: the type of the route for GET, no body for writes."""

_ABSENT: Final = (
    "/v1/agent/service/{service}",
    "/v1/agent/service/maintenance/",
    "/v1/coordinate/node/",
    "/v1/kv/",
    "/v1/query/",
    "/v1/session/renew/",
)
"""Prefixes of the paths that answer 404 for an unknown name. Other reads answer with an empty list, and other removals succeed."""

_VERDICTS: Final[Mapping[str, Mapping[str, str]]] = {
    "/v1/agent/health/service/": {
        "404": "There is no such service.",
        "429": "The service is warning, or a limit is reached.",
        "503": "The service is critical or in maintenance.",
    },
    "/v1/txn": {"409": "An operation failed, and nothing was changed."},
    "/v1/operator/autopilot/health": {"429": "A server is unhealthy, or a limit is reached."},
}
"""Statuses that are a result and not an error, by path prefix."""


def describe_responses(route: Route) -> dict[str, Any]:
    """The OpenAPI responses of a route, by status."""
    content = _media_types(route)
    found = {
        "200": {"description": "Success.", "content": _content(content)},
        "400": _refusal("The request is invalid; the text gives the reason."),
        "403": _refusal("The configuration of the agent forbids the request."),
        "429": _refusal("A limit is reached."),
        "500": _refusal("The request cannot be answered now: No cluster leader, No path to datacenter, …"),
    }
    if operation_of(route.method.encode(), route.path, b"") in (Operation.READ, Operation.WRITE):
        found["503"] = _refusal("The server's rate limit is reached.")
    if route.path.startswith(_ABSENT):
        found["404"] = _refusal("The name in the path is unknown.")
    if route.body is not None or route.media_type == PAYLOAD_TYPE or route.path == dns_over_https.PATH:
        found["413"] = _refusal("The body is too large, or has too many items.")
    if route.method == "POST" and route.path == dns_over_https.PATH:
        found["415"] = _refusal(f"The media type is not {dns_over_https.MEDIA_TYPE}.")
    if route.path.startswith(("/v1/console/", "/v1/query")):
        found["501"] = _refusal("The servers have an older version.")
    for beginning, verdicts in _VERDICTS.items():
        if route.path.startswith(beginning):
            found |= {status: {"description": text, "content": _content((*content, TEXT_TYPE))} for status, text in verdicts.items()}
            found["200"]["content"] = _content((*content, TEXT_TYPE))
    return dict(sorted(found.items()))


def _media_types(route: Route) -> Sequence[str]:
    usual = (route.media_type,) if route.method == "GET" or route.media_type != JSON_TYPE else ()
    return _CONTENT.get((route.method, route.path), usual)


def _content(media_types: Sequence[str]) -> dict[str, Any]:
    return {media_type: {"schema": {}} for media_type in media_types}


def _refusal(description: str) -> dict[str, Any]:
    return {"description": description, "content": {TEXT_TYPE: {"schema": {"type": "string"}}}}
