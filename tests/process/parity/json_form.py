"""How the fields of messages look in the HTTP API. It uses none of the product's conversions."""

import base64
import json
import re
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor

from .contract import is_map, name_of
from .exclusions import WITHOUT_EFFECT

ABSENT: Final = object()
NAMES: Final = {
    "Node.name": "Node",
    "Service.name": "Service",
    "Service.connect_native": "Connect.Native",
    "CheckDefinition.args": "ScriptArgs",
    "CheckDefinition.h2ping_plaintext": "H2PingUseTLS",
    "Operation.key": "KV",
    "OperationResult.key": "KV",
    "OperationError.operation": "OpIndex",
    "OperationError.message": "What",
    "KeyVersion.author_kind": "Author.Kind",
    "KeyVersion.accessor_id": "Author.AccessorID",
    "KeyVersion.author_name": "Author.Name",
    "HistoryPrefix.complete_from_ns": "CompleteFromTime",
    "ListKeyVersionsResponse.complete_from_ns": "CompleteFromTime",
    "PreparedQuery.dns_ttl": "DNS.TTL",
    "ExecuteQueryResponse.dns_ttl": "DNS.TTL",
    "GetUsageResponse.instances": "ServiceInstances",
    "GetUsageResponse.mesh_instances": "ConnectServiceInstances",
    "GetUsageResponse.ordinary_instances": "BillableServiceInstances",
    "CoordinateUpdate.coordinate": "Coord",
    "MemberCoordinate.coordinate": "Coord",
    "MemberCoordinate.name": "Node",
    "Member.address": "Addr",
    "NodeIdentity.name": "NodeName",
    "NodeIdentity.id": "NodeID",
    "AutopilotServer.serf_status": "NodeStatus",
    "AclServiceIdentity.service": "ServiceName",
    "AclNodeIdentity.node": "NodeName",
    "AclTemplatedPolicy.template": "TemplateName",
    "AclTemplatedPolicy.name": "TemplateVariables.Name",
    "AclBindingRule.template_variable": "BindVars.Name",
    "AclQuestion.name": "Segment",
    "AclExpansion.policies": "ExpandedPolicies",
    "AclExpansion.roles": "ExpandedRoles",
    "AclExpansion.down_policy": "AgentACLDownPolicy",
    "AclExpansion.server": "ResolvedByAgent",
    "AclInvitation.for_servers": "Server",
    "AclInvitation.for_edges": "Edge",
    "AclInvitation.max_uses": "Uses",
    "AclInvitation.uses": "Used",
    "AdmittedNode.name": "Node",
    "AdmittedNode.renewed_ns": "RenewalTime",
    "RemoveAdmittedNodeResponse.is_revoked": "InvitationRevoked",
    "InviteLinkResponse.expires_ns": "ExpirationTime",
    "SavingServer.name": "Node",
    "SavingServer.saved_ns": "SaveTime",
    "GetAclReplicationResponse.primary": "SourceDatacenter",
    "GetAclReplicationResponse.index": "ReplicatedIndex",
}
"""Other fields have their own name in Pascal case, without a unit. The API ignores letter case."""
JSON_TEXTS: Final = ("Service.proxy_json", "AclAuthMethod.config")
_NEGATED: Final = "CheckDefinition.h2ping_plaintext"
_UNIT_NS: Final = {"ns": 1, "µs": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}


def _json_path(field: FieldDescriptor) -> list[str]:
    return NAMES.get(name_of(field), re.sub("^is_|_(ms|ns|json)$", "", field.name).title().replace("_", "")).split(".")


def word(message: Any, name: str) -> str:
    """Returns the HTTP API's word for the value of an enum field."""
    return _word(message.DESCRIPTOR.fields_by_name[name], getattr(message, name))


def _word(field: FieldDescriptor, number: int) -> str:
    values = field.enum_type.values_by_number
    if number not in values:
        return str(number)
    return values[number].name.removeprefix(values[0].name.removesuffix("UNSPECIFIED")).lower().replace("_", "-") if number else ""


def date(time_ns: int) -> str:
    return f"{datetime.fromtimestamp(time_ns // 10**9, UTC):%Y-%m-%dT%H:%M:%S}.{time_ns % 10**9:09}Z"


def to_json(message: Any, *without: str) -> dict[str, Any]:
    """Returns the fields that are set, as a request body."""
    body: dict[str, Any] = {}
    for field, value in message.ListFields():
        is_header = field.message_type and field.message_type.name == "RequestHeader"
        if is_header or field.name in without or name_of(field) in WITHOUT_EFFECT:
            continue
        *outer, last = _json_path(field)
        target = body.setdefault(outer[0], {}) if outer else body
        if is_map(field):
            target[last] = {key: _written(field.message_type.fields_by_name["value"], value[key]) for key in sorted(value)}
        else:
            target[last] = [_written(field, item) for item in value] if field.is_repeated else _written(field, value)
    return body


def _written(field: FieldDescriptor, value: Any) -> Any:
    name = name_of(field)
    if field.message_type:
        return list(value.values) if field.message_type.name == "HeaderValues" else to_json(value)
    if field.enum_type:
        return _word(field, value)
    if isinstance(value, bytes):
        return value.decode() if field.name == "key" else base64.b64encode(value).decode()
    if name.endswith(("_ms", "_ns")):
        return date(value) if name.endswith("time_ns") else f"{value}{name[-2:]}"
    if name in JSON_TEXTS and value.startswith("{"):
        return json.loads(value)
    if name == "QueryFailover.targets":
        return {"Datacenter": value}
    return not value if name == _NEGATED else value


def look_up(field: FieldDescriptor, record: dict[str, Any]) -> Any:
    """Returns the field's value in a JSON object, or ``ABSENT``."""
    if field.name in record:
        return record[field.name]
    found: Any = record
    for name in _json_path(field):
        found = next((value for key, value in found.items() if key.lower() == name.lower()), ABSENT)
        if found is ABSENT:
            break
    return found


def from_json(field: FieldDescriptor, value: Any) -> Any:
    """Converts one scalar of a response to the type of the field."""
    name = name_of(field)
    if field.enum_type and isinstance(value, str):
        return next((number for number in field.enum_type.values_by_number if _word(field, number) == value), value)
    if field.type == field.TYPE_BYTES and isinstance(value, str):
        return base64.b64decode(value) if field.name in ("value", "payload") else value.encode()
    if name.endswith(("_ms", "_ns")) and (isinstance(value, str) or name == "CheckDefinition.ttl_ms"):
        return (_nanoseconds(value) if isinstance(value, str) else value) // _UNIT_NS[name[-2:]]
    if name == "QueryFailover.targets":
        return value["Datacenter"]
    return not value if name == _NEGATED else value


def _nanoseconds(text: str) -> int:
    if text.endswith("Z"):
        seconds, _, fraction = text[:-1].partition(".")
        return max(0, int(datetime.fromisoformat(f"{seconds}Z").timestamp())) * 10**9 + int(fraction.ljust(9, "0"))
    return int(sum(Decimal(number) * _UNIT_NS[unit] for number, unit in re.findall(r"([\d.]+)([a-zµ]+)", text)))
