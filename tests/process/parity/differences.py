"""Where gRPC and HTTP differ on purpose. An example of each is asserted. Random calls of these kinds go only to gRPC, and must not
cause an internal error.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from .contract import name_of, set_fields
from .json_form import word
from .records import NARROW, UNKNOWN_TOKEN
from .twins import ANY_UUID
from .values import LONG, UUID
from .wire import Http

type Applies = Callable[[str, Any], object]


@dataclass(frozen=True)
class Difference:
    row: str
    """Describes the request."""
    method: str
    example: dict[str, Any]
    by_grpc: str
    """A pattern for the status, the response and the effects of the example."""
    by_http: str
    applies: Applies = lambda method, r: False
    """Recognizes the requests. By default, the comparison itself allows for the difference."""
    token: str | None = None
    http: Http | None = None
    """The example for HTTP, if its usual translation makes up for the difference."""


def _in(name: str, test: Callable[[Any], object] = lambda r: True) -> Applies:
    return lambda method, r: method.endswith(f"/{name}") and test(r)


def _with(names: str, test: Callable[[Any], object]) -> Applies:
    return lambda method, r: any(name_of(field) in names.split() and test(getattr(message, field.name)) for message, field in set_fields(r))


def _has_unknown_enum(method: str, request: Any) -> bool:
    lenient = ("HealthStatus", "SessionBehavior")
    return any(
        field.enum_type and field.enum_type.name in lenient and getattr(message, field.name) not in field.enum_type.values_by_number
        for message, field in set_fields(request)
    )


def _is_oversized(request: Any) -> bool:
    numbers = [getattr(message, field.name) for message, field in set_fields(request.transaction) if field.name.endswith(("port", "_ms"))]
    return request.ByteSize() > 384 * 1024 or max(numbers, default=0) >= 2**32 - 1


def _is_invalid_read(request: Any) -> bool:
    operations = [getattr(each, kind) for each in request.transaction.operations if (kind := each.WhichOneof("kind"))]
    only_reads = all(word(each, "verb").startswith(("get", "check")) for each in operations)
    return only_reads and any(getattr(each, "key", None) == b"" or LONG in str(each) for each in operations)


def _registration(**fields: Any) -> dict[str, Any]:
    return {"registration": {"node": {"name": "n1", "address": "127.0.0.8"}, **fields}}


def _operation(**fields: Any) -> dict[str, Any]:
    return {"transaction": {"operations": [fields]}}


_LARGE_COUNT: Final = "a check threshold, `output_max_size` or `max_uses` above 2³¹"
_EMPTY_NAME: Final = "`ListChecks`, `GetKeys` or `WatchKeys` with an empty name"
_COUNTS: Final = " ".join(
    f"CheckDefinition.{name}"
    for name in ("success_before_passing", "failures_before_critical", "failures_before_warning", "output_max_size")
)

DIFFERENCES: Final = [
    Difference(
        "an invalid name in a read-only transaction",
        "KeyValueService/Transact",
        {"transaction": {"operations": [{"key": {"verb": "KEY_VERB_GET", "key": key}} for key in (b"none", b"")]}},
        "OK.*exist.*Must provide key",
        "409(?!.*exist).*Must provide key",
        _in("Transact", _is_invalid_read),
    ),
    Difference(
        "an unknown check status or session behavior",
        "CatalogService/Register",
        _registration(checks=[{"name": "c", "status": 99}]),
        "OK.*critical",
        "400",
        _has_unknown_enum,
    ),
    Difference(
        _LARGE_COUNT,
        "CatalogService/Register",
        _registration(checks=[{"name": "c", "definition": {"output_max_size": 2**32 - 1}}]),
        "OK",
        "400",
        _with(_COUNTS, lambda count: count > 2**31),
    ),
    Difference(
        _LARGE_COUNT,
        "AclService/CreateInvitation",
        {"max_uses": 2**31},
        "OK",
        "400",
        _in("CreateInvitation", lambda r: r.max_uses >= 2**31),
    ),
    Difference(
        "`h2ping_plaintext` without `h2ping`",
        "CatalogService/Register",
        _registration(checks=[{"name": "c", "definition": {"h2ping_plaintext": True}}]),
        "OK.*{'H2PingUseTLS",
        "200(?!.*{'H2PingUseTLS)",
        _with("Check.definition", lambda check: check.h2ping_plaintext and not check.h2ping),
    ),
    Difference(
        "weights with only `warning`",
        "CatalogService/Register",
        _registration(service={"name": "web", "weights": {"warning": 2}}),
        "OK(?!.*'Warning': 2)",
        "200.*'Warning': 2",
        _with("Service.weights", lambda weights: weights.warning and not weights.passing),
    ),
    Difference(
        "`RegisterService` with a weight above 65535",
        "AgentService/RegisterService",
        {"service": {"name": "web", "weights": {"passing": 70000}}},
        "OK(?!.*': 70000)",
        "400",
        _in("RegisterService", lambda r: max(r.service.weights.passing, r.service.weights.warning) > 65535),
    ),
    Difference(
        "deregistering an unknown service or check of the agent",
        "AgentService/DeregisterService",
        {"service_id": "none"},
        "NOT_FOUND",
        "200",
    ),
    Difference(
        _EMPTY_NAME,
        "CatalogService/ListChecks",
        {"node": ""},
        "OK",
        "400",
        _in("ListChecks", lambda r: r.WhichOneof("scope") in ("node", "service") and not (r.node or r.service)),
    ),
    Difference(_EMPTY_NAME, "KeyValueService/GetKeys", {"keys": [b""]}, "OK", "400", _in("GetKeys", lambda r: b"" in r.keys)),
    Difference(_EMPTY_NAME, "KeyValueService/WatchKeys", {}, "OK", "400", _in("WatchKeys", lambda r: not (r.key or r.with_prefix))),
    Difference(
        "`ListChecks` of a node with `node_meta`",
        "CatalogService/ListChecks",
        {"node": "n1", "node_meta": {"no": "match"}},
        "OK(?!.*c2)",
        "200.*c2",
        _in("ListChecks", lambda r: r.node and r.node_meta),
    ),
    Difference(
        "an empty operation in a transaction",
        "KeyValueService/Transact",
        _operation(),
        "INVALID_ARGUMENT",
        "200",
        _with("Transaction.operations", lambda operations: not all(each.WhichOneof("kind") for each in operations)),
    ),
    Difference(
        "an oversized value, port or duration in a transaction",
        "KeyValueService/Transact",
        _operation(service={"verb": "CATALOG_VERB_SET", "node": "n1", "service": {"name": "web", "port": 70000}}),
        "OK.*errors",
        "400",
        _in("Transact", _is_oversized),
    ),
    Difference(
        "a session with a node and a TTL, and without checks",
        "SessionService/CreateSession",
        {"session": {"node": "n1", "ttl": "1h"}},
        "OK",
        "500 .*serfHealth",
        http=Http("PUT /v1/session/create", body={"Node": "n1", "TTL": "1h"}),
    ),
    Difference(
        "a lock delay above 60 s",
        "SessionService/CreateSession",
        {"session": {"lock_delay_ns": 61 * 10**9}},
        "OK.*61000000000",
        "200.*60000000000",
        _with("Session.lock_delay_ns", lambda delay: delay > 60 * 10**9),
    ),
    Difference(
        "`ListSessions` with an ID that is not a UUID",
        "SessionService/ListSessions",
        {"id": "none"},
        "OK",
        "500",
        _in("ListSessions", lambda r: r.id and not ANY_UUID.fullmatch(r.id)),
    ),
    Difference("`ListQueries` with an unknown ID", "QueryService/ListQueries", {"id": UUID}, "OK", "404"),
    Difference(
        "an unknown token and an unknown query in `ExecuteQuery`",
        "QueryService/ExecuteQuery",
        {"query": "none"},
        "NOT_FOUND",
        "403",
        token=UNKNOWN_TOKEN,
    ),
    Difference(
        "an unknown accessor ID in `GetAclRecord`", "AclService/GetAclRecord", {"kind": "ACL_KIND_TOKEN", "id": UUID}, "NOT_FOUND", "403"
    ),
    Difference(
        "`SetAutopilot` with an outdated index",
        "CatalogService/SetAutopilot",
        {"change": {"configuration": {}, "only_at_index": 1}},
        "FAILED_PRECONDITION",
        "200 false",
    ),
    Difference(
        "the coordinates of the WAN pool",
        "GossipService/ListCoordinates",
        {"pool": "POOL_WAN"},
        "OK(?!.*twin)",
        "200.*twin",
        _in("ListCoordinates"),
        NARROW,
    ),
    Difference(
        "the coordinates of the WAN pool",
        "GossipService/ListCoordinates",
        {"pool": "POOL_WAN"},
        "PERMISSION_DENIED",
        "200.*twin",
        _in("ListCoordinates"),
        UNKNOWN_TOKEN,
    ),
    Difference(
        "a time or duration out of range in a read",
        "ConsoleService/ListChanges",
        {"since_ms": -1},
        "OK",
        "400",
        _in("ListChanges", lambda r: min(r.since_ms, r.until_ms) < 0),
    ),
    Difference(
        "a time or duration out of range in a read",
        "ConsoleService/GetServiceHistory",
        {"service": "web", "last_ms": 2**31},
        "OK",
        "400",
        _in("GetServiceHistory", lambda r: r.last_ms > 86_400_000),
    ),
    Difference(
        "a time or duration out of range in a read",
        "AgentService/WaitForLocalService",
        {"known": {"id": "web"}, "timeout_ms": 2**63},
        "OK",
        "400",
        _in("WaitForLocalService", lambda r: r.timeout_ms >= 2**63),
    ),
    Difference(
        "`GetServiceHistory` with only one of `node` and `id`",
        "ConsoleService/GetServiceHistory",
        {"service": "web", "node": "n1"},
        "OK",
        "400",
        _in("GetServiceHistory", lambda r: bool(r.node) != bool(r.id)),
    ),
]


def is_known(method: str, request: Any, token: str | None) -> bool:
    return any(each.token in (None, token) and each.applies(method, request) for each in DIFFERENCES)
