"""The access table for gRPC. It has one row for each method: who may call it at each kind of listener
(docs/design/access-control.md#grpc-listeners), which HTTP requests are equivalent, and how it counts for the rate limits.
``rostra.common.listener.gate`` enforces it.

A listener does not offer a method that has no row, or has ``None`` in the listener's column: the call fails with UNIMPLEMENTED. The unix
sockets of roles have no column. They offer every method, and are protected by their file mode.

A "replica" is a stateless gateway or DNS process that connects directly to the servers, and is not a gossip member. A "link" is a
connection through which one cluster reads another's services.
"""

import enum
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from rostra.common.access.levels import Level, Resource
from rostra.common.listener.rates import Operation

XDS_SERVICE: Final = "envoy.service.discovery.v3.AggregatedDiscoveryService"
SERVICES_BY_ROLE: Final[Mapping[str, Sequence[str]]] = {
    "gossip": ("GossipService",),
    "consensus": ("ConsensusService",),
    "catalog": (
        "CatalogService",
        "CatalogStreamService",
        "SnapshotService",
        "KeyValueService",
        "SessionService",
        "RegistrationService",
        "AgentlessService",
        "MaintenanceService",
        "SecretsService",
        "LinkService",
        "QueryService",
        "ConsoleService",
        "AclService",
        "AclReplicationService",
    ),
    "local": ("AgentService", "EventService"),
    "dns": ("DnsService",),
}


class ListenerKind(enum.Enum):
    """The kinds of listeners, which are the columns of the table. The values are the names in logs and metrics."""

    GRPC_PORT = "gRPC port"
    """Port 8502, for applications."""
    SERVER_PORT = "server port"
    """Port 8300, for other agents."""
    ROLE_PORT = "role door"
    """The role listener (``-grpc-addr``), for the other roles of the node. It can distinguish its callers only by their certificates.
    Unless it has both ``verify_incoming`` and ``verify_server_hostname``, every caller counts as a server."""


class Peer(enum.Enum):
    """The kinds of processes that may call a method without a token. Each kind includes the kinds listed before it."""

    SERVER = "a server of this datacenter"
    """Proved by the certificate, if the listener verifies names. Otherwise the server port demands a ticket (a secret by which servers
    authenticate to each other) while access control is on."""
    NODE = "a server of this datacenter, or a process with the certificate of this server"
    GOSSIP_MEMBER = "an agent of this datacenter that cannot be a replica"
    """In a secure cluster, which issues its nodes' certificates, this equals ``NODE``, because a replica's certificate looks like a client
    agent's. Otherwise it equals ``AGENT``."""
    AGENT = "an agent of this datacenter"
    """Proved by a server's or a client agent's certificate. The CLI's certificate is neither."""


class Anybody(NamedTuple):
    """Any caller is allowed. ``why`` documents the reason."""

    why: str


class Token(NamedTuple):
    """The method checks the token itself, because the permission depends on names in the request or in the records. It refuses the call, or
    omits what the token may not read. ``permission`` documents the permission."""

    permission: str


class Permission(NamedTuple):
    """A permission that the listener checks with the catalog. ``agent`` means the agent of this node, and ``node`` means all nodes."""

    resource: Resource
    level: Level


class Only(NamedTuple):
    """The listener admits only this kind of peer, and tokens with the permission ``or_token``. Without access control, every caller has
    that permission."""

    peer: Peer
    or_token: Permission | None = None


type CallerRule = Anybody | Token | Only


class Row(NamedTuple):
    """One method. The first fields say who may call it, in the order of ``ListenerKind``."""

    grpc_port: CallerRule | None
    server_port: CallerRule | None
    role_listener: CallerRule | None
    http: str = ""
    """The equivalent HTTP requests, separated by commas (``rostra.gateway.grpc_port.http_counterparts``)."""
    operation: Operation | None = None
    """How the method counts for the rate limits, or None if no limit applies. A stream counts once, when it is opened."""

    def at(self, listener: ListenerKind) -> CallerRule | None:
        """Returns who may call the method at this listener, or None if the listener does not offer it."""
        return dict(zip(ListenerKind, (self.grpc_port, self.server_port, self.role_listener), strict=True))[listener]


def _everywhere(rule: CallerRule, http: str = "", operation: Operation | None = None) -> Row:
    """Returns the row of a method that all listeners offer with the same rule."""
    return Row(rule, rule, rule, http, operation)


def _on_node(rule: CallerRule, http: str) -> Row:
    """Returns the row of a method about this node, which the server port does not offer."""
    return Row(rule, None, rule, http)


def _or_token(peer: Peer, permission: str) -> Only:
    resource, level = permission.split(":")
    return Only(peer, Permission(Resource(resource), Level[level.upper()]))


SERVER: Final = Only(Peer.SERVER)
_REPLICAS: Final = _or_token(Peer.AGENT, "node:read")
"""The rule for methods that replicas call: any agent, or a token that may read all nodes."""
READ, WRITE, OPERATOR = Operation.READ, Operation.WRITE, Operation.OPERATOR
BY_REQUEST: Final = ""
"""Marks a method whose equivalent HTTP requests depend on the message. A function in ``http_counterparts`` determines them."""
_EACH_CALL: Final = Anybody("each call in a batch is authorized by the rule of its own method")
_AS_STATUS: Final = Anybody("the gateway responds with only the leader and the servers, as at /v1/status")
_SESSIONS: Final = "GET /v1/session/list, GET /v1/session/info/*, GET /v1/session/node/*"
_TTL: Final = "PUT /v1/agent/check/update/*, PUT /v1/agent/check/pass/*, PUT /v1/agent/check/warn/*, PUT /v1/agent/check/fail/*"

_SERVICES: Final[Mapping[str, Mapping[str, Row]]] = {
    "rostra.v1.RaftService": {
        "Exchange": Row(None, SERVER, None),
        "InstallSnapshot": Row(None, SERVER, None),
        "PromiseBootstrap": Row(None, SERVER, None),
        "CommitBootstrap": Row(None, SERVER, None),
    },
    "rostra.v1.ConsensusService": {
        "Propose": Row(None, SERVER, SERVER),
        "ReadIndex": Row(None, None, SERVER),
        "GetReadIndex": Row(None, None, SERVER),
        "Attach": Row(None, None, SERVER),
        "WatchLeadership": Row(_AS_STATUS, None, SERVER, "GET /v1/status/leader"),
        "Bootstrap": Row(None, None, SERVER),
        "ConfirmFailures": Row(None, None, SERVER),
        "GetStatus": Row(
            _AS_STATUS,
            Anybody("servers call it before they have discovered each other"),
            Anybody("as on the server port"),
            "GET /v1/status/leader, GET /v1/status/peers",
        ),
        "GetConfiguration": Row(None, SERVER, SERVER),
        "ChangeMember": Row(None, SERVER, SERVER),
        "TransferLeadership": Row(None, SERVER, SERVER),
    },
    "rostra.v1.GossipService": {
        # Clients get members and coordinates by gossip, and replicas need them. Replicas must not read events or the gossip status.
        "GetStatus": Row(Token("agent:read"), None, Only(Peer.GOSSIP_MEMBER), "GET /v1/agent/self"),
        "ListMembers": Row(Token("node:read"), _REPLICAS, Only(Peer.AGENT), "GET /v1/agent/members"),
        "WatchMembers": Row(Token("node:read on all"), _REPLICAS, Only(Peer.AGENT), "GET /v1/agent/members"),
        "ListCoordinates": Row(Token("node:read"), _REPLICAS, Only(Peer.AGENT), "GET /v1/coordinate/nodes, GET /v1/coordinate/datacenters"),
        "WatchUserEvents": Row(Token("event:read on all"), None, Only(Peer.GOSSIP_MEMBER), "GET /v1/event/list"),
        "Join": Row(None, None, _or_token(Peer.NODE, "agent:write")),
        "Leave": Row(None, None, _or_token(Peer.NODE, "agent:write")),
        "SetTags": Row(None, None, _or_token(Peer.NODE, "agent:write")),
        "ForceLeave": Row(None, None, _or_token(Peer.NODE, "operator:write")),
        "ListKeys": Row(None, None, _or_token(Peer.NODE, "keyring:read")),
        "ChangeKey": Row(None, None, _or_token(Peer.NODE, "keyring:write")),
        # Only catalogs call these two. Tokens fire events with CatalogService.
        "ReportMissing": Row(None, None, Only(Peer.NODE)),
        "SendUserEvent": Row(None, None, Only(Peer.NODE)),
        "SetKeys": Row(None, None, None),
    },
    "rostra.v1.CatalogService": {
        "Register": _everywhere(Token("node:write, service:write"), "PUT /v1/catalog/register", WRITE),
        "Deregister": _everywhere(Token("node:write or service:write"), "PUT /v1/catalog/deregister", WRITE),
        "ListDatacenters": _everywhere(
            Anybody("clients look for datacenters before they have a token"), "GET /v1/catalog/datacenters, GET /v1/coordinate/datacenters"
        ),
        "GetAutopilot": _everywhere(Token("operator:read"), "GET /v1/operator/autopilot/*", OPERATOR),
        "SetAutopilot": _everywhere(Token("operator:write"), "PUT /v1/operator/autopilot/configuration", OPERATOR),
        "GetServers": _everywhere(Token("operator:read"), "GET /v1/operator/raft/configuration", OPERATOR),
        "RemoveServer": _everywhere(Token("operator:write"), "DELETE /v1/operator/raft/peer", OPERATOR),
        "HandOverLeadership": _everywhere(Token("operator:write"), "POST /v1/operator/raft/transfer-leader", OPERATOR),
        "AuthorizeOperation": _everywhere(Token("keyring:read"), "PUT /v1/operator/keyring, PUT /v1/agent/force-leave/*", OPERATOR),
        "MirrorKeyChange": Row(None, Token("keyring:write"), Token("keyring:write"), operation=OPERATOR),
        "MirrorWanKeyChange": Row(None, Token("keyring:write"), Token("keyring:write"), operation=OPERATOR),
        "UpdateCoordinate": _everywhere(Token("node:write"), "PUT /v1/coordinate/update", WRITE),
        "ListNodeCoordinates": _everywhere(Token("node:read"), "GET /v1/coordinate/nodes"),
        "FireEvent": _everywhere(Token("event:write"), "PUT /v1/event/fire/*", WRITE),
        "ListNodes": _everywhere(Token("node:read"), "GET /v1/catalog/nodes", READ),
        "ListServices": _everywhere(Token("service:read"), "GET /v1/catalog/services", READ),
        "ListServiceInstances": _everywhere(Token("node:read, service:read"), "GET /v1/catalog/service/*, GET /v1/health/service/*", READ),
        "WatchServiceInstances": _everywhere(Token("node:read, service:read"), "GET /v1/catalog/service/*, GET /v1/health/service/*", READ),
        "ListNodeServices": _everywhere(Token("node:read, service:read"), "GET /v1/catalog/node/*, GET /v1/catalog/node-services/*", READ),
        "ListInventory": _everywhere(Token("node:read, service:read"), "GET /v1/internal/ui/services", READ),
        "GetUsage": _everywhere(Token("operator:read"), "GET /v1/operator/usage", READ),
        "ListChecks": _everywhere(
            Token("node:read, service:read"), "GET /v1/health/node/*, GET /v1/health/checks/*, GET /v1/health/state/*", READ
        ),
    },
    "rostra.v1.CatalogStreamService": {
        "Write": _everywhere(Token("the permissions for each command"), BY_REQUEST),
        "Watch": _everywhere(Token("permission to read each topic"), BY_REQUEST),
        "GetBarrier": _everywhere(Anybody("it returns only a Raft log index"), "GET /v1/status/leader"),
        "ListTopic": Row(None, Token("node:read, service:read"), Token("node:read, service:read"), operation=READ),
        "TrackReplicas": Row(None, SERVER, SERVER),
        # The role listener of a client agent calls this. It only confirms a node name and key that the caller already knows.
        "CheckMembers": Row(None, Only(Peer.AGENT), Only(Peer.AGENT)),
    },
    "rostra.v1.BatchService": {
        "Carry": Row(None, _EACH_CALL, _EACH_CALL),
        "FetchRest": Row(None, _EACH_CALL, _EACH_CALL),
    },
    "rostra.v1.SnapshotService": {
        "SaveSnapshot": _everywhere(Token("acl:write"), "GET /v1/snapshot", OPERATOR),
        "RestoreSnapshot": _everywhere(Token("acl:write"), "PUT /v1/snapshot", OPERATOR),
    },
    "rostra.v1.KeyValueService": {
        "GetKeys": _everywhere(Token("key:read"), BY_REQUEST, READ),
        "ListKeyValues": _everywhere(Token("key:read"), BY_REQUEST, READ),
        "WatchKeys": _everywhere(Token("key:read"), BY_REQUEST, READ),
        "PutKey": _everywhere(Token("key:write"), BY_REQUEST, WRITE),
        "DeleteKeys": _everywhere(Token("key:write"), BY_REQUEST, WRITE),
        "ListKeyVersions": _everywhere(Token("key:read"), BY_REQUEST, READ),
        "ListHistoryPrefixes": _everywhere(Token("operator:read"), "GET /v1/operator/kv-history", OPERATOR),
        "ChangeHistory": _everywhere(Token("operator:write; to purge, key:write"), BY_REQUEST, WRITE),
        "Transact": _everywhere(Token("the permissions for each operation"), "PUT /v1/txn", WRITE),
        "StreamTransaction": _everywhere(Token("the permissions for each operation"), "PUT /v1/txn", WRITE),
    },
    "rostra.v1.SessionService": {
        "CreateSession": _everywhere(Token("session:write"), "PUT /v1/session/create", WRITE),
        "DestroySession": _everywhere(Token("session:write"), "PUT /v1/session/destroy/*", WRITE),
        "RenewSession": _everywhere(Token("session:write"), "PUT /v1/session/renew/*"),
        "RenewSessions": _everywhere(Token("session:write"), "PUT /v1/session/renew/*"),
        "ListSessions": _everywhere(Token("session:read"), _SESSIONS, READ),
        "Elect": _everywhere(Token("session:write, key:write"), BY_REQUEST, WRITE),
    },
    "rostra.v1.RegistrationService": {
        "RegisterProgram": _everywhere(
            Token("permission to register the application"), "PUT /v1/catalog/register, PUT /v1/catalog/deregister, PUT /v1/session/create"
        ),
    },
    "rostra.v1.AgentlessService": {
        "ChangeVirtualNode": Row(None, Token("service:write or session:write"), Token("service:write or session:write"), operation=WRITE),
        "SendHeartbeat": Row(None, Token("service:write"), Token("service:write")),
        "ReportReplica": Row(None, _REPLICAS, _REPLICAS),
        "GetVirtualNode": Row(None, Token("service:read"), Token("service:read"), operation=READ),
    },
    "rostra.v1.MaintenanceService": {
        "OrderMaintenance": _everywhere(Token("node:write or service:write"), "PUT /v1/catalog/maintenance/*", WRITE),
        "FetchMaintenanceOrders": Row(None, Token("node:write"), Token("node:write")),
        "ReportMaintenance": Row(None, Token("node:write"), Token("node:write")),
    },
    "rostra.v1.SecretsService": {
        "GetSecrets": _everywhere(Token("keyring:read"), "GET /v1/operator/secrets, GET /v1/operator/keyring", OPERATOR),
        "BeginSecretChange": _everywhere(
            Token("keyring:write; acl:write for the CA"),
            "PUT /v1/operator/secrets/gossip-key, PUT /v1/operator/secrets/authority",
            OPERATOR,
        ),
        "ListSecretHolders": _everywhere(Token("acl:read"), "GET /v1/operator/secrets/holders", OPERATOR),
        "ReplaceManagementSecret": _everywhere(Token("a management token"), "PUT /v1/operator/secrets/token", OPERATOR),
        "ExportSecrets": _everywhere(Token("a management token"), "PUT /v1/operator/secrets/export", OPERATOR),
        "ChangeGossipKey": _everywhere(
            Token("keyring:write"), "POST /v1/operator/keyring, PUT /v1/operator/keyring, DELETE /v1/operator/keyring", OPERATOR
        ),
        "ChangeBackupKey": _everywhere(Token("acl:write"), "PUT /v1/operator/secrets/backup-key", OPERATOR),
        "GetRecoveryMark": _everywhere(Token("node:read on the server"), "GET /v1/console/status", OPERATOR),
    },
    "rostra.v1.LinkService": {
        "InviteLink": _everywhere(Token("acl:write"), "PUT /v1/links/inbound/*", OPERATOR),
        "AddLink": _everywhere(Token("acl:write"), "PUT /v1/links/outbound", OPERATOR),
        "RevokeLink": _everywhere(Token("acl:write"), "DELETE /v1/links/inbound/*", OPERATOR),
        "RemoveLink": _everywhere(Token("acl:write"), "DELETE /v1/links/outbound/*", OPERATOR),
        "ListLinks": _everywhere(Token("acl:read"), "GET /v1/links", OPERATOR),
    },
    "rostra.v1.QueryService": {
        "CreateQuery": _everywhere(Token("query:write"), "POST /v1/query", WRITE),
        "UpdateQuery": _everywhere(Token("query:write"), "PUT /v1/query/*", WRITE),
        "DeleteQuery": _everywhere(Token("query:write"), "DELETE /v1/query/*", WRITE),
        "ListQueries": _everywhere(Token("query:read"), "GET /v1/query/*", READ),
        "ExplainQuery": _everywhere(Token("query:read"), "GET /v1/query/*", READ),
        "ExecuteQuery": _everywhere(Token("node:read, service:read"), "GET /v1/query/*", READ),
    },
    "rostra.v1.ConsoleService": {
        "GetOverview": _everywhere(Token("permission to read each record"), "GET /v1/console/now", READ),
        "ListServiceHealth": _everywhere(Token("node:read, service:read"), "GET /v1/console/services", READ),
        "ListNodeHealth": _everywhere(Token("node:read, service:read"), "GET /v1/console/nodes", READ),
        "ListInstances": _everywhere(Token("node:read, service:read"), "GET /v1/console/instances", READ),
        "ListChanges": _everywhere(Token("permission to read each record"), "GET /v1/console/changes", READ),
        "GetServiceHistory": _everywhere(Token("node:read, service:read"), "GET /v1/console/history", READ),
        "CountUnrunChecks": _everywhere(Token("permission to read each record"), "GET /v1/console/status", READ),
        "GetNodeImpact": _everywhere(Token("permission to read each record"), "GET /v1/console/impact", READ),
        "ListLocks": _everywhere(Token("key:read, session:read"), "GET /v1/console/locks", READ),
        "Find": _everywhere(Token("permission to read each record"), "GET /v1/console/find", READ),
    },
    "rostra.v1.AclService": {
        "BootstrapAcl": _everywhere(Anybody("it creates the first token, once"), "PUT /v1/acl/bootstrap", WRITE),
        "BootstrapAclWithSecret": _everywhere(Anybody("it creates the first token, once"), "PUT /v1/acl/bootstrap", WRITE),
        "ResolveAclToken": _everywhere(Anybody("the holder of a secret may know what it allows"), "GET /v1/acl/token/self"),
        "LoginAcl": _everywhere(Anybody("the credentials of another system authorize the call"), "POST /v1/acl/login", WRITE),
        "ListOidcMethods": _everywhere(Anybody("a user chooses one before logging in"), "GET /v1/acl/oidc/methods", READ),
        "BeginOidcLogin": _everywhere(Anybody("it stores nothing, and grants nothing"), "POST /v1/acl/oidc/auth-url", READ),
        "FinishOidcLogin": _everywhere(
            Anybody("the provider's authorization code authorizes the call"), "POST /v1/acl/oidc/callback", WRITE
        ),
        "LogoutAcl": _everywhere(Anybody("it removes the token that calls it"), "POST /v1/acl/logout", WRITE),
        "ExplainAcl": _everywhere(
            Anybody("returns the caller's own permissions; those of other tokens require acl:read"), "PUT /v1/acl/explain", READ
        ),
        "GetAclRecord": _everywhere(Token("acl:read"), BY_REQUEST, READ),
        "ListAclRecords": _everywhere(Token("acl:read"), BY_REQUEST, READ),
        "SetAclRecord": _everywhere(Token("acl:write"), BY_REQUEST, WRITE),
        "CloneAclToken": _everywhere(Token("acl:write"), "PUT /v1/acl/token/*", WRITE),
        "ListTokenUses": _everywhere(Token("acl:read, and read on all nodes, services and sessions"), "GET /v1/acl/token-uses/*", READ),
        "ReportTokenUses": Row(None, Token("node:write"), Token("node:write")),
        "CreateInvitation": _everywhere(Token("acl:write"), "PUT /v1/acl/invitation", WRITE),
        "ListAdmittedNodes": _everywhere(Token("acl:read"), "GET /v1/acl/nodes", READ),
        "SetNodePolicies": _everywhere(Token("acl:write"), "PUT /v1/acl/node/*", WRITE),
        "RemoveAdmittedNode": _everywhere(Token("acl:write"), "DELETE /v1/acl/node/*", WRITE),
        "DeleteAclRecord": _everywhere(Token("acl:write"), BY_REQUEST, WRITE),
    },
    "rostra.v1.AclReplicationService": {
        "WatchAclRecords": _everywhere(Token("acl:read; acl:write for tokens"), "GET /v1/acl/*"),
        "GetAclReplication": _everywhere(Anybody("it returns no records"), "GET /v1/acl/replication"),
    },
    "rostra.v1.AgentService": {
        "GetSelf": _on_node(Token("agent:read"), "GET /v1/agent/self"),
        "GetHost": _on_node(Token("operator:read"), "GET /v1/agent/host"),
        "RegisterService": _on_node(Token("service:write"), "PUT /v1/agent/service/register"),
        "DeregisterService": _on_node(Token("service:write"), "PUT /v1/agent/service/deregister/*"),
        "ListLocalServices": _on_node(Token("service:read"), "GET /v1/agent/services, GET /v1/agent/service/*"),
        "WaitForLocalService": _on_node(Token("service:read"), "GET /v1/agent/service/*"),
        "RegisterCheck": _on_node(Token("node:write or service:write"), "PUT /v1/agent/check/register"),
        "DeregisterCheck": _on_node(Token("node:write or service:write"), "PUT /v1/agent/check/deregister/*"),
        "ListLocalChecks": _on_node(Token("node:read or service:read"), "GET /v1/agent/checks"),
        "ListRefusedEntries": _on_node(Token("node:read or service:read"), "GET /v1/agent/refused"),
        "UpdateTtl": _on_node(Token("node:write or service:write"), _TTL),
        "SetMaintenance": _on_node(Token("node:write or service:write"), BY_REQUEST),
        "Join": _on_node(Token("agent:write"), "PUT /v1/agent/join/*"),
        "Leave": _on_node(Token("agent:write"), "PUT /v1/agent/leave"),
        "ForceLeave": _on_node(Token("operator:write"), "PUT /v1/agent/force-leave/*"),
        "Reload": _on_node(Token("agent:write"), "PUT /v1/agent/reload"),
        "SetToken": _on_node(Token("agent:write"), "PUT /v1/agent/token/*"),
        "StreamLogs": _on_node(Token("agent:read"), "GET /v1/agent/monitor"),
    },
    "rostra.v1.EventService": {
        "WatchEvents": _on_node(Token("event:read"), "GET /v1/event/list"),
    },
    "rostra.v1.NodeService": {"ListProcesses": _on_node(Token("agent:read"), "GET /v1/agent/processes")},
    "rostra.v1.RoleService": {"ListRoles": Row(None, _or_token(Peer.AGENT, "operator:read"), None)},
    "rostra.v1.ProcessService": {
        "Report": Row(None, None, Only(Peer.NODE)),
        "Relay": Row(None, None, Only(Peer.NODE)),
        "GetList": Row(None, None, Only(Peer.NODE)),
    },
    "rostra.v1.DnsService": {
        "Query": _on_node(Anybody("the agent's token for DNS decides, as on the DNS port"), "GET /dns-query"),
        "Explain": _on_node(Token("node:read, service:read"), "GET /v1/console/instances"),
    },
    XDS_SERVICE: {
        "StreamAggregatedResources": _on_node(Token("node:read, service:read"), "GET /v1/health/service/*"),
    },
    "grpc.health.v1.Health": {
        "Check": _everywhere(Anybody("load balancers have no token")),
        "Watch": _everywhere(Anybody("load balancers have no token")),
        "List": _everywhere(Anybody("it reveals no more than Check")),
    },
    "grpc.reflection.v1.ServerReflection": {
        "ServerReflectionInfo": _everywhere(Anybody("the API definitions are public")),
    },
    "grpc.reflection.v1alpha.ServerReflection": {
        "ServerReflectionInfo": _everywhere(Anybody("the API definitions are public")),
    },
}

ROWS: Final[Mapping[str, Row]] = {f"/{service}/{method}": row for service, rows in _SERVICES.items() for method, row in rows.items()}
"""The row of each method, by its path."""


def offered(listener: ListenerKind) -> Mapping[str, CallerRule]:
    """Returns the methods that a listener offers, by path, and who may call each."""
    return {path: rule for path, row in ROWS.items() if (rule := row.at(listener)) is not None}
