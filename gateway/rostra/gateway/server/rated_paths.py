"""Which HTTP requests count for the rate limits (``rostra.common.rpc.rates``): those that need the servers, but for renewals."""

from __future__ import annotations

from typing import Final

from rostra.common.rpc.rates import Operation
from rostra.gateway.http.request import Parameters
from rostra.gateway.server.rules import QUESTIONS

FREE: Final = ("/v1/agent/", "/v1/event/list", "/v1/openapi.", "/v1/session/renew/")
OF_OPERATORS: Final = ("/v1/status/", "/v1/operator/", "/v1/snapshot")
CACHED: Final = ("/v1/catalog/service", "/v1/health/service/")
"""With ``?cached``, Consul's agent answers these itself, and so do the views here."""


def operation_of(method: bytes, path: str, query: bytes) -> Operation | None:
    """What a request for this decoded path counts as; None if it does not count."""
    if not path.startswith("/v1/") or path.startswith(FREE):
        return None
    if path.startswith(OF_OPERATORS):
        return Operation.OPERATOR
    if method != b"GET" and not path.startswith(QUESTIONS):
        return Operation.WRITE
    parameters = Parameters(query.decode("latin-1"))
    if "cached" in parameters and path.startswith(CACHED):
        return None
    return Operation.STALE_READ if "stale" in parameters else Operation.READ
