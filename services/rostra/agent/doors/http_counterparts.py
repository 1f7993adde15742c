"""The HTTP requests that do or show the same as a call at the gRPC port. ``http_rules`` judges the call by them.

A counterpart is a method and a path. A path that ends with ``*`` stands for every path that begins like it. A call without a known
counterpart is refused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias

from rostra.errors import PermissionDenied
from rostra.v1 import acl_pb2, catalog_stream_pb2, command_pb2, keys_pb2, sessions_pb2
from rostra.xds.resources import METHOD, SERVICE

Row: TypeAlias = str | Callable[[Any], Iterable[str]]
"""Counterparts, separated by commas; or a function that finds those of a request. It is asked for each message of a stream, and raises
``PermissionDenied`` if it knows none."""

UNKNOWN: Final = "Permission denied: the HTTP API has no counterpart of this request"

_LEADER: Final = "GET /v1/status/leader"
_REGISTER, _DEREGISTER = "PUT /v1/catalog/register", "PUT /v1/catalog/deregister"
_SESSIONS: Final = "GET /v1/session/list, GET /v1/session/info/*, GET /v1/session/node/*"
_TOPICS: Final[Mapping[int, tuple[str, ...]]] = {
    catalog_stream_pb2.TOPIC_KIND_NODES: ("GET /v1/catalog/nodes",),
    catalog_stream_pb2.TOPIC_KIND_SERVICES: ("GET /v1/catalog/services",),
    catalog_stream_pb2.TOPIC_KIND_SERVICE: ("GET /v1/catalog/service/{}", "GET /v1/health/service/{}"),
    catalog_stream_pb2.TOPIC_KIND_NODE: ("GET /v1/catalog/node/{}", "GET /v1/catalog/node-services/{}", "GET /v1/health/node/{}"),
    catalog_stream_pb2.TOPIC_KIND_CHECKS: ("GET /v1/health/state/{}",),
    catalog_stream_pb2.TOPIC_KIND_KEY: ("GET /v1/kv/{}",),
    catalog_stream_pb2.TOPIC_KIND_KEYS: ("GET /v1/kv/{}*",),
    catalog_stream_pb2.TOPIC_KIND_SESSIONS: tuple(_SESSIONS.split(", ")),
    catalog_stream_pb2.TOPIC_KIND_ACCESS: ("GET /v1/acl/token/self",),
    catalog_stream_pb2.TOPIC_KIND_QUERIES: ("GET /v1/query",),
}
_COMMANDS: Final[Mapping[str, str]] = {
    "register": _REGISTER,
    "deregister": _DEREGISTER,
    "autopilot": "PUT /v1/operator/autopilot/configuration",
    "restore": "PUT /v1/snapshot",
    "coordinate": "PUT /v1/coordinate/update",
    "transaction": "PUT /v1/txn",
    "create_session": "PUT /v1/session/create",
    "destroy_session": "PUT /v1/session/destroy/*",
    "set_access": "PUT /v1/acl/*",
    "remove_access": "DELETE /v1/acl/*",
    "begin_access": "PUT /v1/acl/*",
    "expire_tokens": "DELETE /v1/acl/token/*",
    "set_query": "PUT /v1/query/*",
    "remove_query": "DELETE /v1/query/*",
}
_ACL_KINDS: Final[Mapping[int, tuple[str, str]]] = {
    acl_pb2.ACL_KIND_POLICY: ("policy", "policies"),
    acl_pb2.ACL_KIND_ROLE: ("role", "roles"),
    acl_pb2.ACL_KIND_TOKEN: ("token", "tokens"),
    acl_pb2.ACL_KIND_AUTH_METHOD: ("auth-method", "auth-methods"),
    acl_pb2.ACL_KIND_BINDING_RULE: ("binding-rule", "binding-rules"),
}


def _known(table: Mapping[Any, Any], kind: object) -> Any:
    if kind not in table:
        raise PermissionDenied(UNKNOWN)
    return table[kind]


def _key(method: str, key: bytes, *, is_prefix: bool = False) -> tuple[str]:
    return (f"{method} /v1/kv/{key.decode(errors='ignore' if is_prefix else 'replace')}{'*' if is_prefix else ''}",)


def _of_command(command: command_pb2.Command) -> Iterator[str]:
    match command.WhichOneof("kind"):
        case "group" if command.group.commands:
            for part in command.group.commands:
                yield from _of_command(part)
        case "key":
            is_tree = command.key.verb in (keys_pb2.KEY_VERB_DELETE_TREE, keys_pb2.KEY_VERB_GET_TREE)
            yield from _key("PUT", command.key.key, is_prefix=is_tree)
        case kind:
            yield _known(_COMMANDS, kind)


def _of_write(request: catalog_stream_pb2.WriteRequest) -> Iterator[str]:
    if request.WhichOneof("content") not in ("hello", "batch"):
        raise PermissionDenied(UNKNOWN)
    for write in request.batch.writes:
        yield from _of_command(write.command)


def _of_watch(request: catalog_stream_pb2.WatchRequest) -> Iterable[str]:
    if request.WhichOneof("content") in ("hello", "unsubscribe", "barrier"):
        return (_LEADER,)  # the stream names the leader
    topic = request.subscribe.topic
    name = topic.name
    if topic.kind in (catalog_stream_pb2.TOPIC_KIND_KEY, catalog_stream_pb2.TOPIC_KIND_KEYS):
        name = name.encode("latin-1", errors="replace").decode(errors="ignore")  # each character is a byte of the key
    return [counterpart.format(name) for counterpart in _known(_TOPICS, topic.kind)]


def _of_election(request: sessions_pb2.ElectRequest) -> Iterable[str]:
    return ("PUT /v1/session/create", "PUT /v1/session/renew/*", "PUT /v1/session/destroy/*", *_key("PUT", request.key))


def _of_new_record(request: acl_pb2.SetAclRecordRequest) -> Iterable[str]:
    kind = request.record.WhichOneof("record")
    if kind is None:
        raise PermissionDenied(UNKNOWN)
    return (f"PUT /v1/acl/{kind.replace('_', '-')}{'' if request.create else '/*'}",)


_ROWS: Final[Mapping[str, Mapping[str, Row]]] = {
    "AclReplicationService": {"WatchAclRecords": "GET /v1/acl/*", "GetAclReplication": "GET /v1/acl/replication"},
    "AclService": {
        "BootstrapAcl": "PUT /v1/acl/bootstrap",
        "BootstrapAclWithSecret": "PUT /v1/acl/bootstrap",
        "ResolveAclToken": "GET /v1/acl/token/self",
        "SetAclRecord": _of_new_record,
        "CloneAclToken": "PUT /v1/acl/token/*",
        "DeleteAclRecord": lambda request: (f"DELETE /v1/acl/{_known(_ACL_KINDS, request.kind)[0]}/*",),
        "GetAclRecord": lambda request: (f"GET /v1/acl/{_known(_ACL_KINDS, request.kind)[0]}/*",),
        "ListAclRecords": lambda request: (f"GET /v1/acl/{_known(_ACL_KINDS, request.kind)[1]}",),
        "LoginAcl": "POST /v1/acl/login",
        "LogoutAcl": "POST /v1/acl/logout",
        "ExplainAcl": "PUT /v1/acl/explain",
    },
    "AgentService": {
        "GetSelf": "GET /v1/agent/self",
        "GetHost": "GET /v1/agent/host",
        "RegisterService": "PUT /v1/agent/service/register",
        "DeregisterService": "PUT /v1/agent/service/deregister/*",
        "ListLocalServices": "GET /v1/agent/services, GET /v1/agent/service/*",
        "WaitForLocalService": "GET /v1/agent/service/*",
        "RegisterCheck": "PUT /v1/agent/check/register",
        "DeregisterCheck": "PUT /v1/agent/check/deregister/*",
        "ListLocalChecks": "GET /v1/agent/checks",
        "UpdateTtl": "PUT /v1/agent/check/update/*, PUT /v1/agent/check/pass/*, PUT /v1/agent/check/warn/*, PUT /v1/agent/check/fail/*",
        "SetMaintenance": lambda request: (
            f"PUT /v1/agent/service/maintenance/{request.service_id}" if request.service_id else "PUT /v1/agent/maintenance",
        ),
        "Join": "PUT /v1/agent/join/*",
        "Leave": "PUT /v1/agent/leave",
        "ForceLeave": "PUT /v1/agent/force-leave/*",
        "Reload": "PUT /v1/agent/reload",
        "SetToken": "PUT /v1/agent/token/*",
        "StreamLogs": "GET /v1/agent/monitor",
    },
    "CatalogService": {
        "Register": _REGISTER,
        "Deregister": _DEREGISTER,
        "ListDatacenters": "GET /v1/catalog/datacenters, GET /v1/coordinate/datacenters",
        "GetAutopilot": "GET /v1/operator/autopilot/*",
        "SetAutopilot": "PUT /v1/operator/autopilot/configuration",
        "GetServers": "GET /v1/operator/raft/configuration",
        "RemoveServer": "DELETE /v1/operator/raft/peer",
        "HandOverLeadership": "POST /v1/operator/raft/transfer-leader",
        "AuthorizeOperation": "PUT /v1/operator/keyring, PUT /v1/agent/force-leave/*",
        "UpdateCoordinate": "PUT /v1/coordinate/update",
        "ListNodeCoordinates": "GET /v1/coordinate/nodes",
        "FireEvent": "PUT /v1/event/fire/*",
        "ListNodes": "GET /v1/catalog/nodes",
        "ListServices": "GET /v1/catalog/services",
        "ListServiceInstances": "GET /v1/catalog/service/*, GET /v1/health/service/*",
        "ListNodeServices": "GET /v1/catalog/node/*, GET /v1/catalog/node-services/*",
        "ListChecks": "GET /v1/health/node/*, GET /v1/health/checks/*, GET /v1/health/state/*",
    },
    "CatalogStreamService": {"Write": _of_write, "Watch": _of_watch, "GetBarrier": _LEADER},
    "ConsoleService": {
        "GetOverview": "GET /v1/console/now",
        "ListServiceHealth": "GET /v1/console/services",
        "ListNodeHealth": "GET /v1/console/nodes",
        "ListInstances": "GET /v1/console/instances",
        "ListChanges": "GET /v1/console/changes",
        "GetServiceHistory": "GET /v1/console/history",
        "GetNodeImpact": "GET /v1/console/impact",
        "ListLocks": "GET /v1/console/locks",
        "Find": "GET /v1/console/find",
    },
    "DnsService": {"Query": "GET /dns-query", "Explain": "GET /v1/console/instances"},
    "EventService": {"WatchEvents": "GET /v1/event/list"},
    "GossipService": {
        "GetStatus": "GET /v1/agent/self",
        "ListMembers": "GET /v1/agent/members",
        "WatchMembers": "GET /v1/agent/members",
        "WatchUserEvents": "GET /v1/event/list",
        "ListCoordinates": "GET /v1/coordinate/nodes, GET /v1/coordinate/datacenters",
    },
    "KeyValueService": {
        "GetKeys": lambda request: (_key("GET", key)[0] for key in request.keys or [b""]),
        "ListKeyValues": lambda request: _key("GET", request.prefix, is_prefix=True),
        "PutKey": lambda request: _key("PUT", request.key),
        "DeleteKeys": lambda request: _key("DELETE", request.key, is_prefix=request.with_prefix),
        "Transact": "PUT /v1/txn",
        "StreamTransaction": "PUT /v1/txn",
        "WatchKeys": lambda request: _key("GET", request.key, is_prefix=request.with_prefix),
    },
    "QueryService": {
        "CreateQuery": "POST /v1/query",
        "UpdateQuery": "PUT /v1/query/*",
        "DeleteQuery": "DELETE /v1/query/*",
        "ListQueries": "GET /v1/query/*",
        "ExecuteQuery": "GET /v1/query/*",
        "ExplainQuery": "GET /v1/query/*",
    },
    "RegistrationService": {"RegisterProgram": f"{_REGISTER}, {_DEREGISTER}, PUT /v1/session/create"},
    "SessionService": {
        "CreateSession": "PUT /v1/session/create",
        "DestroySession": "PUT /v1/session/destroy/*",
        "RenewSession": "PUT /v1/session/renew/*",
        "RenewSessions": "PUT /v1/session/renew/*",
        "ListSessions": _SESSIONS,
        "Elect": _of_election,
    },
    "SnapshotService": {"SaveSnapshot": "GET /v1/snapshot", "RestoreSnapshot": "PUT /v1/snapshot"},
}
COUNTERPARTS: Final[Mapping[str, Row]] = {
    **{f"/rostra.v1.{service}/{method}": row for service, rows in _ROWS.items() for method, row in rows.items()},
    f"/{SERVICE}/{METHOD}": "GET /v1/health/service/*",
}
"""By the path of a method."""
