"""The allowlist of methods, topics and request fields that may cross a link, through which one cluster reads another's services. Both sides
enforce it (docs/design/admission.md#links-between-secure-clusters).

A request is copied, and every field that ``FIELDS`` does not allow is cleared. The table only lists protobuf field names. ``Hello`` is the
first message of a stream, in which the sender identifies itself.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from google.protobuf.message import Message

from rostra.errors import BadRequest, PermissionDenied
from rostra.v1 import catalog_stream_pb2 as pb

MAX_ITEMS: Final = 1024
"""The maximum length of a list of messages in a request, because a request is filtered without yielding to the event loop."""
ONLY_DISCOVERY: Final = "Permission denied: a link between clusters is read-only, and serves only nodes, services and checks"
OPEN_CLUSTER: Final = 'Permission denied: links require acl.default_policy = "deny" without acl.report_only'
REVOKED: Final = "Permission denied: the linked cluster has revoked or replaced this link"

_METHODS: Final = {
    "CatalogStreamService": "Watch ListTopic",
    "CatalogService": "ListNodes ListServices ListServiceInstances WatchServiceInstances ListNodeServices ListChecks ListInventory",
    "QueryService": "ExecuteQuery",
    "ConsoleService": "GetOverview ListServiceHealth ListNodeHealth ListInstances ListChanges GetServiceHistory GetNodeImpact Find",
}
LINK_METHODS: Final = frozenset(f"/rostra.v1.{service}/{name}" for service, names in _METHODS.items() for name in names.split())
LINK_TOPICS: Final = frozenset(
    {pb.TOPIC_KIND_NODES, pb.TOPIC_KIND_SERVICES, pb.TOPIC_KIND_SERVICE, pb.TOPIC_KIND_NODE, pb.TOPIC_KIND_CHECKS, pb.TOPIC_KIND_ADDRESS}
)


class Fields(NamedTuple):
    """Which fields of one message type are kept, and which are cleared. A field in neither set is cleared too, and makes a test fail."""

    kept: frozenset[str]
    cleared: frozenset[str]


def _keep(names: str, *, clear: str = "") -> Fields:
    return Fields(frozenset(names.split()), frozenset(clear.split()))


FIELDS: Final[Mapping[str, Fields]] = {
    "RequestHeader": _keep("timeout_ms", clear="datacenter request_id secondary traceparent"),
    "ReadOptions": _keep("consistency wait_index wait_ms filter"),
    "Hello": _keep("protocol_min protocol_max cluster_id role access", clear="node datacenter access_refusal process_id runs_local"),
    # The requests of a batch are filtered one by one, so only a nested batch is cleared. A watch_id could name another client's stream.
    "WatchRequest": _keep(
        "hello subscribe unsubscribe barrier pace receipt tokens keep place prompt_barriers receipts may_wait batches packed_layout",
        clear="batch watch_id datacenters",
    ),
    "Subscribe": _keep(
        "subscription topic resume_index resume_cluster_id visible_set may_share max_bytes once consistency mark", clear="token datacenter"
    ),
    "Topic": _keep("kind name with_instances", clear="separator"),
    "Unsubscribe": _keep("subscription"),
    "Barrier": _keep("barrier consistency timeout_ms"),
    "Pace": _keep("longest_ms"),
    "WatchTokens": _keep("add remove"),
    "WatchedToken": _keep("number", clear="secret"),
    "Keep": _keep("mark topic index"),
    "LogPlace": _keep("index stamp"),
    "ListTopicRequest": _keep("header options topic fields node_meta tags passing_only wan_addresses only_if_large packed_layout"),
    "MetaPair": _keep("key value"),
    "ListNodesRequest": _keep("header options node_meta paged after", clear="near"),
    "ListServicesRequest": _keep("header options node_meta paged after"),
    "ListServiceInstancesRequest": _keep(
        "header options service tags node_meta passing_only paged after without_check_outputs", clear="near"
    ),
    "WatchServiceInstancesRequest": _keep("header options service tags node_meta passing_only in_parts without_check_outputs"),
    "ListNodeServicesRequest": _keep("header options node paged after without_check_outputs"),
    "ListChecksRequest": _keep("header options node service state node_meta paged after without_check_outputs", clear="near"),
    "ListInventoryRequest": _keep("header options paged after"),
    "ExecuteQueryRequest": _keep(
        "header options query limit forwarded without_check_outputs paged after", clear="near agent client allow_parent known_version"
    ),
    # The IDs of queries and sessions are credentials too.
    "PreparedQuery": _keep("service dns_ttl", clear="id name session token template create_index modify_index"),
    "ServiceQuery": _keep("service only_passing ignore_check_ids tags node_meta service_meta connect", clear="failover near written_empty"),
    "Window": _keep("query state tag sort after limit"),
    "GetOverviewRequest": _keep("header read separate_maintenance"),
    "ListServiceHealthRequest": _keep("header read window separate_maintenance", clear="counts_limit"),
    "ListNodeHealthRequest": _keep("header read window node"),
    "ListInstancesRequest": _keep("header read window service node id"),
    "ListChangesRequest": _keep("header read since_ms until_ms kind query service node before_index limit"),
    "GetServiceHistoryRequest": _keep("header read service last_ms id node"),
    "GetNodeImpactRequest": _keep("header read node service id"),
    "FindRequest": _keep("header read query limit separate_maintenance"),
}
"""The field rules, by the name of the message type in ``rostra.v1``."""


def check_link_method(path: str) -> None:
    """Raises ``PermissionDenied`` if the method may not be called through a link."""
    if path not in LINK_METHODS:
        raise PermissionDenied(ONLY_DISCOVERY)


def filtered[M: Message](request: M, member: str) -> M:
    """Returns a copy with only the permitted fields, whose ``Hello`` has ``member`` as its node name: the name under which the link was
    admitted. Raises ``PermissionDenied`` for a topic that is not permitted, and ``BadRequest`` for a list that is too long."""
    copy = type(request)()
    copy.CopyFrom(request)
    copy.DiscardUnknownFields()
    _filter(copy, member)
    return copy


def _filter(message: Any, member: str) -> None:
    name = message.DESCRIPTOR.name
    if name == "Topic" and message.kind not in LINK_TOPICS:
        raise PermissionDenied(ONLY_DISCOVERY)
    for field, value in message.ListFields():
        if field.name not in FIELDS[name].kept:
            message.ClearField(field.name)
        elif field.message_type is not None and not field.message_type.GetOptions().map_entry:
            items = value if field.is_repeated else (value,)
            if len(items) > MAX_ITEMS:
                raise BadRequest(f"{field.name} exceeds the limit of {MAX_ITEMS} items", field=field.name)
            for item in items:
                _filter(item, member)
    if name == "Hello":
        message.node.name = member
