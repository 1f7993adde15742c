"""What a run does not cover, and why. Anything else that is public and not covered fails the test."""

from typing import Final


def _because(reason: str, *names: str) -> dict[str, str]:
    return dict.fromkeys(names, reason)


def _fields(message: str, names: str) -> list[str]:
    return [f"{message}.{name}" for name in names.split()]


def _in_each(field: str, methods: str) -> list[str]:
    return [f"{method}{field}" for method in methods.split()]


XDS: Final = "envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources"
_STANDARD: Final = (
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/List",
    "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
)
_SNAPSHOTS: Final = ("SnapshotService/SaveSnapshot", "SnapshotService/RestoreSnapshot")
_PAGED: Final = """ListNodes ListServices ListServiceInstances ListNodeServices ListChecks ListInventory ListNodeCoordinates ListSessions
    ListQueries ExecuteQuery ListAclRecords ListAdmittedNodes ListLocalServices ListLocalChecks ListRefusedEntries ListMembers
    ListCoordinates"""

METHODS: Final = {
    **_because("a standard protocol without an HTTP counterpart", *_STANDARD, "grpc.health.v1.Health/Watch", XDS),
    **_because(
        "no HTTP request does the same",
        "SessionService/Elect",
        "RegistrationService/RegisterProgram",
        "CatalogService/AuthorizeOperation",
        "CatalogStreamService/GetBarrier",
    ),
    **_because("the HTTP side of this test is served through it", "CatalogStreamService/Write", "CatalogStreamService/Watch"),
    **_because(
        "HTTP has no stream of these changes; a scene checks that it wakes",
        "GossipService/WatchMembers",
        "GossipService/WatchUserEvents",
        "ConsensusService/WatchLeadership",
        "AclReplicationService/WatchAclRecords",
    ),
    **_because("the logs of twins differ; a scene checks that it wakes", "AgentService/StreamLogs"),
    **_because(
        "HTTP shows only conclusions from it, within a page of the console",
        "ConsoleService/CountUnrunChecks",
        "SecretsService/GetRecoveryMark",
        "DnsService/Explain",
    ),
    **_because("needs agents that report; see test_token_replacement.py", "AclService/ListTokenUses"),
    **_because("needs an identity provider", "AclService/BeginOidcLogin", "AclService/FinishOidcLogin"),
    **_because("archives differ in every save; a scene compares the effect of a restore, without options", *_SNAPSHOTS),
}
"""Methods that get no random calls. Their fields are excluded with them."""

ONLY_REFUSED: Final = {
    **_because("needs a second server", "CatalogService/RemoveServer", "CatalogService/HandOverLeadership"),
    **_because("works once, and the run uses BootstrapAclWithSecret", "AclService/BootstrapAcl"),
}
"""Methods of which only errors are compared."""

NOT_WOKEN: Final = {
    **_because(
        "it only responds to requests",
        *_STANDARD,
        *_SNAPSHOTS,
        "KeyValueService/ListKeyValues",
        "KeyValueService/StreamTransaction",
        "CatalogStreamService/Write",
        "RegistrationService/RegisterProgram",
    ),
    **_because("by its contract, it does not block", "QueryService/ExecuteQuery", "QueryService/ExplainQuery"),
}
"""Methods that have a stream or ``ReadOptions``, but do not wait for changes."""

WITHOUT_EFFECT: Final = {
    *_fields("RequestHeader", "request_id timeout_ms traceparent"),
    *_in_each("Request.paged", _PAGED),
    *_in_each(".origin", "AclPolicy AclRole AclToken"),
    *_fields("Event", "version ltime"),
    "Node.coordinate",
    "Check.status_since_ns",
    "NodeOperation.name_first",
    "AclToken.membership",
    "AclToken.replaced_digests",
    "GetKeysRequest.traces",
    "WatchServiceInstancesRequest.in_parts",
    "WatchKeysRequest.progress_interval_ms",
    "ListDatacentersRequest.wan_pool",
    "GetStatusRequest.without_pools",
    *_fields("ExecuteQueryRequest", "agent client"),
    *_fields("QueryRequest", "transport client"),
    *_fields("AclMembership", "is_server invitation_id key address renewed_ns seen_ns epoch fetches_keys is_edge is_link"),
}
"""Request fields that are sent only by gRPC, and must change nothing that is compared."""
WITHOUT_HTTP_FORM: Final = {
    *WITHOUT_EFFECT,
    *_in_each(
        "Request.without_check_outputs",
        "ListServiceInstances WatchServiceInstances ListNodeServices ListChecks ExecuteQuery ListLocalChecks",
    ),
    *_fields("ListLocalServicesRequest", "service_id service_name with_checks"),
    *_fields("ListMembersRequest", "name status"),
    "ListCoordinatesRequest.name",
    "ListLocalChecksRequest.concerning",
    "ListAclRecordsRequest.with_secrets",
    "ListKeyValuesRequest.takes_names",
}
"""The same, and the fields that the test applies to the HTTP result."""

NOT_SENT: Final = {
    **_because("HTTP has no pages; see test_grpc_lists.py", *_in_each("Request.after", _PAGED)),
    **_because("HTTP cannot resume a stream", "WatchKeysRequest.after", "WatchEventsRequest.after_id"),
    **_because(
        "for calls between agents",
        "RequestHeader.secondary",
        "ConsensusServiceGetStatusRequest.ticket_for",
        *_in_each("Request.packed_layout", "ListKeyValues ListQueries"),
        "ListServiceHealthRequest.counts_limit",
        *_fields("ExecuteQueryRequest", "forwarded allow_parent known_version"),
        *_fields("GetKeysRequest", "tokens prefixes"),
    ),
    **_because(
        "HTTP has no such option",
        "Registration.session",
        "Session.owns_node",
        "ListNodeCoordinatesRequest.told_only",
        "AclQuestion.any_below",
        *_fields("QueryRequest", "name type"),
    ),
    **_because("see test_token_replacement.py", "AclToken.replaces"),
    **_because("the gateway chooses it", "Event.id", "ServiceQuery.written_empty"),
    **_because("HTTP has separate routes for invitations", "AclToken.invitation", "ListAclRecordsRequest.invitations"),
}
"""Request fields that are not varied, with the fields inside them."""

NOT_COMPARED: Final = {
    **_because("the gateway computes the health routes from it; see test_last_responses.py", "ListLocalServicesResponse.checks"),
    **_because("needs an outage; see tests/browser/test_outage.py", *_fields("Period", "from_ms until_ms")),
    **_because(
        "HTTP has no pages; see test_grpc_lists.py",
        *_in_each("Response.next", _PAGED),
        *_in_each("Response.more", "ListLocalServices ListLocalChecks ListMembers ListCoordinates WatchServiceInstances WatchKeys"),
    ),
    **_because(
        "HTTP does not return the index of this write",
        *_in_each(
            "Response.index",
            """Register Deregister UpdateCoordinate SetAutopilot Transact StreamTransaction CreateSession DestroySession CreateQuery
            UpdateQuery DeleteQuery DeleteAclRecord LogoutAcl OrderMaintenance ReplaceManagementSecret""",
        ),
        "FireEventResponse.ltime",
    ),
    **_because(
        "the HTTP response has no body",
        *_fields("RegisterServiceResponse", "service_id check_ids"),
        *_fields("ReloadResponse", "applied needs_restart"),
        *_in_each("Response.check_id", "RegisterCheck SetMaintenance"),
        "DeregisterServiceResponse.check_ids",
        "UpdateTtlResponse.ttl_ms",
        "AgentServiceJoinResponse.joined",
        "ChangeGossipKeyResponse.status",
    ),
    **_because(
        "the state of a stream", *_fields("WatchKeysResponse", "present position progress"), *_fields("WatchEventsResponse", "lost resumed")
    ),
    **_because(
        "the result of a field in NOT_SENT, or of a batch",
        *_fields("KeyResult", "refusal ask_alone listed"),
        "GetKeysResponse.by_own_tokens",
        *_fields("ExecuteQueryResponse", "is_parent version unchanged"),
        "ListKeyValuesResponse.packed_records",
        "ListQueriesResponse.packed_queries",
        *_fields("QueryResponse", "code answers authorities additionals truncated"),
    ),
    **_because(
        "measurements that change between two reads", "GetHostResponse.facts_json", "GetSelfResponse.stats", "GetStatusResponse.pools"
    ),
    **_because(
        "HTTP rewrites or summarizes it",
        "Member.tags",
        "Member.versions",
        "AutopilotServer.version",
        "GetSelfResponse.config_json",
        "ServiceQuery.written_empty",
        *_in_each("Response.hides_keys", "GetOverview ListChanges ListLocks Find"),
        *_fields("SecretsStatus", "refusal gossip_keys gossip_step authority authority_step followers skipped_clients"),
    ),
    **_because(
        "needs an identity provider or a second datacenter",
        "ListOidcMethodsResponse.methods",
        "AclToken.account",
        "KeyVersion.author_account",
        "GetAclReplicationResponse.error",
    ),
    **_because("the result of a field in NOT_SENT", "AclToken.replaces"),
    **_because(
        "not set on the public port",
        *_fields("ConsensusServiceGetStatusResponse", "cluster_id id state stats command_level ticket_digest progress contacts links"),
        "ConsensusServiceGetStatusResponse.election",
        *_fields("Election", "bootstrap expected_servers found_servers last_log_index last_log_term voters"),
        *_fields("Leadership", "term last_contact_ms commit_index needs_no_leader has_diverged needed_index"),
    ),
    **_because(
        "the HTTP counterpart does not show it",
        *_in_each("Response.sorted", "ListNodes ListServiceInstances ListChecks ExecuteQuery"),
        *_in_each(".origin", "AclPolicy AclRole AclToken"),
        *_fields("Leadership", "leader is_leader"),
        *_fields("Member", "incarnation status_ltime"),
        *_fields("GetConfigurationResponse", "progress engine unfit"),
        *_fields("GetStatusResponse", "build pinned_cluster stays_out joined_cluster"),
        *_fields("ListDatacentersResponse", "known coordinates"),
        *_fields("ResolveAclTokenResponse", "policies roles"),
        *_fields("NodeProcess", "id has_started shared_metrics_address troubles advertise_address advertise_wan_address disk"),
        *_fields("NodeProcess", "keeps_secrets secrets_epoch pinned_cluster log_node_id lacks_vote has_unsent_failure metrics_address"),
        "Node.coordinate",
        "Check.status_since_ns",
        "ServiceSummary.instances",
        "ListNodeServicesResponse.checks",
        "Session.owns_node",
        "AclToken.membership",
        "AclToken.replaced_digests",
        "PeerId.store_id",
        "Configuration.cluster_id",
        "Configuration.level",
        "ListMembersResponse.settled",
        "ListAdmittedNodesResponse.lists_policies",
        "GetAclReplicationResponse.success_age_ms",
    ),
}
"""Response fields that are not compared with HTTP, with the fields inside them."""
