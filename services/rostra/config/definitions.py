"""Reads services and checks from configuration files and checks their fields, types and kinds. The results are plain dictionaries with
Consul's snake_case keys and durations as text. The local role registers them."""

import functools
import re
from collections.abc import Mapping
from typing import Any

from rostra.common.model.proxies import NO_SIDECAR, proxy_text
from rostra.common.text.document import Node, Table
from rostra.common.text.durations import format_duration
from rostra.config.key import Key, Kind, Value
from rostra.config.keys import DEFINITION_FIELDS, DEFINITION_TABLES
from rostra.config.raw_values import Diagnostics, did_you_mean
from rostra.config.rows.definitions import CHECK_KIND_FIELDS
from rostra.config.values import described, from_document, shown
from rostra.errors import BadRequest

type Definition = dict[str, Any]
_LABEL = re.compile(r"[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?")
_TAGGED = "tagged_addresses"
_PORT_FIELDS = {"name": str, "port": int, "default": bool}


def read_definitions(key: Key, node: Node, file: str, diagnostics: Diagnostics) -> tuple[Definition, ...]:
    """Reads the services or checks of one entry: ``service`` and ``check`` have one, ``services`` and ``checks`` several."""
    what = "service" if key.name.startswith("service") else "check"
    nodes = node.value if isinstance(node.value, list) else [node]
    found = []
    for item in nodes:
        if item.value is None:
            continue
        if not isinstance(item.value, Table):
            diagnostics.problem(f"{file}:{item.line}", f"{key.path}: expected a table, not {described(item.plain())}")
            continue
        problem_count = len(diagnostics.problems)
        definition = _read(f"{what}.", item.value, file, diagnostics)
        if len(diagnostics.problems) == problem_count:
            check = _check_service if what == "service" else _check_check
            check(definition, f"{file}:{item.line}", diagnostics)
        found.append(definition)
    return tuple(found)


def _folded(name: str) -> str:
    """Returns the same text for ``DeregisterCriticalServiceAfter`` and ``deregister_critical_service_after``."""
    return name.replace("_", "").lower()


@functools.cache
def _known_below(prefix: str) -> Mapping[str, str]:
    """Returns the field names below ``prefix`` by their ``_folded`` form."""
    names = (path[len(prefix) :].partition(".")[0] for path in DEFINITION_FIELDS if path.startswith(prefix))
    return {_folded(name): name for name in names}


def _read(prefix: str, table: Table, file: str, diagnostics: Diagnostics) -> Definition:
    """Reads the fields below ``prefix``. Reports fields that this version does not support."""
    known = _known_below(prefix)
    definition: Definition = {}
    for written, node in table.entries:
        origin = f"{file}:{node.line}"
        field = known.get(_folded(written))
        if field is None:
            diagnostics.problem(
                origin, f"unknown key {shown(prefix + written)}{did_you_mean(written.lower(), known.values(), prefix=prefix)}"
            )
        elif node.value is None:
            continue
        elif (path := prefix + field) in DEFINITION_TABLES:
            if (inner := node.table()) is not None:
                definition.setdefault(field, {}).update(_read(f"{path}.", inner, file, diagnostics))
            else:
                diagnostics.problem(origin, f"{path}: expected a table, not {described(node.plain())}")
        elif (key := DEFINITION_FIELDS[path]).kind is Kind.DEFINITIONS:
            definition.setdefault("checks", []).extend(read_definitions(key, node, file, diagnostics))
        else:
            value = _read_field(key, node, origin, diagnostics)
            if value is not None and key.kind is Kind.LIST:
                definition.setdefault(field, []).extend(value)
            elif value is not None:
                definition[_canonical(field)] = value
    return definition


def _canonical(field: str) -> str:
    return {"check_id": "id", "script_args": "args"}.get(field, field)


def plain_with_blocks(node: Node) -> Any:
    """Returns ``node.plain()``, except that blocks with the same name, such as ``upstreams``, become a list."""
    if not isinstance(node.value, Table):
        return node.plain()
    found: dict[str, list[Any]] = {}
    for name, item in node.value.entries:
        if item.value is not None:
            found.setdefault(name, []).append(plain_with_blocks(item))
    return {name: items if len(items) > 1 and isinstance(items[0], dict) else items[-1] for name, items in found.items()}


def _read_field(key: Key, node: Node, origin: str, diagnostics: Diagnostics) -> Value:
    plain = plain_with_blocks(node) if key.path == "service.proxy" else node.plain()
    if key.kind is Kind.LIST and isinstance(plain, dict):  # a block is one entry
        plain = [plain]
    try:
        value = from_document(key, plain)
    except ValueError as error:
        diagnostics.problem(origin, f"{key.path}: {f'expected a {key.kind.value}' if key.secret else error}")
        return None
    if key.name == _TAGGED:  # HCL-to-JSON converters put each block into a list
        return {label: each[0] if isinstance(each, list) and len(each) == 1 else each for label, each in value.items()}
    if key.kind is Kind.DURATION:
        if not value:  # tools write "0s" for "never" or "not set"
            return None
        raised = diagnostics.clamp_to_minimum(key, value, origin, subject=key.path)
        return plain if raised == value else format_duration(raised)
    diagnostics.check_support(key, value, origin, subject=key.path)
    return list(value) if isinstance(value, tuple) else value


def _check_service(service: Definition, origin: str, diagnostics: Diagnostics) -> None:
    name = service.get("name", "")
    if not name:
        diagnostics.problem(origin, "service name is required")
    elif not _LABEL.fullmatch(name):
        diagnostics.warn(
            origin,
            f"service {shown(name)} is not discoverable via DNS: a DNS label may contain at most 63 letters, digits and dashes",
        )
    for tag in service.get("tags", ()):
        if not _LABEL.fullmatch(tag):
            diagnostics.warn(origin, f"tag {shown(tag)} of service {shown(name)} is not discoverable via DNS")
    for label, address in service.get(_TAGGED, {}).items():
        names = {field.lower() for field in address} if isinstance(address, dict) else {""}
        if not names <= {"address", "port"}:
            diagnostics.problem(origin, f"service.{_TAGGED}.{label}: expected a table with the keys address and port")
    for port in service.get("ports", ()):
        if not isinstance(port, dict) or any(type(value) is not _PORT_FIELDS.get(field.lower()) for field, value in port.items()):
            diagnostics.problem(origin, "service.ports: expected tables with the keys name, port and default")
    connect = {_folded(field): value for field, value in service.get("connect", {}).items()}
    if "sidecarservice" in connect:
        diagnostics.problem(origin, f"service.connect.sidecar_service is not supported: {NO_SIDECAR}")
    if connect.get("native") or service.get("kind"):
        diagnostics.warn(origin, f"service {shown(name)} is registered, but there is no service mesh: its connections are not protected")
    try:
        proxy_text(service.get("proxy", {}))
    except BadRequest as error:
        diagnostics.problem(origin, f"service {shown(name)}: {error}")


def _check_check(check: Definition, origin: str, diagnostics: Diagnostics) -> None:
    label = check.get("name") or check.get("id") or "a check"
    kinds = [field for field in CHECK_KIND_FIELDS if check.get(field)]
    if "docker_container_id" in kinds and "args" in kinds:
        kinds.remove("args")
    if "alias_service" in kinds and "alias_node" in kinds:
        kinds.remove("alias_node")
    if len(kinds) != 1:
        diagnostics.problem(
            origin, f"{label} requires exactly one of {', '.join(CHECK_KIND_FIELDS)}" + (f", not {' and '.join(kinds)}" if kinds else "")
        )
    elif kinds == ["ttl"] and check.get("interval"):
        diagnostics.problem(origin, f"{label} cannot have both ttl and interval: a check either receives heartbeats or runs periodically")
    elif CHECK_KIND_FIELDS[kinds[0]].is_run and not check.get("interval"):
        diagnostics.problem(origin, f"{label} requires an interval")
