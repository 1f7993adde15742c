"""Errors for the methods that generated stubs have, but the gRPC port does not serve. Each names what to use instead."""

from collections.abc import Mapping
from typing import Final

from rostra.common.listener.who_may_call import ROWS
from rostra.common.rpc.reasons import METHOD_NOT_FOUND

_KEYRING: Final = "/v1/operator/keyring of the HTTP API"
ALTERNATIVES: Final[Mapping[str, str]] = {
    "GossipService/Join": "AgentService.Join",
    "GossipService/Leave": "AgentService.Leave",
    "GossipService/ForceLeave": "AgentService.ForceLeave",
    "GossipService/ReportMissing": "GossipService.ListMembers",
    "GossipService/SetTags": "the node_meta setting",
    "GossipService/SendUserEvent": "CatalogService.FireEvent",
    "GossipService/ListKeys": _KEYRING,
    "GossipService/ChangeKey": _KEYRING,
    "GossipService/SetKeys": _KEYRING,
    "ConsensusService/Propose": "KeyValueService.Transact",
    "ConsensusService/ReadIndex": "CatalogStreamService.GetBarrier",
    "ConsensusService/GetReadIndex": "CatalogStreamService.GetBarrier",
    "ConsensusService/Attach": "KeyValueService.WatchKeys or CatalogService.WatchServiceInstances",
    "ConsensusService/Bootstrap": "the -bootstrap-expect flag",
    "ConsensusService/ConfirmFailures": "GossipService.ListMembers",
    "ConsensusService/GetConfiguration": "CatalogService.GetServers",
    "ConsensusService/ChangeMember": "CatalogService.RemoveServer or AgentService.Join",
    "ConsensusService/TransferLeadership": "CatalogService.HandOverLeadership",
    "CatalogService/MirrorKeyChange": _KEYRING,
    "CatalogService/MirrorWanKeyChange": _KEYRING,
    "CatalogStreamService/ListTopic": "CatalogService.ListNodes, CatalogService.ListServiceInstances or CatalogService.ListChecks",
    "CatalogStreamService/CheckMembers": "AclService.ListAdmittedNodes",
    "CatalogStreamService/TrackReplicas": "grpc.health.v1 on each replica",
    "MaintenanceService/FetchMaintenanceOrders": "MaintenanceService.OrderMaintenance",
    "MaintenanceService/ReportMaintenance": "MaintenanceService.OrderMaintenance",
    "AclService/ReportTokenUses": "AclService.ListTokenUses",
    "AgentlessService/ChangeVirtualNode": "AgentService.RegisterService",
    "AgentlessService/SendHeartbeat": "AgentService.UpdateTtl",
    "AgentlessService/ReportReplica": "ConsoleService.CountUnrunChecks",
    "AgentlessService/GetVirtualNode": "AgentService.ListLocalServices",
    "RoleService/ListRoles": "NodeService.ListProcesses",
    "ProcessService/GetList": "NodeService.ListProcesses",
    "ProcessService/Report": "NodeService.ListProcesses",
}


def explain_missing(path: str) -> str:
    """Returns the error message for a method that the port does not serve."""
    if (row := ROWS.get(path)) is None:
        return METHOD_NOT_FOUND
    if row.grpc_port is not None:
        return f"{METHOD_NOT_FOUND} This gateway has no address for the role that serves this method: send this request to an agent"
    if alternative := ALTERNATIVES.get(path.removeprefix("/rostra.v1.")):
        return f"{METHOD_NOT_FOUND} This method is internal: use {alternative}"
    return f"{METHOD_NOT_FOUND} This method is internal, and has no public equivalent"
