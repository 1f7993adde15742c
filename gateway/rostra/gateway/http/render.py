"""Builds JSON responses, for endpoints that are not catalog reads."""

from collections.abc import Sequence

from rostra.gateway.http.encoding import indent_json
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import Header, HttpError, HttpResponse, json_response
from rostra.gateway.settings import GatewaySettings


def required(name: str, what: str) -> str:
    """Returns a name from the path. Raises 400 with Consul's text if it is empty."""
    if not name:
        raise HttpError(400, f"Missing {what}")
    return name


def is_pretty(request: Request, settings: GatewaySettings) -> bool:
    """Whether to indent the response: with ``?pretty``, whatever its value, and always in a development agent."""
    return settings.pretty or "pretty" in request.parameters


def render_encoded(
    request: Request, body: bytes, settings: GatewaySettings, *, status: int = 200, headers: Sequence[Header] = ()
) -> HttpResponse:
    """Returns a response for a body that is already encoded as single-line JSON."""
    return json_response(indent_json(body) if is_pretty(request, settings) else body, status=status, headers=headers)
