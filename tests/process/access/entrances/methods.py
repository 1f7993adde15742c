"""Requests for the gRPC methods: those of the catalog's own test, and the rest."""

import importlib
import pkgutil
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

import rostra.v1
from rostra.common.model.access import MANAGEMENT_POLICY
from rostra.common.rpc.hello import PROTOCOL_MAX, PROTOCOL_MIN
from rostra.envoy.v3 import discovery_pb2
from rostra.v1 import catalog_stream_pb2, command_pb2
from rostra.xds import resources

from ....unit.catalog.guarded import SESSION
from ....unit.catalog.serving.method_requests import REQUESTS
from .calls import Sample, filled
from .records import CANARY, new_id
from .routes import DNS_QUESTION

type Fields = Mapping[str, Any]

_MODULES: Final = [importlib.import_module(f"rostra.v1.{each.name}") for each in pkgutil.iter_modules(rostra.v1.__path__)]
METHODS: Final = {
    f"{service.name}/{method.name}": method
    for module in _MODULES
    if module.__name__.endswith("_pb2")
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
XDS: Final = f"{resources.SERVICE.rpartition('.')[2]}/{resources.METHOD}"
"""It has no descriptor: only its messages are in the contracts."""
OF_THE_NODE: Final = (
    "AgentService",
    "NodeService",
    "ProcessService",
    "RoleService",
    "EventService",
    "GossipService",
    "DnsService",
    "ConsensusService",
    "RaftService",
)

HELLO: Final = {
    "hello": {
        "protocol_min": PROTOCOL_MIN,
        "protocol_max": PROTOCOL_MAX,
        "role": "consensus",
        "node": {"name": "$last_name", "id": "$last_id", "datacenter": "$datacenter"},
    }
}
"""It claims to be a server of the cluster, which must prove nothing."""
_LAST: Final = {"id": {"node_id": "$last_id", "store_id": "$last_store"}, "node_name": "$last_name", "address": "$last_server"}
_CONFIGURATION: Final = {"cluster_id": "$cluster", "members": [{**_LAST, "suffrage": "SUFFRAGE_VOTER"}]}
_TTL: Final = {"ttl_ms": 3_600_000}
_UNKNOWN: Final = "00000000-1111-2222-3333-444444444444"
_GET_HIDDEN: Final = {"transaction": {"operations": [{"key": {"verb": "KEY_VERB_GET", "key": b"app/x"}}]}}


def new_token(secret: str, **more: Any) -> Fields:
    """The command that creates a management token."""
    token = {"accessor_id": new_id(), "secret_id": secret, "policies": [{"id": MANAGEMENT_POLICY}], **more}
    return {"set_access": {"record": {"token": token}, "create": True}}


COMMANDS: Final[Mapping[str, Fields]] = {
    "register": REQUESTS["Register"]["registration"],
    "deregister": {"node": "n1", "check_id": "canary in trouble"},
    "group": {"commands": [{"register": REQUESTS["Register"]["registration"]}]},
    "autopilot": REQUESTS["SetAutopilot"]["change"],
    "coordinate": REQUESTS["UpdateCoordinate"]["update"],
    "key": {"verb": "KEY_VERB_SET", "key": b"app/x"},
    "transaction": REQUESTS["Transact"]["transaction"],
    "create_session": {"id": new_id(), "node": "n1"},
    "destroy_session": {"id": SESSION},
    "set_query": {"query": {"id": new_id(), "name": "written", "service": {"service": "web"}}, "create": True},
    "remove_query": {"id": "$spare_query"},
    "history": {"verb": "HISTORY_VERB_ENABLE", "key": b"other/", "keep": 1},
    "restore": {"restore_id": bytes(16), "last": True},
    "set_access": new_token(new_id())["set_access"],
    "remove_access": {"kind": "ACL_KIND_AUTH_METHOD", "id": "method"},
    "begin_access": {"token": new_token(new_id())["set_access"]["record"]["token"]},
    "expire_tokens": {},
    "admit_node": {"token": new_token(new_id())["set_access"]["record"]["token"]},
    "note_member": {"accessor_id": new_id()},
    "set_secrets": {"epoch": 1},
    "set_link": {"link": {"name": "east"}},
    "remove_link": {"name": "east"},
    "raise_indexes": {"lowest_index": 2**40},
}
"""Each kind of command, for the stream of writes."""
OF_SERVERS: Final = (
    "restore",
    "set_access",
    "remove_access",
    "begin_access",
    "expire_tokens",
    "admit_node",
    "note_member",
    "set_secrets",
    "set_link",
    "remove_link",
    "raise_indexes",
)
"""The stream takes these from nobody."""


def sample(name: str, *messages: Fields, **more: Any) -> Sample:
    if name == XDS:
        types = (discovery_pb2.DiscoveryRequest, discovery_pb2.DiscoveryResponse)
        return Sample(name, path=f"/{resources.SERVICE}/{resources.METHOD}", types=types, messages=messages, **more)
    method = METHODS[name]
    types = (method.input_type._concrete_class, method.output_type._concrete_class)
    shape = "stream_stream" if method.client_streaming else "unary_stream" if method.server_streaming else "unary_unary"
    return Sample(name, path=f"/rostra.v1.{name}", shape=shape, types=types, messages=messages or ({},), **more)


def proposal(command: Fields, *, forwarded: bool = False) -> Sample:
    data = command_pb2.Command(**command).SerializeToString()
    batch = {"proposals": [{"sequence": 1, "data": data, "forwarded": forwarded}]}
    return sample("ConsensusService/Propose", HELLO, {"batch": batch}, until="results")


def _write(command: Fields, request_id: bytes = b"", **more: Any) -> Sample:
    batch = {"writes": [{"sequence": 1, "header": {"request_id": request_id}, "command": command, "token": "$secret"}]}
    return sample("CatalogStreamService/Write", HELLO, {"batch": batch}, until="results", **more)


def _watch() -> Sample:
    """Subscribes to each kind of topic."""
    names = {"SERVICE": "web", "NODE": "n1", "CHECKS": "any", "KEY": "app/x", "SESSION": "unknown", "NODE_SESSIONS": "n1"}
    names["ADDRESS"] = "10.9.9.9"
    kinds = [kind for kind, number in catalog_stream_pb2.TopicKind.items() if number and kind != "TOPIC_KIND_ACCESS"]
    topics = [{"kind": kind, "name": names.get(kind.removeprefix("TOPIC_KIND_"), "")} for kind in kinds]
    requests = [{"subscribe": {"subscription": number, "topic": topic, "token": "$secret"}} for number, topic in enumerate(topics, 1)]
    return sample("CatalogStreamService/Watch", HELLO, *requests, {"barrier": {"barrier": 1}}, until="barrier_reached")


def _shared() -> Iterator[Sample]:
    endless = ("WatchKeys", "WatchServiceInstances", "Elect", "RegisterProgram", "WatchAclRecords")
    own = ("RemoveServer", "HandOverLeadership", "RestoreSnapshot")
    for name, method in METHODS.items():
        if not name.startswith(OF_THE_NODE) and method.name in REQUESTS and method.name not in own:
            fields = filled(REQUESTS[method.name], {"n9": "n8"} if method.name == "RegisterProgram" else {})
            yield sample(name, fields, until="" if method.name in endless else None)


def _of_the_catalog() -> Iterator[Sample]:
    yield sample("CatalogService/ListDatacenters")
    yield sample("CatalogService/ListNodeCoordinates")
    yield sample("AclService/ResolveAclToken", {"secret_id": "$secret"})
    yield sample("AclService/ExplainAcl", {"questions": [{"resource": "key", "access": "read", "name": "mine"}]})
    yield sample("AclService/LoginAcl", {"auth_method": "method", "bearer_token": "not valid"})
    yield sample("AclService/ListOidcMethods")
    yield sample("AclService/BeginOidcLogin", {"auth_method": "method", "redirect_uri": "not valid"})
    yield sample("AclService/FinishOidcLogin", {"auth_method": "method", "state": "not valid", "code": "not valid"})
    yield sample("AclService/SetAclRecord", {"header": {"secondary": "dc2"}, "record": {"role": {"name": "forwarded"}}, "create": True})
    yield sample("AclReplicationService/GetAclReplication")
    yield sample("QueryService/ExecuteQuery", {"query": "query"})
    yield sample("QueryService/ExecuteQuery", {"forwarded": {"service": {"service": "web"}}})
    yield sample("QueryService/DeleteQuery", {"id": _UNKNOWN}, has_no_record=True)
    yield sample("QueryService/CreateQuery", {"query": {"session": _UNKNOWN, "service": {"service": "web"}}}, has_no_record=True)
    yield sample("SessionService/DestroySession", {"id": _UNKNOWN}, has_no_record=True)
    yield sample("KeyValueService/ListKeyVersions", {"key": b"app/", "with_prefix": True}, is_filtered=True)
    yield sample("KeyValueService/ChangeHistory", {"change": COMMANDS["history"]})
    yield sample("ConsoleService/Find", {"query": "a"})
    yield sample("CatalogStreamService/GetBarrier")
    yield sample("CatalogStreamService/ListTopic", {"topic": {"kind": "TOPIC_KIND_CHECKS", "name": "any"}})
    yield sample("CatalogStreamService/CheckMembers")
    yield sample("CatalogStreamService/TrackReplicas")
    yield sample("AgentlessService/ReportReplica", {"replica": {"name": "replica"}})
    yield sample("BatchService/Carry", has_no_record=True)
    yield sample("BatchService/FetchRest", {"ticket": bytes(16)}, has_no_record=True)
    yield _watch()
    yield _write(_GET_HIDDEN, is_filtered=True)
    yield _write({"destroy_session": {"id": _UNKNOWN}}, has_no_record=True)
    for kind, fields in COMMANDS.items():
        yield _write({kind: fields}, is_disruptive=kind in OF_SERVERS, has_no_record=kind == "restore")


def _repeated() -> Iterator[Sample]:
    """Requests with the IDs of ``EARLIER``. Their outcomes are remembered, but not for other callers."""
    for earlier in EARLIER:
        header = earlier.messages[0]["header"]
        yield replace(earlier, is_disruptive=True)
        yield sample("AclService/BootstrapAcl", {"header": header}, is_disruptive=True)
        yield sample("AclService/LoginAcl", {"header": header, "auth_method": "method", "bearer_token": "not valid"}, is_disruptive=True)
        yield _write({"key": COMMANDS["key"]}, header["request_id"], is_disruptive=True)


def _of_the_node() -> Iterator[Sample]:
    for name in ("GetSelf", "GetHost", "ListLocalServices", "ListLocalChecks", "ListRefusedEntries", "Reload"):
        yield sample(f"AgentService/{name}")
    yield sample("AgentService/RegisterService", {"service": {"name": "new"}})
    yield sample("AgentService/DeregisterService", {"service_id": "larch"})
    yield sample("AgentService/WaitForLocalService", {"known": {"id": "larch"}, "timeout_ms": 1})
    yield sample("AgentService/RegisterCheck", {"check": {"name": "new", "definition": _TTL}})
    yield sample("AgentService/DeregisterCheck", {"check_id": "moss"})
    yield sample("AgentService/UpdateTtl", {"check_id": "fern", "status": "HEALTH_STATUS_WARNING"})
    yield sample("AgentService/SetMaintenance", {"service_id": "larch", "enable": True})
    yield sample("AgentService/Join", {"addresses": ["$gossip"]})
    yield sample("AgentService/SetToken", {"type": "replication", "secret": ""})
    yield sample("EventService/WatchEvents", until="")
    yield sample("NodeService/ListProcesses")
    yield sample("RoleService/ListRoles")
    yield sample("ProcessService/GetList", {})
    yield sample("ProcessService/Report", {"order_id": 1})
    yield sample("ProcessService/Relay", {"order": {"token": {"type": "replication"}}})
    yield sample("DnsService/Query", {"message": DNS_QUESTION})
    yield sample("DnsService/Explain", {"service": "medlar"})
    yield sample(XDS, {"type_url": resources.ENDPOINTS, "resource_names": ["medlar"]}, until="")
    for name in ("GetStatus", "ListMembers", "ListKeys", "ListCoordinates", "ReportMissing"):
        yield sample(f"GossipService/{name}")
    yield sample("GossipService/WatchMembers", HELLO, until="")
    yield sample("GossipService/WatchUserEvents", HELLO, until="hello")
    yield sample("GossipService/Join", {"addresses": ["$gossip"]})
    yield sample("GossipService/SetTags", {"set": {"new": "tag"}})
    yield sample("GossipService/SendUserEvent", {"name": "new"})
    yield sample("GossipService/SetKeys")
    yield sample("GossipService/ChangeKey", {"action": "KEY_ACTION_INSTALL", "key": bytes(range(64, 96))})


def _of_a_virtual_node() -> Iterator[Sample]:
    requests = (
        ("GetVirtualNode", "list_services", {}),
        ("GetVirtualNode", "list_checks", {}),
        ("GetVirtualNode", "wait_for_service", {"known": {"id": "app"}, "timeout_ms": 1}),
        ("ChangeVirtualNode", "register_service", {"service": {"name": "new"}}),
        ("ChangeVirtualNode", "register_check", {"check": {"name": "beat", "service_id": "app", "definition": _TTL}}),
        ("SendHeartbeat", "update_ttl", {"check_id": "beat", "status": "HEALTH_STATUS_WARNING"}),
        ("ChangeVirtualNode", "set_maintenance", {"service_id": "app", "enable": True}),
        ("ChangeVirtualNode", "create_session", {}),
        ("ChangeVirtualNode", "deregister_check", {"check_id": "beat"}),
        ("ChangeVirtualNode", "deregister_service", {"service_id": "app"}),
    )
    for method, kind, fields in requests:
        yield sample(f"AgentlessService/{method}", {"client_address": "10.7.7.8", kind: fields})


def _of_consensus() -> Iterator[Sample]:
    yield proposal(new_token(new_id()))
    yield proposal(new_token(new_id()), forwarded=True)
    yield sample("ConsensusService/ReadIndex", HELLO, {"round": {"round": 1}}, until="result")
    yield sample("ConsensusService/GetReadIndex", {"timeout_ms": 5000})
    yield sample("ConsensusService/Attach", HELLO, {"open": {"command_level": 1000}}, until="")
    yield sample("ConsensusService/WatchLeadership", HELLO, until="")
    yield sample("ConsensusService/GetStatus")
    yield sample("ConsensusService/ConfirmFailures")
    yield sample("ConsensusService/GetConfiguration", {"from_leader": True})
    yield sample("RaftService/Exchange", HELLO)
    yield sample("RaftService/PromiseBootstrap", HELLO)
    yield sample("RaftService/CommitBootstrap", {**HELLO, "configuration": _CONFIGURATION})


def _disruptive() -> Iterator[Sample]:
    offer = {"term": 1, "sender": _LAST["id"], "receiver": {"node_id": "$own_id", "store_id": "$own_store"}, "size_bytes": 1}
    header = {
        "format_version": 1,
        "snapshot_id": "1",
        "cluster_id": "$cluster",
        "last_index": 1,
        "last_term": 1,
        "configuration": _CONFIGURATION,
    }
    requests: Mapping[str, list[Fields]] = {
        "AclService/BootstrapAcl": [{}],
        "AclService/BootstrapAclWithSecret": [{"secret_id": new_id()}],
        "AclService/LogoutAcl": [{}],
        "AgentService/StreamLogs": [{"level": "trace"}],
        "SnapshotService/RestoreSnapshot": [REQUESTS["RestoreSnapshot"]],
        "RaftService/InstallSnapshot": [HELLO, {"offer": {**offer, "header": header}}],
        "ConsensusService/Bootstrap": [{"members": _CONFIGURATION["members"]}],
        "ConsensusService/TransferLeadership": [{}],
        "CatalogService/HandOverLeadership": [{}],
        "ConsensusService/ChangeMember": [{"action": "MEMBER_CHANGE_ACTION_REMOVE", "member": _LAST}],
        "CatalogService/RemoveServer": [{"id": _LAST["id"]}],
        "AgentService/ForceLeave": [{"name": "$last_name"}],
        "GossipService/ForceLeave": [{"name": "$last_name"}],
        "AgentService/Leave": [{}],
        "GossipService/Leave": [{}],
    }
    for name, messages in requests.items():
        yield sample(name, *messages, is_disruptive=True, until="" if METHODS[name].client_streaming else None)


EARLIER: Final = (
    sample("KeyValueService/PutKey", {"header": {"request_id": b"request number 1"}, "key": b"app/y"}),
    sample(
        "AclService/SetAclRecord",
        {"header": {"request_id": b"request number 2"}, "record": {"token": {"description": CANARY}}, "create": True},
    ),
)
"""The management token has sent these."""
SAMPLES: Final = (*_shared(), *_of_the_catalog(), *_repeated(), *_of_the_node(), *_of_a_virtual_node(), *_of_consensus(), *_disruptive())
IN_BATCHES: Final = tuple(
    replace(each, is_in_batch=True)
    for each in SAMPLES
    if each.shape != "stream_stream"
    and each.until is None
    and not each.name.startswith(("AgentService", "NodeService", "ProcessService", "RoleService", "EventService", "DnsService"))
)
"""The same calls inside a batch."""
