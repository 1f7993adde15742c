"""The gRPC rows of the wide benchmark, and the reasons why some methods have none. Consul gets the same request over HTTP."""

import importlib
import pkgutil
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import KW_ONLY, dataclass
from functools import cache
from typing import Any, Final

import grpc
import wide_http as http
from fleet_load import WrongResponse
from google.protobuf import descriptor_pool, message_factory, text_format
from google.protobuf.message import Message
from wide_cases import Call, Case, Lacking, Side, conditions_of, fill
from wide_data import Values

import rostra.standard
import rostra.v1
from rostra.common.listener.who_may_call import ROWS, XDS_SERVICE
from rostra.common.rpc.caller import TOKEN_KEY
from rostra.common.rpc.hello import PROTOCOL_MAX, PROTOCOL_MIN
from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse
from rostra.xds.resources import ENDPOINTS

PATHS: Final = {path[1:].removeprefix("rostra.v1."): path for path in ROWS}
"""The path of each method, by its name in the rows."""
OPTIONS: Final = (("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0))


@dataclass(frozen=True)
class GrpcCase(Case):
    """``messages`` are the requests of one call, in protobuf's text format."""

    kind = "grpc"
    method: str
    messages: Sequence[str]
    _: KW_ONLY
    has: str | None = None
    """The field that a response must have. By default it is the first one; if empty, the status is enough."""
    is_endless: bool = False
    """Whether the stream stays open. It is then cancelled at the first response with the field ``has``."""

    @property
    def request(self) -> str:
        return f"gRPC {self.method}"

    @asynccontextmanager
    async def connect(self, side: Side, count: int) -> AsyncGenerator[Sequence[Any]]:
        """The callers share a channel, as the tasks of an application do."""
        async with _channel(side) as channel:
            await channel.channel_ready()
            yield [channel] * count

    def call(self, side: Side, values: Values, *, alone: bool) -> Call:
        request_type, response_type = message_types(self.method)
        token = fill(self.like.token if self.like else "", values) or side.token(admin=self.admin)
        requests = [text_format.Parse(fill(text, values | {"own_token": token}), request_type()) for text in self.messages]
        fields = response_type.DESCRIPTOR.fields
        wanted = self.has if self.has is not None else fields[0].name if fields else ""

        async def send(shared: Any) -> bytes:
            async with _channel(side) if alone else nullcontext(shared) as channel:
                try:
                    return await exchange(channel)
                except grpc.aio.AioRpcError as error:
                    is_unknown = error.code() is grpc.StatusCode.UNIMPLEMENTED
                    raise (Lacking if is_unknown else WrongResponse)(f"{error.code().name} {error.details()}") from None

        async def exchange(channel: Any) -> bytes:
            """On the wire, a single response is a stream of one."""
            metadata = [(TOKEN_KEY, token)] if token else []
            if _takes_stream(self.method):
                call = channel.stream_stream(PATHS[self.method])(metadata=metadata)
                for request in requests:
                    await call.write(request.SerializeToString())
            else:
                call = channel.unary_stream(PATHS[self.method])(requests[0].SerializeToString(), metadata=metadata)
            parts, is_found = [], not wanted
            while not (self.is_endless and is_found) and (part := await call.read()) is not grpc.aio.EOF:
                parts.append(part)
                is_found = is_found or any(field.name == wanted for field, _ in response_type.FromString(part).ListFields())
            call.cancel()
            if not is_found:
                raise WrongResponse(f"no {wanted} in {b''.join(parts)[:200]!r}")
            return b"".join(parts) if self.expect is None else self.checked(b"".join(parts), values)

        return send


def _channel(side: Side) -> Any:
    return grpc.aio.insecure_channel(f"{side.node.listener.host}:{side.node.processes[-1].ports.grpc}", OPTIONS)


@cache
def _descriptor(method: str) -> Any:
    for contracts in (rostra.v1, rostra.standard):
        for module in pkgutil.iter_modules(contracts.__path__):
            importlib.import_module(f"{contracts.__name__}.{module.name}")
    package = "rostra.standard" if method.startswith("grpc.") else "rostra.v1"
    return descriptor_pool.Default().FindMethodByName(f"{package}.{method.rpartition('.')[2].replace('/', '.')}")


def message_types(method: str) -> tuple[type[Message], type[Message]]:
    if method.startswith(XDS_SERVICE):  # the contracts have only its messages
        return DiscoveryRequest, DiscoveryResponse
    described = _descriptor(method)
    return message_factory.GetMessageClass(described.input_type), message_factory.GetMessageClass(described.output_type)


def _takes_stream(method: str) -> bool:
    return method.startswith(XDS_SERVICE) or bool(_descriptor(method).client_streaming)


def row(method: str, like: str, *messages: str, **fields: Any) -> GrpcCase:
    """``like`` is the name of the equivalent HTTP row, or empty if there is none."""
    conditions = conditions_of(http.BY_NAME[like]) if like else {"only_rostra": True}
    return GrpcCase(method, messages or ("",), **(conditions | fields))


def stream(method: str, like: str, *messages: str, **fields: Any) -> GrpcCase:
    return row(method, like, *messages, is_endless=True, note="until the first result", **fields)


_HELLO: Final = f"hello {{ protocol_min: {PROTOCOL_MIN} protocol_max: {PROTOCOL_MAX} }}"
_HEALTH: Final = "GET /v1/health/service/$service?passing"
_PUT: Final = "PUT /v1/kv/$app-new/$new"
_NEW_KEY: Final = 'key: "$app-new/$new" value: "value"'
_REGISTRATION: Final = """registration {
    node { id: "$uuid" name: "$new" address: "10.9.0.1" } service { id: "$new" name: "$new" port: 80 }
    checks { check_id: "alive" name: "alive" status: HEALTH_STATUS_PASSING service_id: "$new" }
}"""
_TTL_CHECK: Final = "status: HEALTH_STATUS_PASSING definition { ttl_ms: 3600000 }"
_COORDINATE: Final = f"coordinate {{ vec: {[0.001] * 8} error: 0.2 height: 0.0001 }}"
_AUTOPILOT: Final = "change { configuration { max_trailing_logs: 250 last_contact_threshold_ms: 200 } }"

CASES: Final = (
    row("ConsensusService/GetStatus", "GET /v1/status/leader", has="leadership"),
    stream("ConsensusService/WatchLeadership", "GET /v1/status/leader", _HELLO, has="leadership"),
    row("GossipService/GetStatus", "GET /v1/agent/self"),
    row("GossipService/ListMembers", "GET /v1/agent/members", "pool: POOL_LAN"),
    stream("GossipService/WatchMembers", "GET /v1/agent/members", f"{_HELLO} pool: POOL_LAN", has="snapshot"),
    row("GossipService/ListCoordinates", "GET /v1/coordinate/datacenters", "pool: POOL_LAN"),
    stream("GossipService/WatchUserEvents", "", f"{_HELLO} pool: POOL_LAN", admin=True),
    row("CatalogService/Register", "PUT /v1/catalog/register", _REGISTRATION),
    row("CatalogService/Deregister", "PUT /v1/catalog/deregister", 'deregistration { node: "$new" }'),
    row("CatalogService/ListDatacenters", "GET /v1/catalog/datacenters"),
    row("CatalogService/GetAutopilot", "GET /v1/operator/autopilot/health"),
    row("CatalogService/SetAutopilot", "PUT /v1/operator/autopilot/configuration", _AUTOPILOT),
    row("CatalogService/GetServers", "GET /v1/operator/raft/configuration"),
    row("CatalogService/AuthorizeOperation", "", "operation: GOSSIP_OPERATION_LIST_KEYS", admin=True),
    row("CatalogService/UpdateCoordinate", "PUT /v1/coordinate/update", f'update {{ node: "$placed_node" {_COORDINATE} }}', has=""),
    row("CatalogService/ListNodeCoordinates", "GET /v1/coordinate/nodes"),
    row("CatalogService/FireEvent", "PUT /v1/event/fire/$new", 'event { id: "$uuid" name: "$new" payload: "payload" version: 1 }'),
    row("CatalogService/ListNodes", "GET /v1/catalog/nodes"),
    row("CatalogService/ListServices", "GET /v1/catalog/services"),
    row("CatalogService/ListServiceInstances", _HEALTH, 'service: "$service" passing_only: true'),
    stream("CatalogService/WatchServiceInstances", _HEALTH, 'service: "$service" passing_only: true'),
    row("CatalogService/ListNodeServices", "GET /v1/catalog/node-services/$node", 'node: "$node"', has="services"),
    row("CatalogService/ListInventory", "GET /v1/internal/ui/services"),
    row("CatalogService/GetUsage", "GET /v1/operator/usage"),
    row("CatalogService/ListChecks", "GET /v1/health/checks/$service", 'service: "$service"'),
    stream(
        "CatalogStreamService/Write",
        _PUT,
        _HELLO,
        f'batch {{ writes {{ sequence: 1 token: "$own_token" command {{ key {{ verb: KEY_VERB_SET {_NEW_KEY} }} }} }} }}',
        has="results",
    ),
    stream(
        "CatalogStreamService/Watch",
        _HEALTH,
        _HELLO,
        'subscribe { subscription: 1 token: "$own_token" topic { kind: TOPIC_KIND_SERVICE name: "$service" } }',
        has="snapshot",
    ),
    row("SnapshotService/SaveSnapshot", "GET /v1/snapshot", has="data"),
    row("KeyValueService/GetKeys", "GET /v1/kv/$key", 'keys: "$key"', expect="$key"),
    row("KeyValueService/ListKeyValues", "GET /v1/kv/$prefix?recurse", 'prefix: "$prefix"'),
    row("KeyValueService/ListKeyValues", "GET /v1/kv/$app/?recurse", 'prefix: "$app/"', note="all keys"),
    stream("KeyValueService/WatchKeys", "GET /v1/kv/$prefix?recurse", 'key: "$prefix" with_prefix: true'),
    row("KeyValueService/PutKey", _PUT, _NEW_KEY),
    row("KeyValueService/DeleteKeys", "DELETE /v1/kv/$app-new/$new", 'key: "$app-new/$new"'),
    row("KeyValueService/ListKeyVersions", "GET /v1/kv-history/$new/key", 'key: "$new/key"'),
    row("KeyValueService/ListHistoryPrefixes", "GET /v1/operator/kv-history"),
    row("KeyValueService/ChangeHistory", http.KEEP_HISTORY, 'change { verb: HISTORY_VERB_ENABLE key: "$new/" keep: 10 }'),
    row(
        "KeyValueService/Transact",
        "PUT /v1/txn (set)",
        f"transaction {{ operations {{ key {{ verb: KEY_VERB_SET {_NEW_KEY} }} }} }}",
        has="index",
    ),
    row(
        "KeyValueService/StreamTransaction",
        "PUT /v1/txn (get)",
        'transaction { operations { key { verb: KEY_VERB_GET key: "$key" } } }',
        expect="$key",
    ),
    row("SessionService/CreateSession", "PUT /v1/session/create", 'session { name: "$new" node: "$agent" ttl: "1h" }'),
    row("SessionService/DestroySession", http.DESTROY_SESSION, 'id: "$id"'),
    row("SessionService/RenewSession", "PUT /v1/session/renew/$session", 'id: "$session"'),
    row("SessionService/RenewSessions", "PUT /v1/session/renew/$session", 'ids: "$session"', has=""),
    row("SessionService/ListSessions", "GET /v1/session/list"),
    stream("SessionService/Elect", "", f'{_NEW_KEY} session {{ node: "$agent" ttl: "10s" }}', after=[http.DELETE_KEY]),
    stream("RegistrationService/RegisterProgram", "PUT /v1/catalog/register", f"{_REGISTRATION} grace_ms: 3000"),
    row(
        "MaintenanceService/OrderMaintenance",
        "PUT /v1/catalog/maintenance/$agent?enable=true&service=$new",
        'node: "$agent" service_id: "$new" enable: true',
    ),
    row("SecretsService/GetSecrets", "GET /v1/operator/secrets"),
    row("SecretsService/ListSecretHolders", "GET /v1/operator/secrets/holders"),
    row("SecretsService/ExportSecrets", "PUT /v1/operator/secrets/export"),
    row("SecretsService/ChangeBackupKey", "PUT /v1/operator/secrets/backup-key", 'key: "$backup_key"'),
    row("SecretsService/GetRecoveryMark", "GET /v1/operator/secrets", has=""),
    row("LinkService/InviteLink", "PUT /v1/links/inbound/$new", 'name: "$new" policies: "$policy_name"'),
    row("LinkService/RevokeLink", http.REVOKE_LINK, 'name: "$new"'),
    row("LinkService/ListLinks", "GET /v1/links"),
    row("QueryService/CreateQuery", "POST /v1/query", 'query { name: "$new" service { service: "$service" } }'),
    row("QueryService/UpdateQuery", "PUT /v1/query/$id", 'query { id: "$id" name: "$new" service { service: "$wide" } }'),
    row("QueryService/DeleteQuery", http.DELETE_QUERY, 'id: "$id"'),
    row("QueryService/ListQueries", "GET /v1/query"),
    row("QueryService/ExplainQuery", "GET /v1/query/$query_name/explain", 'query: "$query_name"'),
    row("QueryService/ExecuteQuery", "GET /v1/query/$query_name/execute", 'query: "$query_name"', has="instances"),
    row("ConsoleService/GetOverview", "GET /v1/console/now", has="services"),
    row("ConsoleService/ListServiceHealth", "GET /v1/console/services", has="rows"),
    row("ConsoleService/ListNodeHealth", "GET /v1/console/nodes", has="rows"),
    row("ConsoleService/ListInstances", "GET /v1/console/instances?service=$service", 'service: "$service"', has="rows"),
    row("ConsoleService/ListChanges", "GET /v1/console/changes"),
    row("ConsoleService/GetServiceHistory", "GET /v1/console/history?service=$service", 'service: "$service" last_ms: 3600000'),
    row("ConsoleService/CountUnrunChecks", "GET /v1/console/status"),
    row("ConsoleService/GetNodeImpact", "GET /v1/console/impact?node=$node", 'node: "$node"', has="services"),
    row("ConsoleService/ListLocks", "GET /v1/console/locks"),
    row("ConsoleService/Find", "GET /v1/console/find?q=$service", 'query: "$service"', has="hits"),
    row("AclService/ResolveAclToken", "GET /v1/acl/token/self", 'secret_id: "$own_token"'),
    row("AclService/LoginAcl", "POST /v1/acl/login", 'auth_method: "$method" bearer_token: "$jwt"'),
    row("AclService/LogoutAcl", "POST /v1/acl/logout"),
    row("AclService/ListOidcMethods", "GET /v1/acl/oidc/methods", has=""),
    row("AclService/ExplainAcl", "PUT /v1/acl/explain", 'questions { resource: "key" access: "read" name: "$key" }'),
    row("AclService/GetAclRecord", "GET /v1/acl/token/$token", 'kind: ACL_KIND_TOKEN id: "$token"'),
    row("AclService/ListAclRecords", "GET /v1/acl/tokens", "kind: ACL_KIND_TOKEN"),
    row("AclService/SetAclRecord", "PUT /v1/acl/token", 'record { token { policies { name: "$policy_name" } } } create: true'),
    row("AclService/ListTokenUses", "GET /v1/acl/token-uses/$token", 'accessor_id: "$token"', has=""),
    row("AclService/CloneAclToken", "PUT /v1/acl/token/$token/clone", 'accessor_id: "$token"'),
    row("AclService/DeleteAclRecord", "DELETE /v1/acl/token/$id", 'kind: ACL_KIND_TOKEN id: "$id"'),
    row("AclService/CreateInvitation", "PUT /v1/acl/invitation", "ttl_ns: 3600000000000"),
    row("AclService/ListAdmittedNodes", "GET /v1/acl/nodes"),
    row("AclService/SetNodePolicies", "PUT /v1/acl/node/$agent", 'name: "$agent" policies { name: "$policy_name" }'),
    stream("AclReplicationService/WatchAclRecords", "GET /v1/acl/policies", "level: 1000"),
    row("AclReplicationService/GetAclReplication", "GET /v1/acl/replication", has=""),
    row("AgentService/GetSelf", "GET /v1/agent/self"),
    row("AgentService/GetHost", "GET /v1/agent/host"),
    row("AgentService/RegisterService", "PUT /v1/agent/service/register", f'service {{ name: "$new" port: 80 }} checks {{ {_TTL_CHECK} }}'),
    row("AgentService/DeregisterService", http.REMOVE_SERVICE, 'service_id: "$new"'),
    row("AgentService/ListLocalServices", "GET /v1/agent/services"),
    row("AgentService/WaitForLocalService", "GET /v1/agent/service/$local", 'known { id: "$local" } timeout_ms: 1000'),
    row("AgentService/RegisterCheck", "PUT /v1/agent/check/register", f'check {{ name: "$new" service_id: "$local" {_TTL_CHECK} }}'),
    row("AgentService/DeregisterCheck", http.REMOVE_CHECK, 'check_id: "$new"'),
    row("AgentService/ListLocalChecks", "GET /v1/agent/checks"),
    row("AgentService/ListRefusedEntries", "GET /v1/agent/refused", has=""),
    row("AgentService/UpdateTtl", "PUT /v1/agent/check/pass/$check", 'check_id: "$check" status: HEALTH_STATUS_PASSING'),
    row("AgentService/SetMaintenance", "PUT /v1/agent/service/maintenance/$new?enable=true", 'service_id: "$new" enable: true'),
    row("AgentService/Join", "PUT /v1/agent/join/$server_host", 'addresses: "$server_host"'),
    row("AgentService/Reload", "PUT /v1/agent/reload", has=""),
    row("AgentService/SetToken", "PUT /v1/agent/token/replication", 'type: "replication" secret: "$uuid"'),
    stream("EventService/WatchEvents", "GET /v1/event/list"),
    row("NodeService/ListProcesses", "GET /v1/agent/processes"),
    row("DnsService/Query", "", 'name: "consul.service.consul" type: "A"', has="answers"),
    row("DnsService/Explain", "GET /v1/console/dns?name=$service.service.consul", 'service: "$service"', has="name"),
    stream(f"{XDS_SERVICE}/StreamAggregatedResources", _HEALTH, f'type_url: "{ENDPOINTS}" resource_names: "$service"', has="resources"),
    row("grpc.health.v1.Health/Check", ""),
    row("grpc.health.v1.Health/List", ""),
    stream("grpc.health.v1.Health/Watch", ""),
    stream("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "", 'list_services: ""', has="list_services_response"),
)

INTERNAL: Final = "only rostra's processes call it: the gRPC port does not offer it, and the rows that need it include its cost"
REASONS: Final = {
    **{name: INTERNAL for name, path in PATHS.items() if ROWS[path].grpc_port is None},
    "CatalogStreamService/GetBarrier": "needs the open Watch stream of a rostra process; default reads in five processes include its cost",
    "AgentService/StreamLogs": "sends nothing until the agent logs a line; its HTTP route has a row",
    "AgentService/Leave": http.ENDS_AGENT,
    "AgentService/ForceLeave": http.NEEDS_MEMBER,
    "AclService/RemoveAdmittedNode": http.NEEDS_MEMBER,
    "CatalogService/RemoveServer": http.NEEDS_SERVER,
    "CatalogService/HandOverLeadership": http.NEEDS_SERVER,
    "LinkService/AddLink": http.NEEDS_CLUSTER,
    "LinkService/RemoveLink": http.NEEDS_CLUSTER,
    "AclService/BeginOidcLogin": http.NEEDS_PROVIDER,
    "AclService/FinishOidcLogin": http.NEEDS_PROVIDER,
    "AclService/BootstrapAcl": http.ONLY_ONCE,
    "AclService/BootstrapAclWithSecret": http.ONLY_ONCE,
    "SnapshotService/RestoreSnapshot": http.RESTORES,
    "SecretsService/BeginSecretChange": http.ROTATES,
    "SecretsService/ChangeGossipKey": http.ROTATES,
    "SecretsService/ReplaceManagementSecret": http.REPLACES_TOKEN,
    "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": "an older name of the method in v1, with the same handler",
}
