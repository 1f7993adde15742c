"""Writes and reads the state inside a Consul snapshot (``state.bin``). No I/O.

The state is the msgpack map ``{LastIndex}``, followed by one type byte and one msgpack value for each record. The format is not documented;
this is what Consul 1.8.7 writes and reads. A Consul server crashes on a type that it does not know, so only Consul's own types are written.

For a record that rostra skips or changes, the reader yields a ``Finding``, which is reported to the operator. Its ``is_kept`` means that
the record is restored in a changed form, and ``is_internal`` that only Consul itself needed the record.
"""

import enum
from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

import msgpack
from msgspec.structs import replace

from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.consul_fields import InvalidField, from_consul, text, to_consul
from rostra.common.backup.consul_keys import KEY_TYPE, KeyRun, leading_keys
from rostra.common.backup.frames import decode_frame, from_frame, to_frame
from rostra.common.backup.records import KINDS, DeletedKey, Finding, Record, ServiceOnNode, finding, shown
from rostra.common.model.access import MANAGEMENT_POLICY, AuthMethod, BindingRule, Bootstrap, Link, Policy, Role, Token, change_hash
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import Check, CoordinateUpdate, HealthStatus, Node, Service, default_port
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.key_history import HistoryPrefix, PastChange
from rostra.common.model.keys import KeyValue
from rostra.common.model.links import ClusterLink
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session
from rostra.errors import Conflict

MAX_RECORD_BYTES: Final = 32 << 20
MAX_VALUES: Final = 1 << 20
"""The maximum number of values in all lists and maps of one record. Each takes up to a hundred times more bytes in memory than in the
file."""
MAP_WEIGHT: Final = 16
"""A map counts as this many values, because its conversion takes as long."""
BOOTSTRAP: Final = "acl-token-bootstrap"
"""The name of the index record which says that the ACL system has been bootstrapped."""
HISTORY: Final = b"RostraHistory"
"""The extra field that carries a record which Consul has no type for: a link to another cluster or a part of the key history, encoded as
rostra's protobuf message ``StateFrame``. It is added to a copy of the ``kvs`` index record, which Consul accepts any number of times."""
TABLES: Final = (
    "nodes", "services", "checks", "coordinates", "kvs", "tombstones", "sessions", "prepared-queries", "acl-tokens", "acl-policies",
    "acl-roles", "acl-auth-methods", "acl-binding-rules",
)  # fmt: skip
"""Consul serves blocking queries with the indexes of these tables, and with one for each service."""


class Type(enum.IntEnum):
    """The type byte that precedes a record."""

    REGISTRATION = 0
    KEY = KEY_TYPE
    SESSION = 3
    DELETED_KEY = 5
    COORDINATES = 6
    QUERY = 7
    AUTOPILOT = 9
    INTENTION = 12
    INDEX = 16
    TOKEN = 17
    POLICY = 19
    CONFIG_ENTRY = 22
    ROLE = 23
    BINDING_RULE = 25
    AUTH_METHOD = 27
    CHUNKS = 29
    SYSTEM_METADATA = 31
    FEATURE_GATES = 45


_RECORD_CLASSES: Final[Mapping[int, type[Any]]] = {
    Type.KEY: KeyValue, Type.SESSION: Session, Type.QUERY: PreparedQuery, Type.AUTOPILOT: AutopilotConfiguration, Type.TOKEN: Token,
    Type.POLICY: Policy, Type.ROLE: Role, Type.BINDING_RULE: BindingRule, Type.AUTH_METHOD: AuthMethod,
}  # fmt: skip
_TYPE_OF: Final = {kind: number for number, kind in _RECORD_CLASSES.items()}
_MESH_INTERNAL_TYPES: Final = {
    13: "root certificate",
    14: "key of the authority",
    15: "configuration of the authority",
    30: "federation state",
}
_NO_MESH: Final = "rostra has no service mesh"
_STATUSES: Final = {status.value for status in HealthStatus}
_HEADER: Final = -1
_MAP_TYPES: Final = frozenset({*_RECORD_CLASSES, Type.REGISTRATION, Type.DELETED_KEY, Type.INDEX})
_SCOPES: Final = frozenset({b"PeerName", b"Namespace", b"Partition"})


def write_state(records: Iterable[Record], index: int, datacenter: str) -> Iterator[bytes]:
    """Yields the encoded state, one record at a time. In ``records``, a node must come before its services and checks."""
    pack = msgpack.Packer(use_bin_type=False).pack
    nodes: dict[str, Node] = {}
    tables = dict.fromkeys(TABLES)

    def registration(node: Node, **more: Any) -> bytes:
        return bytes([Type.REGISTRATION]) + bytes(pack({**to_consul(node), "Datacenter": datacenter, **more}))

    yield pack({"LastIndex": index})
    for record in records:
        match record:
            case Node():
                nodes[record.name.lower()] = record
                yield registration(record)
                if record.coordinate is not None:
                    yield bytes([Type.COORDINATES]) + pack([{"Node": record.name, "Segment": "", "Coord": to_consul(record.coordinate)}])
            case ServiceOnNode(name, service):
                tables[f"service.{service.name}"] = None
                yield registration(nodes[name.lower()], Service=to_consul(service))
            case Check():
                node = nodes[record.node.lower()]
                # Consul demands the same spelling of the node in both places.
                spelling = {} if node.name == record.node else {"Node": record.node, "SkipNodeUpdate": True}
                yield registration(node, Check=_check_fields(record), **spelling)
            case Bootstrap():
                yield bytes([Type.INDEX]) + pack({"Key": BOOTSTRAP, **to_consul(record)})
            case HistoryPrefix() | PastChange() | ClusterLink():
                yield bytes([Type.INDEX]) + pack({"Key": "kvs", "Value": index, HISTORY: to_frame(record).SerializeToString()})
            case _:
                yield bytes([_TYPE_OF[type(record)]]) + pack(_fields(record))
    for table in tables:
        yield bytes([Type.INDEX]) + pack({"Key": table, "Value": index})


def _check_fields(check: Check) -> dict[str, Any]:
    fields = to_consul(check)
    if check.definition.h2ping:
        fields["Definition"]["H2PingUseTLS"] = not check.definition.h2ping_plaintext
    return fields


def _fields(record: Record) -> dict[str, Any]:
    fields = to_consul(record)
    if isinstance(record, Policy | Role | Token):
        fields["Hash"] = b64decode(change_hash(record))  # Consul compares records by it
    return fields


class StateReader:
    """Splits the state into records as its bytes arrive. Raises ``BadSnapshot``. ``datacenter`` is taken from the node records."""

    def __init__(self) -> None:
        self.datacenter = ""
        # The scanner only finds the end of each value, so a length in the file allocates no memory before that many bytes have arrived.
        self._scanner = msgpack.Unpacker(max_buffer_size=2 * MAX_RECORD_BYTES)
        self._buffer = bytearray()
        self._start = 0
        """The offset of the buffer's first byte in the state."""
        self._type: int | None = _HEADER
        """The type of the record that is being read: ``_HEADER`` for the initial map, and None between two records."""

    @property
    def is_at_record_boundary(self) -> bool:
        """Whether the bytes so far end with a complete record."""
        return self._type is None

    def feed(self, data: bytes) -> Iterator[tuple[list[Record | Finding], int] | KeyRun]:
        """Yields the content and the size of each Consul record that ``data`` completes. Most keys are instead yielded in batches, as a
        ``KeyRun``."""
        scanner, buffer = self._scanner, self._buffer
        scanner.feed(data)
        buffer += data
        while buffer:
            if self._type is None:
                if buffer[0] == KEY_TYPE and (run := leading_keys(buffer)).keys:
                    self._drop(len(scanner.read_bytes(sum(run.sizes))))
                    yield run
                    continue
                self._type = scanner.read_bytes(1)[0]
                self._drop(1)
            try:
                scanner.skip()
            except msgpack.OutOfData:
                if len(buffer) > MAX_RECORD_BYTES:
                    raise BadSnapshot(f"a record in the snapshot exceeds the limit of {MAX_RECORD_BYTES} bytes") from None
                return
            except ValueError:
                raise BadSnapshot("the snapshot is corrupt: its state is not valid msgpack") from None
            size = scanner.tell() - self._start
            number, self._type, value = self._type, None, buffer[:size]
            self._drop(size)
            yield self._content(number, value), size + 1

    def _drop(self, size: int) -> None:
        self._start += size
        del self._buffer[:size]

    def _content(self, number: int, data: bytearray) -> list[Record | Finding]:
        value = _unpacked(data)
        if number == _HEADER:
            if not isinstance(value, dict) or b"LastIndex" not in value:
                raise BadSnapshot("the snapshot is corrupt: its state does not start with LastIndex")
            return []
        if value is None and len(data) > 1:
            return [Finding(f"record of type {number}", "", "it is too large, or contains values that rostra cannot read")]
        if number not in _MAP_TYPES:
            return _coordinates(value) if number == Type.COORDINATES else _unsupported(number, value)
        if not isinstance(value, dict):
            raise BadSnapshot(f"the snapshot is corrupt: a record of type {number} is not a map")
        try:
            return _out_of_scope(number, value) or self._converted(number, value)
        except InvalidField as error:
            return [Finding(*_kind_and_name(number, value), f"rostra cannot read its field {error}")]

    def _converted(self, number: int, fields: dict[bytes, Any]) -> list[Record | Finding]:
        match number:
            case Type.REGISTRATION:
                self.datacenter = self.datacenter or shown(text(fields.get(b"Datacenter")))
                return _registration(fields)
            case Type.DELETED_KEY:
                return [DeletedKey(from_consul(KeyValue, fields).key)]
            case Type.INDEX if HISTORY in fields:
                return [_history(fields[HISTORY])]
            case Type.INDEX:
                return _bootstrap(fields) if text(fields.get(b"Key")) == BOOTSTRAP else []
            case Type.TOKEN:
                return _token(fields)
            case Type.QUERY:
                return _query(fields)
            case _:
                return [from_consul(_RECORD_CLASSES[number], fields)]


def _out_of_scope(number: int, fields: dict[bytes, Any]) -> list[Record | Finding]:
    """Returns a finding if the record was imported from a peer cluster. Raises ``BadSnapshot`` for a record of another namespace or
    partition."""
    parts = [fields, fields.get(b"Service"), fields.get(b"Check")]
    scoped = [part for part in parts if isinstance(part, dict) and not _SCOPES.isdisjoint(part)]
    if scoped and (peer := next((text(part[b"PeerName"]) for part in scoped if part.get(b"PeerName")), None)):
        return [Finding(*_kind_and_name(number, fields), f"it belongs to the peer {shown(peer)}")]
    for part in scoped:
        for scope in (b"Namespace", b"Partition"):
            if (name := text(part.get(scope))) not in ("", "default"):
                where = f"{' '.join(_kind_and_name(number, fields))} is in the {scope.decode().lower()} {shown(name)}"
                raise BadSnapshot(f"{where}; rostra supports only the default namespace and partition")
    return []


def _unpacked(data: bytes | bytearray) -> Any:
    """Decodes a msgpack value. Returns None if it has too many elements, or elements that Python cannot represent."""
    try:
        if len(data) * MAP_WEIGHT <= MAX_VALUES:
            return msgpack.unpackb(data, raw=True, strict_map_key=False)
        return msgpack.unpackb(data, raw=True, strict_map_key=False, **_limits())
    except ValueError:
        return None
    except TypeError as error:
        if "unhashable" not in str(error):  # only a list or a map as a key is a fault of the snapshot
            raise
        return None


def _limits() -> dict[str, Any]:
    """Returns the arguments with which msgpack raises ``ValueError`` after ``MAX_VALUES``."""
    left = MAX_VALUES

    def counted(container: Any) -> Any:
        nonlocal left
        left -= len(container) + (MAP_WEIGHT if isinstance(container, dict) else 1)
        if left < 0:
            raise ValueError(left)
        return container

    return {"list_hook": counted, "object_hook": counted, "max_array_len": left, "max_map_len": left}


def _registration(fields: dict[bytes, Any]) -> list[Record | Finding]:
    """Converts a registration, which is either a node alone, or repeats the node with one service or check."""
    service, check = fields.get(b"Service"), fields.get(b"Check")
    try:
        if service is not None:
            read = from_consul(Service, service)
            return [ServiceOnNode(text(fields.get(b"Node")), read if read.port else replace(read, port=default_port(read.ports)))]
        return [from_consul(Node, fields)] if check is None else _check({**check})
    except TypeError:
        raise InvalidField("Service" if service is not None else "Check") from None


def _check(fields: dict[bytes, Any]) -> list[Record | Finding]:
    status = text(fields.get(b"Status")) or HealthStatus.CRITICAL.value
    # Consul omits a check with any other status from ?passing, but DNS and prepared queries return it. It therefore acts as a warning.
    fields[b"Status"] = status.encode() if status in _STATUSES else HealthStatus.WARNING.value.encode()
    check = from_consul(Check, fields)
    if check.definition.h2ping:
        check = replace(check, definition=replace(check.definition, h2ping_plaintext=fields[b"Definition"].get(b"H2PingUseTLS") is False))
    return [check] if status in _STATUSES else [check, finding(check, f"its status {status} is changed to warning", is_kept=True)]


def _coordinates(value: Any) -> list[Record | Finding]:
    """Converts a list of coordinates. An unreadable list is dropped without a finding, because Consul ignores it too."""
    try:
        return [CoordinateUpdate(text(each[b"Node"]), from_consul(Coordinate, each[b"Coord"])) for each in value]
    except TypeError, KeyError, InvalidField:
        return []


def _bootstrap(fields: dict[bytes, Any]) -> list[Record | Finding]:
    bootstrap = from_consul(Bootstrap, fields)
    return [replace(bootstrap, create_index=bootstrap.create_index or bootstrap.modify_index)]


def _history(data: Any) -> Record:
    with suppress(Conflict, TypeError):
        frame = decode_frame(data)
        if (kind := frame.WhichOneof("content")) in ("history_prefix", "past_change", "link"):
            return from_frame(frame, kind)
    raise InvalidField(HISTORY.decode())


def _token(fields: dict[bytes, Any]) -> list[Record | Finding]:
    token = from_consul(Token, fields)
    if fields.get(b"Type") == b"management" and not token.policies:
        return [replace(token, policies=(Link(MANAGEMENT_POLICY),))]
    if fields.get(b"Rules"):
        return [token, finding(token, "its legacy rules are dropped; attach a policy with these rules", is_kept=True)]
    return [token]


def _query(fields: dict[bytes, Any]) -> list[Record | Finding]:
    query, service_query = from_consul(PreparedQuery, fields), fields.get(b"Service") or {}
    if service_query.get(b"Peer"):
        return [finding(query, f"it queries the peer {text(service_query[b'Peer'])}")]
    failover = query.service.failover
    if all(failover.targets):
        return [query]
    query = replace(query, service=replace(query.service, failover=replace(failover, targets=tuple(filter(None, failover.targets)))))
    return [query, finding(query, "failover targets other than datacenters are dropped", is_kept=True)]


def _kind_and_name(number: int, fields: dict[bytes, Any]) -> tuple[str, str]:
    """Returns the kind and the name of an unconverted record, for a finding."""
    if number != Type.REGISTRATION:
        names = (text(fields.get(name)) for name in (b"AccessorID", b"Key", b"Name", b"ID"))
        return KINDS[_RECORD_CLASSES[number]].singular if number in _RECORD_CLASSES else f"record of type {number}", shown(
            next(filter(None, names), "")
        )
    node = text(fields.get(b"Node"))
    for kind, name in ((b"Service", b"ID"), (b"Check", b"CheckID")):
        if isinstance(part := fields.get(kind), dict):
            return kind.decode().lower(), shown(f"{node}/{text(part.get(name))}")
    return "node", shown(node)


def _unsupported(number: int, value: Any) -> list[Record | Finding]:
    """Returns the finding for a record type that rostra does not store."""
    fields = value if isinstance(value, dict) else {}
    if number == Type.CHUNKS:  # parts of a write that was not finished
        return []
    if number == Type.INTENTION:
        return [Finding("intention", shown(f"{text(fields.get(b'SourceName'))} => {text(fields.get(b'DestinationName'))}"), _NO_MESH)]
    if number == Type.CONFIG_ENTRY:
        return [Finding("configuration entry", _entry_name(value), _NO_MESH)]
    if number == Type.SYSTEM_METADATA:  # since Consul 1.9. The value is not shown, because server-management-token is a secret
        return [Finding("system metadata", shown(text(fields.get(b"Key"))), "only Consul's servers need it", is_internal=True)]
    if number == Type.FEATURE_GATES:  # since Consul 2.1
        return [Finding("feature gate state", "", "only Consul's servers need it", is_internal=True)]
    if number in _MESH_INTERNAL_TYPES:
        return [Finding(f"mesh's {_MESH_INTERNAL_TYPES[number]}", "", _NO_MESH, is_internal=True)]
    # The ID is not shown, because the ID of a token from before Consul 1.4 is its secret.
    return [Finding(f"record of type {number}", shown(text(fields.get(b"Name") or fields.get(b"Key"))), "unknown record type")]


def _entry_name(value: Any) -> str:
    """Returns ``KIND/NAME`` for a configuration entry. The entry is a string with two msgpack values: the kind, and the request that would
    write it."""
    try:
        scanner = msgpack.Unpacker(max_buffer_size=MAX_RECORD_BYTES)
        scanner.feed(value)
        scanner.skip()
        kind, request = _unpacked(value[: scanner.tell()]), _unpacked(value[scanner.tell() :])
        return shown(f"{text(kind)}/{text(request[b'Entry'][b'Name'])}")
    except msgpack.UnpackException, ValueError, TypeError, KeyError:
        return ""
