"""Maps each call at the gRPC port to its *counterparts*: the HTTP requests that do or show the same. ``http_rules`` allows a call only if
the HTTP API would allow them.

A counterpart is a method and a path. A path that ends with ``*`` stands for every path with that prefix. A call without a known counterpart
is refused. Most methods have fixed counterparts, which are listed in the method table ``who_may_call``; this module adds those that depend
on the request.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from rostra.common.listener.who_may_call import ROWS
from rostra.errors import PermissionDenied
from rostra.v1 import acl_pb2, agent_pb2, catalog_stream_pb2, command_pb2, keys_pb2, sessions_pb2

type Counterparts = str | Callable[[Any], Iterable[str]]
"""Either counterparts separated by commas, or a function that returns those of a request. The function is called for each message of a
stream, and raises ``PermissionDenied`` if it knows none."""

UNKNOWN: Final = "Permission denied: this request has no equivalent in the HTTP API"

_TOPICS: Final[Mapping[int, tuple[str, ...]]] = {
    catalog_stream_pb2.TOPIC_KIND_NODES: ("GET /v1/catalog/nodes",),
    catalog_stream_pb2.TOPIC_KIND_SERVICES: ("GET /v1/catalog/services",),
    catalog_stream_pb2.TOPIC_KIND_SERVICE: ("GET /v1/catalog/service/{}", "GET /v1/health/service/{}"),
    catalog_stream_pb2.TOPIC_KIND_NODE: ("GET /v1/catalog/node/{}", "GET /v1/catalog/node-services/{}", "GET /v1/health/node/{}"),
    catalog_stream_pb2.TOPIC_KIND_ADDRESS: ("GET /v1/catalog/service/*", "GET /v1/health/service/*"),
    catalog_stream_pb2.TOPIC_KIND_CHECKS: ("GET /v1/health/state/{}",),
    catalog_stream_pb2.TOPIC_KIND_KEY: ("GET /v1/kv/{}",),
    catalog_stream_pb2.TOPIC_KIND_KEYS: ("GET /v1/kv/{}*",),
    catalog_stream_pb2.TOPIC_KIND_SESSIONS: ("GET /v1/session/list", "GET /v1/session/info/*", "GET /v1/session/node/*"),
    catalog_stream_pb2.TOPIC_KIND_KEY_NAMES: ("GET /v1/kv/{}*",),
    catalog_stream_pb2.TOPIC_KIND_SESSION: ("GET /v1/session/info/*",),
    catalog_stream_pb2.TOPIC_KIND_NODE_SESSIONS: ("GET /v1/session/node/*",),
    catalog_stream_pb2.TOPIC_KIND_ACCESS: ("GET /v1/acl/token/self",),
    catalog_stream_pb2.TOPIC_KIND_QUERIES: ("GET /v1/query",),
}
"""The counterparts of watching each kind of topic. ``{}`` stands for the topic's name."""
_COMMANDS: Final[Mapping[str, str]] = {
    "register": "PUT /v1/catalog/register",
    "deregister": "PUT /v1/catalog/deregister",
    "autopilot": "PUT /v1/operator/autopilot/configuration",
    "restore": "PUT /v1/snapshot",
    "raise_indexes": "PUT /v1/snapshot",
    "coordinate": "PUT /v1/coordinate/update",
    "transaction": "PUT /v1/txn",
    "create_session": "PUT /v1/session/create",
    "destroy_session": "PUT /v1/session/destroy/*",
    "set_access": "PUT /v1/acl/*",
    "remove_access": "DELETE /v1/acl/*",
    "begin_access": "PUT /v1/acl/*",
    "expire_tokens": "DELETE /v1/acl/token/*",
    "admit_node": "PUT /v1/acl/*",
    "note_member": "PUT /v1/acl/*",
    "set_secrets": "PUT /v1/acl/*",
    "set_link": "PUT /v1/acl/*",
    "remove_link": "PUT /v1/acl/*",
    "set_query": "PUT /v1/query/*",
    "remove_query": "DELETE /v1/query/*",
}
"""The counterpart of each kind of log command."""
_ACL_KINDS: Final[Mapping[int, tuple[str, str]]] = {
    acl_pb2.ACL_KIND_POLICY: ("policy", "policies"),
    acl_pb2.ACL_KIND_ROLE: ("role", "roles"),
    acl_pb2.ACL_KIND_TOKEN: ("token", "tokens"),
    acl_pb2.ACL_KIND_AUTH_METHOD: ("auth-method", "auth-methods"),
    acl_pb2.ACL_KIND_BINDING_RULE: ("binding-rule", "binding-rules"),
}


def _look_up(table: Mapping[Any, Any], kind: object) -> Any:
    if kind not in table:
        raise PermissionDenied(UNKNOWN)
    return table[kind]


def _key_counterpart(method: str, key: bytes, *, is_prefix: bool = False, path: str = "kv") -> tuple[str]:
    return (f"{method} /v1/{path}/{key.decode(errors='ignore' if is_prefix else 'replace')}{'*' if is_prefix else ''}",)


def _history_counterparts(change: keys_pb2.HistoryChange) -> tuple[str]:
    path = "kv-history" if change.verb == keys_pb2.HISTORY_VERB_PURGE else "operator/kv-history"
    return _key_counterpart("PUT" if change.verb == keys_pb2.HISTORY_VERB_ENABLE else "DELETE", change.key, path=path)


def _command_counterparts(command: command_pb2.Command) -> Iterator[str]:
    match command.WhichOneof("kind"):
        case "group" if command.group.commands:
            for part in command.group.commands:
                yield from _command_counterparts(part)
        case "key":
            is_tree = command.key.verb in (keys_pb2.KEY_VERB_DELETE_TREE, keys_pb2.KEY_VERB_GET_TREE)
            yield from _key_counterpart("PUT", command.key.key, is_prefix=is_tree)
        case "history":
            yield from _history_counterparts(command.history)
        case kind:
            yield _look_up(_COMMANDS, kind)


def _write_counterparts(request: catalog_stream_pb2.WriteRequest) -> Iterator[str]:
    if request.WhichOneof("content") not in ("hello", "batch"):
        raise PermissionDenied(UNKNOWN)
    for write in request.batch.writes:
        yield from _command_counterparts(write.command)


def _get_keys_counterparts(request: keys_pb2.GetKeysRequest) -> Iterator[str]:
    for key in request.keys or [b""]:
        yield from _key_counterpart("GET", key)
    for each in request.prefixes:
        yield from _key_counterpart("GET", each.prefix, is_prefix=True)


def _watch_counterparts(request: catalog_stream_pb2.WatchRequest) -> Iterable[str]:
    """Returns the counterparts of one message on a Watch stream. The handshake (``hello``), the heartbeat interval (``pace``) and the other
    control messages name no topic. ``keep`` checks whether a cached response is still valid, and so reads its topic like ``subscribe``."""
    if request.HasField("batch"):
        return [counterpart for each in request.batch.requests for counterpart in _watch_counterparts(each)]
    if request.WhichOneof("content") in ("hello", "unsubscribe", "barrier", "pace", "receipt"):
        return ("GET /v1/status/leader",)  # the stream names the leader
    if request.HasField("tokens"):
        return _TOPICS[catalog_stream_pb2.TOPIC_KIND_ACCESS]
    topic = request.keep.topic if request.HasField("keep") else request.subscribe.topic
    name = topic.name
    if topic.kind in (catalog_stream_pb2.TOPIC_KIND_KEY, catalog_stream_pb2.TOPIC_KIND_KEYS, catalog_stream_pb2.TOPIC_KIND_KEY_NAMES):
        name = name.encode("latin-1", errors="replace").decode(errors="ignore")  # each character is a byte of the key
    return [counterpart.format(name) for counterpart in _look_up(_TOPICS, topic.kind)]


def _election_counterparts(request: sessions_pb2.ElectRequest) -> Iterable[str]:
    return ("PUT /v1/session/create", "PUT /v1/session/renew/*", "PUT /v1/session/destroy/*", *_key_counterpart("PUT", request.key))


def _acl_record_counterparts(request: acl_pb2.SetAclRecordRequest) -> Iterable[str]:
    kind = request.record.WhichOneof("record")
    if kind is None:
        raise PermissionDenied(UNKNOWN)
    return (f"PUT /v1/acl/{kind.replace('_', '-')}{'' if request.create else '/*'}",)


def _maintenance_counterparts(request: agent_pb2.SetMaintenanceRequest) -> Iterable[str]:
    return (f"PUT /v1/agent/service/maintenance/{request.service_id}" if request.service_id else "PUT /v1/agent/maintenance",)


_BY_REQUEST: Final[Mapping[str, Counterparts]] = {
    "AclService/SetAclRecord": _acl_record_counterparts,
    "AclService/DeleteAclRecord": lambda request: (f"DELETE /v1/acl/{_look_up(_ACL_KINDS, request.kind)[0]}/*",),
    "AclService/GetAclRecord": lambda request: (f"GET /v1/acl/{_look_up(_ACL_KINDS, request.kind)[0]}/*",),
    "AclService/ListAclRecords": lambda request: (f"GET /v1/acl/{_look_up(_ACL_KINDS, request.kind)[1]}",),
    "AgentService/SetMaintenance": _maintenance_counterparts,
    "CatalogStreamService/Write": _write_counterparts,
    "CatalogStreamService/Watch": _watch_counterparts,
    "KeyValueService/GetKeys": _get_keys_counterparts,
    "KeyValueService/ListKeyValues": lambda request: _key_counterpart("GET", request.prefix, is_prefix=True),
    "KeyValueService/ListKeyVersions": lambda request: _key_counterpart(
        "GET", request.key, is_prefix=request.with_prefix, path="kv-history"
    ),
    "KeyValueService/ChangeHistory": lambda request: _history_counterparts(request.change),
    "KeyValueService/PutKey": lambda request: _key_counterpart("PUT", request.key),
    "KeyValueService/DeleteKeys": lambda request: _key_counterpart("DELETE", request.key, is_prefix=request.with_prefix),
    "KeyValueService/WatchKeys": lambda request: _key_counterpart("GET", request.key, is_prefix=request.with_prefix),
    "SessionService/Elect": _election_counterparts,
}
COUNTERPARTS: Final[Mapping[str, Counterparts]] = {
    **{path: row.http for path, row in ROWS.items() if row.http},
    **{f"/rostra.v1.{method}": find for method, find in _BY_REQUEST.items()},
}
"""The counterparts of each gRPC method, by its path."""
