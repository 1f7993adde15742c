"""Converts rostra's records to and from the msgpack maps in a Consul snapshot. No I/O.

``NAMES`` maps each field to its name in Consul's HTTP API. A field without an entry there is stored only by rostra. It is written as an
extra field, named ``Rostra`` plus the field's name, which Consul ignores and omits from its own files.

An extra field cannot become outdated while Consul has the data, because none is placed in a map that Consul would preserve. The only extra
fields that duplicate a Consul field hold the original text of a JSON value, which is used only if it still means the same as Consul's
field.

Consul's msgpack has one type for text and bytes, and anything empty may be nil. Both text and bytes are therefore read as bytes.
"""

import enum
import struct
from collections.abc import Callable, Mapping
from functools import cache, lru_cache
from types import NoneType, UnionType
from typing import Any, Final, NamedTuple, get_args, get_origin

import msgpack
import msgspec

from rostra.common.model.access import (
    AuthMethod,
    BindingRule,
    Bootstrap,
    Link,
    NodeIdentity,
    Policy,
    Role,
    ServiceIdentity,
    TemplatedPolicy,
    Token,
)
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import Check, CheckDefinition, Locality, Node, Service, ServiceAddress, ServicePort, Weights
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.keys import KeyValue
from rostra.common.model.proxies import MAX_DEPTH, documented_fields, proxy_text
from rostra.common.model.queries import PreparedQuery, QueryFailover, QueryTemplate, ServiceQuery
from rostra.common.model.sessions import Session
from rostra.errors import BadRequest

EXTRA_PREFIX: Final = "Rostra"
"""The name prefix of a field that only rostra stores."""
SMALL_PROXY_BYTES: Final = 1024
"""The size of the largest ``Proxy`` value whose conversion is cached."""

_TIME: Final = struct.Struct(">Bqih")
"""Go's binary form of a time: version, seconds since the year 1, nanoseconds, and the zone in minutes (-1: UTC)."""
_YEAR_1970_S: Final = 62_135_596_800
_MAX_NS: Final = (1 << 63) - 1
_NEVER: Final = object()


class InvalidField(ValueError):
    """A field has an invalid value. The message names the field, and never contains the value."""


class Codec(NamedTuple):
    """Converts one field's value to msgpack and back. ``read`` is never called with nil, and raises ``TypeError`` or ``ValueError`` for an
    invalid value.

    ``is_inexact`` marks text that does not survive the round trip exactly, so that the original text is written too. ``plain`` is the type
    of a value that needs no conversion, or only that from bytes to text; ``from_consul`` reads such a value without calling ``read``.
    """

    write: Callable[[Any], Any]
    read: Callable[[Any], Any]
    is_inexact: bool = False
    plain: type | None = None


def to_consul(record: msgspec.Struct) -> dict[str, Any]:
    """Returns the record as a map for msgpack."""
    fields: dict[str, Any] = {}
    for attribute, name, write, omitted, is_inexact in _written_fields(type(record)):
        value = getattr(record, attribute)
        if omitted is _NEVER or value != omitted:
            fields[name] = value if write is _identity else write(value)
            if is_inexact and value:
                fields[f"{EXTRA_PREFIX}{name}Text"] = value
    return fields


def from_consul[S: msgspec.Struct](kind: type[S], fields: Any) -> S:
    """Builds a record from a msgpack map. Unknown fields are skipped, and missing ones get their default. Raises ``InvalidField``."""
    if type(fields) is not dict:
        raise TypeError(dict)
    defaults, slots = _layout(kind)
    values = list(defaults)
    for position, key, plain, default, field in slots:
        value = fields.get(key)
        if value is None or value is default:
            continue
        if plain is str and type(value) is bytes:
            values[position] = value.decode("utf-8", "replace")
        elif plain is type(value):
            values[position] = value
        else:
            values[position] = _read_field(field, value, fields)
    return kind(*values)


def text(value: Any) -> str:
    """Decodes bytes from a snapshot, and returns an empty string for any other value. Invalid UTF-8 is replaced, as in Consul's
    responses."""
    return value.decode(errors="replace") if isinstance(value, bytes) else ""


def _read_field(field: _Field, value: Any, fields: dict[bytes, Any]) -> Any:
    codec = field.codec
    assert codec is not None, "the field is in the record"
    try:
        if codec.is_inexact:
            return _as_written(codec, codec.read(value), text(fields.get(f"{EXTRA_PREFIX}{field.name}Text".encode())))
        return codec.read(value)
    except InvalidField as error:
        raise InvalidField(f"{field.name}.{error}") from None
    except TypeError, ValueError, OverflowError, RecursionError, struct.error, BadRequest:
        raise InvalidField(field.name) from None


def _as_written(codec: Codec, current: str, written: str) -> str:
    """Returns the original text ``written`` if it means the same as ``current``, and otherwise ``current``."""
    try:
        return written if written and codec.read(msgpack.unpackb(msgpack.packb(codec.write(written)), raw=True)) == current else current
    except TypeError, ValueError, RecursionError, BadRequest:
        return current


@cache
def _require_type(kind: type) -> Callable[[Any], Any]:
    def read(value: Any) -> Any:
        if type(value) is not kind:
            raise TypeError(kind)
        return value

    return read


def _identity(value: Any) -> Any:
    return value


def _read_number(value: Any) -> float:
    return float(_require_type(int)(value) if type(value) is not float else value)


def _write_time(time_ns: int) -> bytes:
    seconds, nanoseconds = divmod(time_ns, 10**9)
    return _TIME.pack(1, seconds + _YEAR_1970_S if time_ns else 0, nanoseconds, -1)


def _read_time(value: Any) -> int:
    """Converts Go's time to Unix nanoseconds. A time that is set never becomes 0, which would make a token valid forever."""
    if isinstance(value, msgpack.Timestamp):
        seconds, nanoseconds = value.seconds + _YEAR_1970_S, value.nanoseconds
    else:
        _, seconds, nanoseconds, _ = _TIME.unpack_from(value)
    return min(max((seconds - _YEAR_1970_S) * 10**9 + nanoseconds, 1), _MAX_NS) if seconds else 0


def _json_to_msgpack(value: Any, depth: int = MAX_DEPTH) -> Any:
    """Converts a JSON value for msgpack, which has no integers beyond 64 bits and limits the nesting depth."""
    if isinstance(value, dict):
        return {key: _json_to_msgpack(each, depth - 1) for key, each in value.items()} if depth else None
    if isinstance(value, list):
        return [_json_to_msgpack(each, depth - 1) for each in value] if depth else None
    return min(max(value, -1e308), 1e308) * 1.0 if type(value) is int and abs(value) > _MAX_NS else value


def _msgpack_to_json(value: Any) -> Any:
    """Converts a msgpack value to JSON. Consul stores every JSON number as a float."""
    if isinstance(value, dict):
        return {text(key): _msgpack_to_json(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_msgpack_to_json(each) for each in value]
    if isinstance(value, float):
        return int(value) if value.is_integer() and abs(value) < 1 << 53 else value
    return text(value) if isinstance(value, bytes) else value if value is None or isinstance(value, int) else _require_type(int)(value)


def _read_proxy(value: Any) -> str:
    """Converts a ``Proxy`` value to its JSON text. Small values are cached, because every service has this field and nearly all have the
    same empty one."""
    if value == {}:
        return ""
    data = msgpack.packb(value)
    return _small_proxy(data) if len(data) <= SMALL_PROXY_BYTES else proxy_text(documented_fields(_msgpack_to_json(value)))


@lru_cache(maxsize=16)
def _small_proxy(data: bytes) -> str:
    return proxy_text(documented_fields(_msgpack_to_json(msgpack.unpackb(data, strict_map_key=False))))


def _nested_field(name: str, kind: type = str) -> Codec:
    """Returns the codec for a value that Consul stores as the field ``name`` of a nested map."""

    def read(fields: Any) -> Any:
        value = _require_type(dict)(fields).get(name.encode())
        return kind() if value is None else _codec(kind).read(value)

    return Codec(lambda value: {name: value}, read)


def _unless_empty(codec: Codec) -> Codec:
    return Codec(lambda value: codec.write(value) if value else None, codec.read)


def _list_of(item: Codec, empty: Any) -> Codec:
    return Codec(
        lambda values: [item.write(each) for each in values] or None,
        lambda values: tuple([empty if each is None else item.read(each) for each in _require_type(list)(values)]),
    )


_TEXT: Final = Codec(_identity, lambda value: bytes.decode(value, errors="replace"), plain=str)
SECONDS: Final = Codec(lambda seconds: round(seconds * 1e9), lambda value: max(_require_type(int)(value), 0) / 1e9)
"""Consul's durations are nanoseconds."""
TIME: Final = Codec(_write_time, _read_time)
JSON: Final = Codec(
    lambda json: _json_to_msgpack(msgspec.json.decode(json)) if json else None,
    lambda value: msgspec.json.encode(_msgpack_to_json(_require_type(dict)(value)), order="sorted").decode(),
    is_inexact=True,
)
"""The codec for the text of a JSON object, which Consul stores as a map."""
PROXY: Final = Codec(lambda json: documented_fields(JSON.write(json) or {}), _read_proxy, is_inexact=True)
"""The codec for ``Proxy``. Only the documented fields are written, because another field might have a type that makes Consul abort the
restore."""

_INDEXES: Final = {"create_index": "CreateIndex", "modify_index": "ModifyIndex"}
_GRANTS: Final = {
    "policies": "Policies", "service_identities": "ServiceIdentities", "node_identities": "NodeIdentities",
    "templated_policies": "TemplatedPolicies",
}  # fmt: skip

NAMES: Final[Mapping[type, Mapping[str, str | tuple[str, Codec] | None]]] = {
    Node: {
        "name": "Node", "address": "Address", "id": "ID", "tagged_addresses": "TaggedAddresses", "meta": "NodeMeta", "coordinate": None,
        "locality": "Locality", **_INDEXES,
    },
    Locality: {"region": "Region", "zone": "Zone"},
    Coordinate: {"vector": "Vec", "error": "Error", "adjustment": "Adjustment", "height": "Height"},
    Service: {
        "id": "ID", "name": "Service", "kind": "Kind", "tags": "Tags", "address": "Address", "tagged_addresses": "TaggedAddresses",
        "meta": "Meta", "port": "Port", "socket_path": "SocketPath", "weights": "Weights", "enable_tag_override": "EnableTagOverride",
        "proxy": ("Proxy", PROXY), "connect_native": ("Connect", _nested_field("Native", bool)), "ports": "Ports", "locality": "Locality",
        **_INDEXES,
    },
    ServicePort: {"name": "Name", "port": "Port", "default": "Default"},
    ServiceAddress: {"address": "Address", "port": "Port"},
    Weights: {"passing": "Passing", "warning": "Warning"},
    Check: {
        "node": "Node", "check_id": "CheckID", "name": "Name", "status": "Status", "notes": "Notes", "output": "Output",
        "service_id": "ServiceID", "service_name": "ServiceName", "service_tags": "ServiceTags", "type": "Type",
        "definition": "Definition", **_INDEXES,
    },
    CheckDefinition: {
        "http": "HTTP", "method": "Method", "header": "Header", "body": "Body", "tcp": "TCP", "tcp_use_tls": "TCPUseTLS", "udp": "UDP",
        "grpc": "GRPC", "grpc_use_tls": "GRPCUseTLS", "h2ping": "H2PING", "ttl_s": ("TTL", SECONDS), "args": "ScriptArgs",
        "docker_container_id": "DockerContainerID", "shell": "Shell", "alias_node": "AliasNode", "alias_service": "AliasService",
        "os_service": "OSService", "interval_s": ("Interval", SECONDS), "timeout_s": ("Timeout", SECONDS),
        "deregister_critical_service_after_s": ("DeregisterCriticalServiceAfter", SECONDS), "tls_server_name": "TLSServerName",
        "tls_skip_verify": "TLSSkipVerify", "disable_redirects": "DisableRedirects", "output_max_size": "OutputMaxSize",
    },
    Session: {
        "id": "ID", "node": "Node", "name": "Name", "lock_delay_ns": "LockDelay", "behavior": "Behavior", "ttl": "TTL",
        "node_checks": "NodeChecks", "service_checks": ("ServiceChecks", _list_of(_nested_field("ID"), "")), "checks": "Checks", **_INDEXES,
    },
    KeyValue: {"key": "Key", "value": "Value", "flags": "Flags", "session": "Session", "lock_index": "LockIndex", **_INDEXES},
    Policy: {"id": "ID", "name": "Name", "description": "Description", "rules": "Rules", "datacenters": "Datacenters", **_INDEXES},
    Role: {"id": "ID", "name": "Name", "description": "Description", **_GRANTS, **_INDEXES},
    Token: {
        "accessor_id": "AccessorID", "secret_id": "SecretID", "name": "Name", "description": "Description", "roles": "Roles",
        "is_local": "Local", "create_time_ns": ("CreateTime", TIME), "expiration_time_ns": ("ExpirationTime", _unless_empty(TIME)),
        "auth_method": "AuthMethod", **_GRANTS, **_INDEXES,
    },
    Link: {"id": "ID", "name": None},
    ServiceIdentity: {"service": "ServiceName", "datacenters": "Datacenters"},
    NodeIdentity: {"node": "NodeName", "datacenter": "Datacenter"},
    TemplatedPolicy: {
        "template": "TemplateName", "name": ("TemplateVariables", _unless_empty(_nested_field("Name"))), "datacenters": "Datacenters",
    },
    AuthMethod: {
        "name": "Name", "type": "Type", "display_name": "DisplayName", "description": "Description", "max_token_ttl_ns": "MaxTokenTTL",
        "token_locality": "TokenLocality", "token_name_format": "TokenNameFormat", "config": ("Config", JSON), **_INDEXES,
    },
    BindingRule: {
        "id": "ID", "auth_method": "AuthMethod", "bind_type": "BindType", "bind_name": "BindName", "selector": "Selector",
        "description": "Description", "template_variable": ("BindVars", _unless_empty(_nested_field("Name"))), **_INDEXES,
    },
    Bootstrap: {"modify_index": "Value"},
    PreparedQuery: {
        "id": "ID", "name": "Name", "session": "Session", "token": "Token", "template": "Template", "service": "Service",
        "dns_ttl": ("DNS", _nested_field("TTL")), **_INDEXES,
    },
    QueryTemplate: {"type": "Type", "regexp": "Regexp", "remove_empty_tags": "RemoveEmptyTags"},
    ServiceQuery: {
        "service": "Service", "failover": "Failover", "only_passing": "OnlyPassing", "ignore_check_ids": "IgnoreCheckIDs", "near": "Near",
        "tags": "Tags", "node_meta": "NodeMeta", "service_meta": "ServiceMeta", "connect": "Connect",
    },
    QueryFailover: {
        "nearest_n": "NearestN", "datacenters": "Datacenters", "targets": ("Targets", _list_of(_nested_field("Datacenter"), "")),
    },
    AutopilotConfiguration: {
        "cleanup_dead_servers": "CleanupDeadServers", "last_contact_threshold_s": ("LastContactThreshold", SECONDS),
        "max_trailing_logs": "MaxTrailingLogs", "min_quorum": "MinQuorum",
        "server_stabilization_time_s": ("ServerStabilizationTime", SECONDS), **_INDEXES,
        "redundancy_zone_tag": "RedundancyZoneTag", "upgrade_version_tag": "UpgradeVersionTag",
    },
}  # fmt: skip
"""Consul's name for each field, by record type, together with a codec if Consul stores the value in another form. None means that the field
is not part of Consul's record: a coordinate is a separate record, and a stored ``Link`` (a reference to a policy or role) has no name."""


class _Field(NamedTuple):
    """How one attribute of a record is stored. ``name`` and ``key`` are its name in the map, as text and as bytes. ``codec`` is None if it
    is not stored. ``is_extra`` marks a field that only rostra stores."""

    attribute: str
    name: str
    key: bytes
    codec: Codec | None
    default: Any
    is_extra: bool


@cache
def _fields(kind: type[msgspec.Struct]) -> tuple[_Field, ...]:
    found = []
    for field in msgspec.structs.fields(kind):
        row = NAMES.get(kind, {}).get(field.name, EXTRA_PREFIX + field.name.title().replace("_", ""))
        default = field.default_factory() if field.default_factory is not msgspec.NODEFAULT else field.default
        if default is msgspec.NODEFAULT:
            default = _empty(field.type)
        name, codec = ("", None) if row is None else row if isinstance(row, tuple) else (row, _codec(field.type))
        found.append(_Field(field.name, name, name.encode(), codec, default, is_extra=name.startswith(EXTRA_PREFIX)))
    return tuple(found)


@cache
def _written_fields(kind: type[msgspec.Struct]) -> tuple[tuple[str, str, Callable[[Any], Any], Any, bool], ...]:
    """Returns a tuple for each stored field: its attribute, its name, ``Codec.write``, the value that is omitted, and ``is_inexact``."""
    return tuple(
        (field.attribute, field.name, field.codec.write, field.default if field.is_extra else _NEVER, field.codec.is_inexact)
        for field in _fields(kind)
        if field.codec is not None
    )


@cache
def _layout(kind: type[msgspec.Struct]) -> tuple[tuple[Any, ...], tuple[tuple[int, bytes, type | None, Any, _Field], ...]]:
    """Returns the defaults of all fields, and a tuple for each field in Consul's record: its position among all fields, its map key,
    ``Codec.plain``, the encoded value that means its default, and the field itself."""
    fields = _fields(kind)
    slots = tuple(
        (position, field.key, field.codec.plain, _written_default(field, field.codec), field)
        for position, field in enumerate(fields)
        if field.codec is not None
    )
    return tuple(field.default for field in fields), slots


def _written_default(field: _Field, codec: Codec) -> Any:
    if codec.plain is str:
        return field.default.encode()
    return codec.write(field.default) if codec.plain or codec is SECONDS else None


def _empty(kind: Any) -> Any:
    """Returns the empty value of a type, which nil stands for."""
    origin = get_origin(kind) or kind
    return from_consul(kind, {}) if isinstance(origin, type) and issubclass(origin, msgspec.Struct) else origin()


@cache
def _codec(kind: Any) -> Codec:
    origin, parts = get_origin(kind), get_args(kind)
    if origin is UnionType:
        (present,) = (_codec(part) for part in parts if part is not NoneType)
        return Codec(lambda value: None if value is None else present.write(value), present.read)
    if origin is tuple:
        return _list_of(_codec(parts[0]), _empty(parts[0]))
    if origin is Mapping:
        item, empty = _codec(parts[1]), _empty(parts[1])
        return Codec(
            lambda pairs: {key: item.write(pairs[key]) for key in sorted(pairs)} or None,  # so that equal states have equal bytes
            lambda pairs: {text(key): empty if each is None else item.read(each) for key, each in _require_type(dict)(pairs).items()},
        )
    if issubclass(kind, msgspec.Struct):
        return Codec(to_consul, lambda fields: from_consul(kind, fields))
    if issubclass(kind, enum.Enum):
        return Codec(lambda member: member.value, lambda value: kind(text(value)))
    simple: dict[type, Codec] = {
        str: _TEXT,
        float: Codec(float, _read_number),
        **{each: Codec(_identity, _require_type(each), plain=each) for each in (bytes, int, bool)},
    }
    return simple[kind]
