"""Reduces a record to the fields that matter when ``rostra move diff`` compares two clusters.

Fields have Consul's names, and an empty field equals an absent one. Data that each product generates itself is omitted: the service
``consul``, the built-in policies, node metadata that starts with ``consul-``, coordinates, the output of checks, and all indexes except
those of keys.
"""

from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from rostra.common.backup.consul_fields import to_consul
from rostra.common.backup.records import Record, ServiceOnNode
from rostra.common.model.access import MANAGEMENT_POLICY, READ_ONLY_POLICY, AuthMethod, BindingRule, Bootstrap, Policy, Role, Token
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import CONSUL_SERVICE, Check, Node
from rostra.common.model.keys import KeyValue
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session

_INDEXES: Final = ("CreateIndex", "ModifyIndex")
_USER_DEFINED_MAPS: Final = ("Meta", "NodeMeta", "ServiceMeta")
"""In these maps, a key with an empty value differs from an absent key."""


class ComparableRecord(NamedTuple):
    """The fields to compare. ``key`` identifies the record among those of its kind."""

    key: bytes
    fields: dict[str, Any]


def to_comparable(record: Record) -> ComparableRecord | None:
    """Returns the comparable form of a record, or None if the record is not compared."""
    match record:
        case KeyValue():
            return ComparableRecord(record.key, _without_empty(to_consul(record)))
        case Node():
            meta = {name: value for name, value in record.meta.items() if not name.startswith("consul-")}
            return _comparable(replace(record, meta=meta), record.name.lower())
        case ServiceOnNode() if record.service.id != CONSUL_SERVICE:
            return _comparable(record.service, node_entry_key(record.node, record.service.id))
        case Check():
            return _comparable(replace(record, output="", service_tags=(), status_since_ns=0), node_entry_key(record.node, record.check_id))
        case Policy() if record.id in (MANAGEMENT_POLICY, READ_ONLY_POLICY):
            return None
        case PreparedQuery():
            return _comparable(replace(record, service=replace(record.service, written_empty=())), record.id)
        case Session() | Policy() | Role() | BindingRule():
            return _comparable(record, record.id)
        case Token():
            return _comparable(record, record.accessor_id)
        case AuthMethod():
            return _comparable(record, record.name)
        case AutopilotConfiguration():
            return _comparable(record, "")
        case Bootstrap():
            return ComparableRecord(b"", {})
        case _:
            return None


def node_entry_key(node: str, entry_id: str) -> str:
    """Returns the key of a service or check. It is in lower case, because the catalog ignores case in both parts."""
    return f"{node}\0{entry_id}".lower()


def _comparable(record: Any, key: str) -> ComparableRecord:
    return ComparableRecord(
        key.encode(), _without_empty({name: value for name, value in to_consul(record).items() if name not in _INDEXES})
    )


def _without_empty(value: Any, *, keeps_empty: bool = False) -> Any:
    """Returns the value with all empty fields removed and all maps sorted, recursively."""
    if isinstance(value, dict):
        pairs = ((name, _without_empty(each, keeps_empty=name in _USER_DEFINED_MAPS)) for name, each in sorted(value.items()))
        return {name: each for name, each in pairs if each or keeps_empty}
    return [_without_empty(each) for each in value] if isinstance(value, list) else value
