"""What a caller without permissions gets. These lists are independent of the product's tables. What is in none of them must be refused."""

import re
from typing import Final

from .calls import ROLE_LISTENER, SERVER_PORT

PUBLIC: Final = {
    "GET /": "the list of endpoints, or the console's page",
    "GET /v1/openapi.json": "the description of the API",
    "GET /v1/openapi.html": "the same",
    "GET /v1/agent/version": "the description of the API has it too, and Consul asks for no right either",
    "GET /v1/connect/ca/roots": "programs need the authority before they can send a token, as in Consul",
    "GET /v1/agent/connect/ca/roots": "the same",
    "GET /dns-query": "the agent's token for DNS decides",
    "POST /dns-query": "the same",
    "DnsService/Query": "the same",
    "GET /v1/catalog/datacenters": "clients look for datacenters and servers before they have a token, as in Consul",
    "GET /v1/coordinate/datacenters": "the same",
    "GET /v1/status/leader": "the same",
    "GET /v1/status/peers": "the same",
    "CatalogService/ListDatacenters": "the same",
    "ConsensusService/WatchLeadership": "the same",
    "ConsensusService/GetStatus": "the first election needs it",
    "CatalogStreamService/GetBarrier": "an index of the log, which every answer has",
    "GET /v1/acl/replication": "it has no records, and Consul asks for no right either",
    "AclReplicationService/GetAclReplication": "the same",
    "POST /v1/acl/login": "the credentials of another system are the right",
    "AclService/LoginAcl": "the same",
    "POST /v1/acl/oidc/callback": "the same",
    "AclService/FinishOidcLogin": "the same",
    "POST /v1/acl/oidc/auth-url": "it stores nothing, and grants nothing",
    "AclService/BeginOidcLogin": "the same",
    "GET /v1/acl/oidc/methods": "a person chooses a provider before the login",
    "AclService/ListOidcMethods": "the same",
    "PUT /v1/acl/explain": "callers may know what their own token permits",
    "POST /v1/internal/acl/authorize": "the same",
    "AclService/ExplainAcl": "the same",
    "AclService/ResolveAclToken": "the same",
}
"""Anybody gets a response, and why. It may name members, but no other hidden record."""

FILTERED: Final = frozenset({
    "GET /v1/catalog/nodes", "GET /v1/catalog/services", "GET /v1/catalog/service/{service}", "GET /v1/catalog/node/{node}",
    "GET /v1/catalog/node-services/{node}", "GET /v1/coordinate/nodes", "GET /v1/health/node/{node}", "GET /v1/health/checks/{service}",
    "GET /v1/health/service/{service}", "GET /v1/health/state/{state}", "GET /v1/session/info/{session}", "GET /v1/session/node/{node}",
    "GET /v1/session/list", "GET /v1/event/list", "GET /v1/query", "GET /v1/query/{query}/execute", "GET /v1/agent/members",
    "GET /v1/agent/services", "GET /v1/agent/checks", "GET /v1/console/now", "GET /v1/console/services", "GET /v1/console/nodes",
    "GET /v1/console/instances", "GET /v1/console/changes", "GET /v1/console/history", "GET /v1/console/impact", "GET /v1/console/locks",
    "GET /v1/console/find", "GET /v1/console/cluster", "GET /v1/console/coordinates", "GET /v1/console/watch", "GET /v1/console/rights",
    "GET /v1/console/status", "GET /v1/console/traffic", "GET /v1/internal/ui/services", "CatalogService/ListInventory",
    "CatalogService/ListNodes", "CatalogService/ListServices", "CatalogService/ListServiceInstances", "CatalogService/ListNodeServices",
    "CatalogService/WatchServiceInstances", "CatalogStreamService/ListTopic",
    "CatalogService/ListChecks", "CatalogService/ListNodeCoordinates", "CatalogStreamService/Watch", "KeyValueService/ListKeyValues",
    "KeyValueService/WatchKeys", "KeyValueService/StreamTransaction", "SessionService/ListSessions", "QueryService/ListQueries",
    "QueryService/ExecuteQuery", "ConsoleService/GetOverview", "ConsoleService/ListServiceHealth", "ConsoleService/ListNodeHealth",
    "ConsoleService/ListInstances", "ConsoleService/ListChanges", "ConsoleService/GetServiceHistory", "ConsoleService/GetNodeImpact",
    "ConsoleService/CountUnrunChecks", "AgentlessService/GetVirtualNode",
    "ConsoleService/ListLocks", "ConsoleService/Find", "AgentService/ListLocalServices", "AgentService/ListLocalChecks",
    "EventService/WatchEvents", "DnsService/Explain", "GossipService/ListMembers", "GossipService/ListCoordinates",
    "AggregatedDiscoveryService/StreamAggregatedResources", "GET /v1/agent/refused", "AgentService/ListRefusedEntries",
    "GET /v1/console/dns",
})  # fmt: skip
"""These may be answered, without what the caller may not see."""

MAY_NAME: Final = {
    "GET /v1/query/{query}/execute": re.compile(rb'"Service":"quince"'),  # the service that the query selects, as in Consul
    "GET /v1/console/now": re.compile(rb'"node":"[^"]*"'),  # the agent that was asked
    "GET /v1/console/status": re.compile(rb'"node":"[^"]*"'),  # likewise
    "CatalogStreamService/Watch": re.compile(rb'leader: "[^"]*"'),  # the leader, as ConsensusService/GetStatus does
}
"""What a filtered answer has all the same."""
LACKING_RIGHT: Final = re.compile(rb'lacks permission \S+ on \\?"[^"]*"')
"""A refusal names the missing permission. So it reveals the service of a check, the node of a session, and the name of a query, to a
caller who knows the ID."""


OPEN_WITHOUT_TLS: Final = {
    ROLE_LISTENER: (
        "ConsensusService/",
        "GossipService/",
        "ProcessService/",
        "CatalogStreamService/CheckMembers",
        "AgentlessService/ReportReplica",
        "CatalogStreamService/TrackReplicas",
    )
}
"""Without certificates, nothing separates a role of the node from a stranger, so these are not called. The server port has no exception:
servers know each other by tickets there."""

OPEN_TO_AGENTS: Final = {
    ROLE_LISTENER: (
        "GossipService/GetStatus",
        "GossipService/ListMembers",
        "GossipService/WatchMembers",
        "GossipService/WatchUserEvents",
        "GossipService/ListCoordinates",
        "CatalogStreamService/CheckMembers",
        "AgentlessService/ReportReplica",
    ),
    SERVER_PORT: (
        "RoleService/ListRoles",
        "GossipService/ListMembers",
        "GossipService/WatchMembers",
        "GossipService/ListCoordinates",
        "CatalogStreamService/CheckMembers",
        "AgentlessService/ReportReplica",
    ),
}
"""Any certificate of the authority may read what gossip sends every member: a gateway on another machine has a client's certificate."""
