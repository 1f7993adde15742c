"""The reasons in ``google.rpc.ErrorInfo`` (docs/guides/use/grpc.md#error-reasons). Applications depend on these names.

A reason is derived from the code, text and ``ErrorDetail.kind`` that every version sends. It is therefore the same after forwarding, and in
a batch.
"""

from typing import Final

import grpc

from rostra import errors

DOMAIN: Final = "rostra"
METHOD_NOT_FOUND: Final = "Method not found!"
"""gRPC's own message."""

BY_PREFIX: Final = (
    (grpc.StatusCode.RESOURCE_EXHAUSTED, "rate limit exceeded", "RATE_LIMITED"),
    (grpc.StatusCode.RESOURCE_EXHAUSTED, errors.OVERLOADED, "WRITE_QUEUE_FULL"),
    (grpc.StatusCode.UNIMPLEMENTED, METHOD_NOT_FOUND, "METHOD_NOT_FOUND"),
)
BY_KIND: Final = {
    "NoLeader": "NO_LEADER",
    "NotLeader": "NOT_LEADER",
    "NoServers": "NO_SERVERS",
    "NoPath": "NO_PATH_TO_DATACENTER",
    "NotReady": "NOT_READY",
    "Refused": "WRITES_REFUSED",
    "UnknownOutcome": "OUTCOME_UNKNOWN",
    "Resync": "RESYNC_REQUIRED",
}


def reason_of(code: grpc.StatusCode, text: str, kind: str) -> str:
    """Returns the most specific reason, or else the name of the status code. ``kind`` is empty if the error has no ``ErrorDetail``."""
    if kind == "PermissionDenied" and text == errors.UNKNOWN_TOKEN:
        return "TOKEN_NOT_FOUND"
    if kind == "NoLeader" and text.startswith(errors.FOR_CLIENTS):  # ``NotServed``: there may be a leader
        return "NOT_SERVED"
    for prefix_code, prefix, reason in BY_PREFIX:
        if code is prefix_code and text.startswith(prefix):
            return reason
    return BY_KIND.get(kind, code.name)
