"""Converts services and checks from configuration files. ``rostra.config`` passes them as dictionaries with Consul's snake_case
keys."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from rostra.common.agent_api.rules import is_script, name_checks
from rostra.common.model.catalog import (
    Check,
    CheckDefinition,
    HealthStatus,
    Service,
    ServiceAddress,
    ServicePort,
    Weights,
    default_port,
    locality_of,
)
from rostra.common.model.proxies import proxy_text
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest
from rostra.local.core import Definitions

_CONVERTED: Final = ("args", "header", "h2ping_plaintext")
_DURATIONS: Final = tuple(name.removesuffix("_s") for name in CheckDefinition.__struct_fields__ if name.endswith("_s"))
_PLAIN: Final = tuple(name for name in CheckDefinition.__struct_fields__ if name not in _CONVERTED and not name.endswith("_s"))
"""Fields of ``CheckDefinition`` that have the same name and value in a configuration file."""


def definitions_from(services: Sequence[Mapping[str, Any]], checks: Sequence[Mapping[str, Any]], *, with_scripts: bool) -> Definitions:
    """Converts all definitions. Raises ``BadRequest`` for a script check if scripts are disabled: an agent that does not start is better
    than one that silently omits a check."""
    tokens: dict[str, str] = {}
    found = Definitions([service_from_definition(each) for each in services], [check_from_definition(each) for each in checks], tokens)
    for definition, (service, service_checks) in zip(services, found.services, strict=True):
        token = tokens[node_service_key(service.id)] = definition.get("token", "")
        for check_definition, check in zip(definition.get("checks", ()), name_checks(service, service_checks), strict=True):
            tokens[node_check_key(check.check_id)] = check_definition.get("token") or token
    tokens |= {
        node_check_key(check.check_id or check.name): each.get("token", "") for each, check in zip(checks, found.checks, strict=True)
    }
    for check in (*found.checks, *(check for _, service_checks in found.services for check in service_checks)):
        if is_script(check) and not with_scripts:
            what = check.name or check.check_id or " ".join(check.definition.args)
            raise BadRequest(
                f"check {what!r} is a script, and scripts are disabled on this agent; to enable, configure "
                "'enable_script_checks' or 'enable_local_script_checks' to true",
                field="check.args",
            )
    return found


def service_from_definition(definition: Mapping[str, Any]) -> tuple[Service, list[Check]]:
    """Converts a service with its checks."""
    name = definition.get("name", "")
    weights = definition.get("weights", {})
    tagged = definition.get("tagged_addresses") or {}
    locality = definition.get("locality", {})
    ports = tuple(
        ServicePort(each.get("name", ""), each.get("port", 0), each.get("default", False))
        for each in map(_in_lower_case, definition.get("ports", ()))
    )
    service = Service(
        id=definition.get("id") or name,
        name=name,
        kind=definition.get("kind", ""),
        tags=tuple(definition.get("tags", ())),
        address=definition.get("address", ""),
        tagged_addresses={tag: ServiceAddress(each.get("address", ""), each.get("port", 0)) for tag, each in tagged.items()},
        meta=dict(definition.get("meta") or {}),
        port=definition.get("port") or default_port(ports),
        socket_path=definition.get("socket_path", ""),
        weights=Weights(weights.get("passing", 1), weights.get("warning", 1)),
        enable_tag_override=definition.get("enable_tag_override", False),
        proxy=proxy_text(definition.get("proxy", {})),
        connect_native=_in_lower_case(definition.get("connect", {})).get("native") is True,
        ports=ports,
        locality=locality_of(locality.get("region", ""), locality.get("zone", "")),
    )
    return service, [check_from_definition(each) for each in definition.get("checks", ())]


def _in_lower_case(table: Mapping[str, Any]) -> Mapping[str, Any]:
    return {name.lower(): value for name, value in table.items()}


def check_from_definition(definition: Mapping[str, Any]) -> Check:
    """Converts a check. ID and name may be empty in a check of a service; ``name_checks`` fills them in."""
    fields: dict[str, Any] = {f"{name}_s": parse_duration(definition[name]) for name in _DURATIONS if definition.get(name)}
    fields |= {name: definition[name] for name in _PLAIN if name in definition}
    fields["args"] = tuple(definition.get("args", ()))
    fields["header"] = {name: _values(value) for name, value in (definition.get("header") or {}).items()}
    fields["h2ping_plaintext"] = bool(definition.get("h2ping")) and not definition.get("h2ping_use_tls", True)
    return Check(
        node="",
        check_id=definition.get("id") or definition.get("check_id") or "",
        name=definition.get("name", ""),
        status=HealthStatus(definition.get("status") or "critical"),
        notes=definition.get("notes", ""),
        service_id=definition.get("service_id", ""),
        definition=CheckDefinition(**fields),
    )


def _values(value: object) -> tuple[str, ...]:
    """Returns the values of a header; a single string is a list of one."""
    if isinstance(value, str):
        return (value,)
    if isinstance(value, list | tuple) and all(isinstance(each, str) for each in value):
        return tuple(value)
    raise BadRequest("check.header: expected a list of strings for each header", field="check.header")
