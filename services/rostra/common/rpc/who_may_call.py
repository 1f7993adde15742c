"""Who may call each gRPC method at each kind of listener (docs/design/doors.md). ``rostra.common.rpc.gate`` enforces this table.

A listener does not offer a method without a row, or with ``None`` in its column: the call ends with UNIMPLEMENTED. The unix sockets of
roles have no column. Their file mode protects them, and they offer everything.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Final, NamedTuple

from rostra.common.access.levels import Level, Resource


class Listener(enum.Enum):
    """The columns. The values are the names in logs and metrics."""

    GRPC_PORT = "gRPC port"
    """8502, for programs."""
    SERVER_PORT = "server port"
    """8300, for other agents."""
    ROLE_DOOR = "role door"
    """``-grpc-addr``, for the other roles of the node. It can tell its callers apart only by their certificates. Unless it has
    both ``verify_incoming`` and ``verify_server_hostname``, each of them counts as a server."""


class Peer(enum.Enum):
    """The processes that need no token for a method. Each kind includes the kinds above it."""

    SERVER = "a server of this datacenter"
    """Proved by the certificate if the listener checks names. Otherwise the server port demands a ticket while access control is on."""
    NODE = "a server of this datacenter, or a process with the certificate of this one"
    AGENT = "an agent of this datacenter"
    """Proved by a server's or a client's certificate. The certificate for the command line is neither."""


class Anybody(NamedTuple):
    """No right is needed."""

    why: str


class Token(NamedTuple):
    """The service itself judges the token, because the names are in the request or in the records. It refuses the call, or leaves out what
    the token may not read."""

    right: str


class Right(NamedTuple):
    """A right that the catalog is asked about. ``agent`` means the agent of this node."""

    resource: Resource
    level: Level


class Only(NamedTuple):
    """The door refuses everybody but this kind of process, and tokens with the right. Without access control, everybody has the right."""

    peer: Peer
    or_token: Right | None = None


Who = Anybody | Token | Only


class Row(NamedTuple):
    """Who may call one method, in the order of ``Listener``."""

    grpc_port: Who | None
    server_port: Who | None
    role_door: Who | None

    def at(self, listener: Listener) -> Who | None:
        """None: the listener does not offer the method."""
        return dict(zip(Listener, self, strict=True))[listener]


def _everywhere(who: Who) -> Row:
    return Row(who, who, who)


def _on_node(who: Who) -> Row:
    return Row(who, None, who)


def _or_token(peer: Peer, right: str) -> Only:
    resource, level = right.split(":")
    return Only(peer, Right(Resource(resource), Level[level.upper()]))


SERVER: Final = Only(Peer.SERVER)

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
        "WatchLeadership": Row(None, None, SERVER),
        "Bootstrap": Row(None, None, SERVER),
        "GetStatus": Row(None, Anybody("servers ask before they know each other"), Anybody("as on the server port")),
        # Client agents of version 0.2 call these three with their caller's token. A token can remove a member, but cannot add one.
        "GetConfiguration": Row(None, _or_token(Peer.SERVER, "operator:read"), SERVER),
        "ChangeMember": Row(None, _or_token(Peer.SERVER, "operator:write"), SERVER),
        "TransferLeadership": Row(None, _or_token(Peer.SERVER, "operator:write"), SERVER),
    },
    "rostra.v1.GossipService": {
        # Every agent gets members, coordinates and events by gossip, so an agent's certificate reads nothing new.
        "GetStatus": Row(Token("agent:read"), None, Only(Peer.AGENT)),
        "ListMembers": Row(Token("node:read"), None, Only(Peer.AGENT)),
        "WatchMembers": Row(Token("node:read on all"), None, Only(Peer.AGENT)),
        "ListCoordinates": Row(Token("node:read"), None, Only(Peer.AGENT)),
        "WatchUserEvents": Row(Token("event:read on all"), None, Only(Peer.AGENT)),
        "Join": Row(None, None, _or_token(Peer.NODE, "agent:write")),
        "Leave": Row(None, None, _or_token(Peer.NODE, "agent:write")),
        "SetTags": Row(None, None, _or_token(Peer.NODE, "agent:write")),
        "ForceLeave": Row(None, None, _or_token(Peer.NODE, "operator:write")),
        "ListKeys": Row(None, None, _or_token(Peer.NODE, "keyring:read")),
        "ChangeKey": Row(None, None, _or_token(Peer.NODE, "keyring:write")),
        # Only catalogs call these two. Tokens fire events with CatalogService.
        "ReportMissing": Row(None, None, Only(Peer.NODE)),
        "SendUserEvent": Row(None, None, Only(Peer.NODE)),
    },
    "rostra.v1.CatalogService": {
        "Register": _everywhere(Token("node:write, service:write")),
        "Deregister": _everywhere(Token("node:write or service:write")),
        "ListDatacenters": _everywhere(Anybody("clients look for datacenters before they have a token")),
        "GetAutopilot": _everywhere(Token("operator:read")),
        "SetAutopilot": _everywhere(Token("operator:write")),
        "GetServers": _everywhere(Token("operator:read")),
        "RemoveServer": _everywhere(Token("operator:write")),
        "HandOverLeadership": _everywhere(Token("operator:write")),
        "AuthorizeOperation": _everywhere(Token("keyring:read")),
        "UpdateCoordinate": _everywhere(Token("node:write")),
        "ListNodeCoordinates": _everywhere(Token("node:read")),
        "FireEvent": _everywhere(Token("event:write")),
        "ListNodes": _everywhere(Token("node:read")),
        "ListServices": _everywhere(Token("service:read")),
        "ListServiceInstances": _everywhere(Token("node:read, service:read")),
        "ListNodeServices": _everywhere(Token("node:read, service:read")),
        "ListChecks": _everywhere(Token("node:read, service:read")),
    },
    "rostra.v1.CatalogStreamService": {
        "Write": _everywhere(Token("the rights of each command")),
        "Watch": _everywhere(Token("the rights to read each topic")),
        "GetBarrier": _everywhere(Anybody("it returns only an index of the log")),
    },
    "rostra.v1.SnapshotService": {
        "SaveSnapshot": _everywhere(Token("acl:write")),
        "RestoreSnapshot": _everywhere(Token("acl:write")),
    },
    "rostra.v1.KeyValueService": {
        "GetKeys": _everywhere(Token("key:read")),
        "ListKeyValues": _everywhere(Token("key:read")),
        "WatchKeys": _everywhere(Token("key:read")),
        "PutKey": _everywhere(Token("key:write")),
        "DeleteKeys": _everywhere(Token("key:write")),
        "Transact": _everywhere(Token("the rights of each operation")),
        "StreamTransaction": _everywhere(Token("the rights of each operation")),
    },
    "rostra.v1.SessionService": {
        "CreateSession": _everywhere(Token("session:write")),
        "DestroySession": _everywhere(Token("session:write")),
        "RenewSession": _everywhere(Token("session:write")),
        "RenewSessions": _everywhere(Token("session:write")),
        "ListSessions": _everywhere(Token("session:read")),
        "Elect": _everywhere(Token("session:write, key:write")),
    },
    "rostra.v1.RegistrationService": {
        "RegisterProgram": _everywhere(Token("the rights to register the program")),
    },
    "rostra.v1.QueryService": {
        "CreateQuery": _everywhere(Token("query:write")),
        "UpdateQuery": _everywhere(Token("query:write")),
        "DeleteQuery": _everywhere(Token("query:write")),
        "ListQueries": _everywhere(Token("query:read")),
        "ExplainQuery": _everywhere(Token("query:read")),
        "ExecuteQuery": _everywhere(Token("node:read, service:read")),
    },
    "rostra.v1.ConsoleService": {
        "GetOverview": _everywhere(Token("the rights to read each record")),
        "ListServiceHealth": _everywhere(Token("node:read, service:read")),
        "ListNodeHealth": _everywhere(Token("node:read, service:read")),
        "ListInstances": _everywhere(Token("node:read, service:read")),
        "ListChanges": _everywhere(Token("the rights to read each record")),
        "GetServiceHistory": _everywhere(Token("node:read, service:read")),
        "GetNodeImpact": _everywhere(Token("the rights to read each record")),
        "ListLocks": _everywhere(Token("key:read, session:read")),
        "Find": _everywhere(Token("the rights to read each record")),
    },
    "rostra.v1.AclService": {
        "BootstrapAcl": _everywhere(Anybody("it makes the first token, once")),
        "BootstrapAclWithSecret": _everywhere(Anybody("it makes the first token, once")),
        "ResolveAclToken": _everywhere(Anybody("the holder of a secret may know what it allows")),
        "LoginAcl": _everywhere(Anybody("the credentials of another system are the right")),
        "LogoutAcl": _everywhere(Anybody("it removes the token that calls it")),
        "ExplainAcl": _everywhere(Anybody("it tells callers their own rights; those of others need acl:read")),
        "GetAclRecord": _everywhere(Token("acl:read")),
        "ListAclRecords": _everywhere(Token("acl:read")),
        "SetAclRecord": _everywhere(Token("acl:write")),
        "CloneAclToken": _everywhere(Token("acl:write")),
        "DeleteAclRecord": _everywhere(Token("acl:write")),
    },
    "rostra.v1.AclReplicationService": {
        "WatchAclRecords": _everywhere(Token("acl:read; acl:write for tokens")),
        "GetAclReplication": _everywhere(Anybody("it returns no records")),
    },
    "rostra.v1.AgentService": {
        "GetSelf": _on_node(Token("agent:read")),
        "GetHost": _on_node(Token("operator:read")),
        "RegisterService": _on_node(Token("service:write")),
        "DeregisterService": _on_node(Token("service:write")),
        "ListLocalServices": _on_node(Token("service:read")),
        "WaitForLocalService": _on_node(Token("service:read")),
        "RegisterCheck": _on_node(Token("node:write or service:write")),
        "DeregisterCheck": _on_node(Token("node:write or service:write")),
        "ListLocalChecks": _on_node(Token("node:read or service:read")),
        "UpdateTtl": _on_node(Token("node:write or service:write")),
        "SetMaintenance": _on_node(Token("node:write or service:write")),
        "Join": _on_node(Token("agent:write")),
        "Leave": _on_node(Token("agent:write")),
        "ForceLeave": _on_node(Token("operator:write")),
        "Reload": _on_node(Token("agent:write")),
        "SetToken": _on_node(Token("agent:write")),
        "StreamLogs": _on_node(Token("agent:read")),
    },
    "rostra.v1.EventService": {
        "WatchEvents": _on_node(Token("event:read")),
    },
    "rostra.v1.DnsService": {
        "Query": _on_node(Anybody("the agent's token for DNS decides, as on the DNS port")),
        "Explain": _on_node(Token("node:read, service:read")),
    },
    "envoy.service.discovery.v3.AggregatedDiscoveryService": {
        "StreamAggregatedResources": _on_node(Token("node:read, service:read")),
    },
    "grpc.health.v1.Health": {
        "Check": _everywhere(Anybody("load balancers have no token")),
        "Watch": _everywhere(Anybody("load balancers have no token")),
        "List": Row(None, None, None),
    },
    "grpc.reflection.v1alpha.ServerReflection": {
        "ServerReflectionInfo": _everywhere(Anybody("the contracts are published")),
    },
}

ROWS: Final[Mapping[str, Row]] = {f"/{service}/{method}": row for service, rows in _SERVICES.items() for method, row in rows.items()}
"""By the path of a method."""


def offered(listener: Listener) -> Mapping[str, Who]:
    """The methods that a listener offers, by path, and who may call each."""
    return {path: who for path, row in ROWS.items() if (who := row.at(listener)) is not None}
