"""The fields that filter expressions can select: for each type of record, Consul's names and how to read them from rostra's own types."""

import enum
from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter, methodcaller
from typing import Any, Final

from msgspec import Struct

from rostra.common.model.catalog import Locality
from rostra.common.model.proxies import proxy_fields
from rostra.errors import RostraError

type Getter = Callable[[Any], Any]


class UnknownValue(RostraError):
    """A getter cannot determine the value of its field, nor whether there is one."""


class FieldKind(enum.Enum):
    """The type of a field, which determines the operators that it supports."""

    TEXT = "text"
    NUMBER = "number"
    TRUTH = "truth"
    TEXTS = "list of texts"
    MAP = "map"
    LIST = "list of records"
    RECORD = "record"


class Field(Struct, frozen=True):
    """One selectable field. ``inner`` is the schema of a nested record, or of each item of a map or list. For a map without ``inner``,
    ``items`` is the kind of its values."""

    kind: FieldKind
    get: Getter
    inner: Schema | None = None
    items: FieldKind = FieldKind.TEXT


class Schema(Struct, frozen=True, eq=False):
    """The fields of one type of record. Schemas are compared by identity.

    With ``has_unknowns``, getters may raise ``UnknownValue``. A record then matches only if it would match regardless of the result of
    those comparisons.
    """

    fields: Mapping[str, Field]
    has_unknowns: bool = False


class Selected(Struct, frozen=True):
    """A valid selector. ``steps`` lead from the record to the value, as pairs of getter and ``many``. If ``many`` is set, the step returns
    several items, and one matching item is enough."""

    name: str
    kind: FieldKind
    steps: Sequence[tuple[Getter, bool]]

    def predicate(self, test: Callable[[Any], bool]) -> Callable[[Any], bool]:
        """Returns a predicate on records: whether the selected value, or any of several, passes ``test``."""
        for get, many in reversed(self.steps):
            test = _any_of(get, test) if many else _one_of(get, test)
        return test


def select(schema: Schema, parts: Sequence[str]) -> Selected | None:
    """Returns the selector with these parts, or None if the schema does not have it."""
    steps: list[tuple[Getter, bool]] = []
    field = Field(FieldKind.RECORD, lambda record: record, schema)
    for part in parts:
        if field.kind is FieldKind.MAP:
            field = Field(field.items if field.inner is None else FieldKind.RECORD, _item(part), field.inner)
        elif field.inner is not None and part in field.inner.fields:
            if field.kind is FieldKind.LIST:
                steps[-1] = (steps[-1][0], True)
            field = field.inner.fields[part]
        else:
            return None
        steps.append((field.get, False))
    return Selected(".".join(parts), field.kind, tuple(steps))


def _one_of(get: Getter, test: Callable[[Any], bool]) -> Callable[[Any], bool]:
    return lambda record: test(get(record) if record is not None else None)


def _any_of(get: Getter, test: Callable[[Any], bool]) -> Callable[[Any], bool]:
    return lambda record: any(test(item) for item in (get(record) if record is not None else ()))


def _item(key: str) -> Getter:
    return lambda found: found.get(key)


def _text(path: str) -> Field:
    return Field(FieldKind.TEXT, attrgetter(path))


def _number(path: str) -> Field:
    return Field(FieldKind.NUMBER, attrgetter(path))


def _boolean(path: str) -> Field:
    return Field(FieldKind.TRUTH, attrgetter(path))


def _texts(path: str) -> Field:
    return Field(FieldKind.TEXTS, attrgetter(path))


def _map(path: str, inner: Schema | None = None) -> Field:
    return Field(FieldKind.MAP, attrgetter(path), inner)


def _record(path: str, inner: Schema) -> Field:
    return Field(FieldKind.RECORD, attrgetter(path), inner)


def _in_json(**fields: FieldKind | Schema | list[Schema]) -> Schema:
    """Returns the schema of a JSON object that omits fields without a value. A list argument stands for a list of records."""

    def field(name: str, kind: FieldKind | Schema | list[Schema]) -> Field:
        if isinstance(kind, Schema):
            return Field(FieldKind.RECORD, methodcaller("get", name, {}), kind)
        if isinstance(kind, list):
            return Field(FieldKind.LIST, methodcaller("get", name, ()), kind[0])
        return Field(kind, methodcaller("get", name, {_TEXT: "", _NUMBER: 0, _BOOLEAN: False}[kind]))

    return Schema({name: field(name, kind) for name, kind in fields.items()})


_TEXT, _NUMBER, _BOOLEAN = FieldKind.TEXT, FieldKind.NUMBER, FieldKind.TRUTH
_ADDRESS: Final = Schema({"Address": _text("address"), "Port": _number("port")})
_WEIGHTS: Final = Schema({"Passing": _number("passing"), "Warning": _number("warning")})

_PORT: Final = Schema({"Default": _boolean("default"), "Name": _text("name"), "Port": _number("port")})
_LOCALITY: Final = Schema({"Region": _text("region"), "Zone": _text("zone")})
_NO_LOCALITY: Final = Locality()

_MODE: Final = _in_json(Mode=_TEXT)
_UPSTREAM: Final = _in_json(
    Datacenter=_TEXT, DestinationName=_TEXT, DestinationNamespace=_TEXT, DestinationType=_TEXT, LocalBindAddress=_TEXT,
    LocalBindPort=_NUMBER, MeshGateway=_MODE,
)  # fmt: skip
_PATH: Final = _in_json(ListenerPort=_NUMBER, LocalPathPort=_NUMBER, ParsedFromCheck=_BOOLEAN, Path=_TEXT, Protocol=_TEXT)
_PROXY: Final = _in_json(
    DestinationServiceID=_TEXT, DestinationServiceName=_TEXT, LocalServiceAddress=_TEXT, LocalServicePort=_NUMBER, Mode=_TEXT,
    MeshGateway=_MODE, Upstreams=[_UPSTREAM],
    Expose=_in_json(Checks=_BOOLEAN, Paths=[_PATH]),
    TransparentProxy=_in_json(OutboundListenerPort=_NUMBER),
)  # fmt: skip
_CONNECT: Final = Schema({"Native": _boolean("connect_native")})

CHECK: Final = Schema({
    "CheckID": _text("check_id"),
    "Name": _text("name"),
    "Node": _text("node"),
    "Notes": _text("notes"),
    "Output": _text("output"),
    "ServiceID": _text("service_id"),
    "ServiceName": _text("service_name"),
    "ServiceTags": _texts("service_tags"),
    "Status": _text("status.value"),
    "Type": _text("type"),
})  # fmt: skip

SERVICE: Final = Schema({
    "Address": _text("address"),
    "Connect": Field(FieldKind.RECORD, lambda service: service, _CONNECT),
    "EnableTagOverride": _boolean("enable_tag_override"),
    "ID": _text("id"),
    "Kind": _text("kind"),
    "Locality": Field(FieldKind.RECORD, lambda service: service.locality or _NO_LOCALITY, _LOCALITY),
    "Meta": _map("meta"),
    "Port": _number("port"),
    "Ports": Field(FieldKind.LIST, attrgetter("ports"), _PORT),
    "Proxy": Field(FieldKind.RECORD, proxy_fields, _PROXY),
    "Service": _text("name"),
    "SocketPath": _text("socket_path"),
    "TaggedAddresses": _map("tagged_addresses", _ADDRESS),
    "Tags": _texts("tags"),
    "Weights": _record("weights", _WEIGHTS),
})  # fmt: skip

SUMMARY: Final = Schema({"ServiceName": _text("name"), "ServiceTags": _texts("tags")})
"""A service as a whole, with the tags of all its instances."""

SERVICE_NAME: Final = Schema({"ServiceName": _text("name")})
"""Only the name of a service."""

MEMBER: Final = Schema({
    "Addr": _text("addr"),
    "DelegateCur": _number("delegate_cur"),
    "DelegateMax": _number("delegate_max"),
    "DelegateMin": _number("delegate_min"),
    "Name": _text("name"),
    "Port": _number("port"),
    "ProtocolCur": _number("protocol_cur"),
    "ProtocolMax": _number("protocol_max"),
    "ProtocolMin": _number("protocol_min"),
    "Status": _number("status"),
    "Tags": _map("tags"),
})  # fmt: skip
"""A member as the API shows it, with Consul's names and numbers for role and state."""


class Schemas(Struct, frozen=True):
    """The schemas that depend on the datacenter."""

    node: Schema
    catalog_service: Schema
    instance: Schema


def schemas_of(datacenter: str) -> Schemas:
    """Creates the schemas for a datacenter. Call this once for each process: compiled filters are cached by schema identity."""
    datacenter_field = Field(FieldKind.TEXT, lambda _: datacenter)
    node = Schema({
        "Address": _text("address"),
        "Datacenter": datacenter_field,
        "ID": _text("id"),
        "Locality": Field(FieldKind.RECORD, lambda node: node.locality or _NO_LOCALITY, _LOCALITY),
        "Meta": _map("meta"),
        "Node": _text("name"),
        "TaggedAddresses": _map("tagged_addresses"),
    })  # fmt: skip
    catalog_service = Schema({
        "Address": _text("node.address"),
        "Datacenter": datacenter_field,
        "ID": _text("node.id"),
        "Node": _text("node.name"),
        "NodeMeta": _map("node.meta"),
        "ServiceAddress": _text("service.address"),
        "ServiceConnect": _record("service", _CONNECT),
        "ServiceEnableTagOverride": _boolean("service.enable_tag_override"),
        "ServiceID": _text("service.id"),
        "ServiceKind": _text("service.kind"),
        "ServiceLocality": Field(FieldKind.RECORD, lambda found: found.service.locality or _NO_LOCALITY, _LOCALITY),
        "ServiceMeta": _map("service.meta"),
        "ServiceName": _text("service.name"),
        "ServicePort": _number("service.port"),
        "ServicePorts": Field(FieldKind.LIST, attrgetter("service.ports"), _PORT),
        "ServiceProxy": Field(FieldKind.RECORD, lambda found: proxy_fields(found.service), _PROXY),
        "ServiceSocketPath": _text("service.socket_path"),
        "ServiceTaggedAddresses": _map("service.tagged_addresses", _ADDRESS),
        "ServiceTags": _texts("service.tags"),
        "ServiceWeights": _record("service.weights", _WEIGHTS),
        "TaggedAddresses": _map("node.tagged_addresses"),
    })  # fmt: skip
    instance = Schema({
        "Checks": Field(FieldKind.LIST, attrgetter("checks"), CHECK),
        "Node": _record("node", node),
        "Service": _record("service", SERVICE),
    })  # fmt: skip
    return Schemas(node, catalog_service, instance)
