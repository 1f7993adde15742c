"""Decides whether a gRPC error and an HTTP response are the same refusal."""

import re
from typing import Final

import grpc

from .wire import Reply

STATUSES: Final = {
    "INVALID_ARGUMENT": (400, 413, 500),
    "NOT_FOUND": (404, 500),
    "FAILED_PRECONDITION": (400, 409, 500),
    "PERMISSION_DENIED": (403,),
    "UNAVAILABLE": (500,),
}
"""Like Consul, HTTP returns 500 for many invalid requests. No other gRPC status is expected."""
_VARYING: Final = re.compile(r"\((reset index:|was) [^)]*\)$")
_REWORDED: Final = [
    ("INVALID_ARGUMENT", "400 (Request decode failed|Failed to parse body|Bad request): "),
    ("INVALID_ARGUMENT|NOT_FOUND", r"400 ((Bad request: )?(Missing|Must) |\w+ missing)"),
    ("INVALID_ARGUMENT .* verb ", "409 .*unknown .* verb"),
    ("INVALID_ARGUMENT keep must", "400 keep must"),
    ("INVALID_ARGUMENT Invalid Session TTL", "500 Session TTL"),
    ("INVALID_ARGUMENT the value of", "413 Request body"),
    ("INVALID_ARGUMENT only_at_index cannot be used with a prefix", "400 Conflicting flags"),
    ("INVALID_ARGUMENT .*Invalid Service Meta", "400 Invalid Service Meta"),
    ("INVALID_ARGUMENT status is required", "400 Invalid check status"),
    ("INVALID_ARGUMENT .* filter", "500 .*user event exceeds"),
    ("PERMISSION_DENIED .*keyring", "500 Modifying keyring denied"),
    ("NOT_FOUND Session id", "500 failed session lookup"),
    ("NOT_FOUND Unknown service ID", "404 No service registered"),
    ("NOT_FOUND Unknown check ID", "500 Unknown check"),
    ("NOT_FOUND .*member", "500 .*(not found in the Raft configuration|No node found)"),
]
"""A gRPC error, and the response with which the gateway itself refuses that request, mostly in Consul's words."""
_OTHER_STATUS: Final = {
    "AgentService/DeregisterService": [("NOT_FOUND", "200 $")],
    "AgentService/DeregisterCheck": [("NOT_FOUND", "200 $")],
    "CatalogService/SetAutopilot": [("FAILED_PRECONDITION", "200 false")],
    "AclService/GetAclRecord": [("NOT_FOUND", "403 ACL not found|404 .*ACL not found|404 $")],
    "QueryService/ExecuteQuery": [("NOT_FOUND|INVALID_ARGUMENT", "403 ACL not found")],
}
"""These are among the ``differences``."""


def is_same_error(method: str, error: grpc.RpcError, reply: Reply) -> bool:
    code, parts = error.code().name, _VARYING.sub("", error.details()).lower().split("[...]")
    if reply.status in STATUSES.get(code, ()) and all(part.strip() in reply.text.lower() for part in parts):
        return True
    return any(
        re.match(by_grpc, f"{code} {error.details()}") and re.match(by_http, f"{reply.status} {reply.text}", re.DOTALL)
        for by_grpc, by_http in (*_REWORDED, *_OTHER_STATUS.get(method, ()))
    )
