"""Serf's messages. They are sent as memberlist user messages, as push-pull state and as query payloads (gossip-wire section 12). A
*push-pull* is the exchange of the full state between two members over TCP. An *intent* announces that a member joins or leaves. Each
``ltime`` is a Lamport time. A ``Record`` converts between a struct and its msgpack map. Long decodings are generators (``CooperativeTask``)
that yield the cost of each step, so that the caller can pause between steps."""

import enum
from collections.abc import Collection, Mapping
from typing import Any, Final

import msgspec

from rostra.gossip.wire import limits, msgpack
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.records import (
    Field,
    Record,
    array_of,
    boolean,
    int64,
    name,
    nil_when_empty,
    octets,
    text,
    uint8,
    uint16,
    uint32,
    uint64,
)
from rostra.gossip.wire.work_queue import CooperativeTask, groups


class SerfType(enum.IntEnum):
    """The first byte of a Serf message."""

    LEAVE = 0
    JOIN = 1
    PUSH_PULL = 2
    USER_EVENT = 3
    QUERY = 4
    QUERY_RESPONSE = 5
    CONFLICT_RESPONSE = 6
    KEY_REQUEST = 7
    KEY_RESPONSE = 8
    RELAY = 9


class QueryFlag(enum.IntFlag):
    """On a query, ``ACK`` requests an ack, and ``NO_BROADCAST`` forbids gossiping the query on. On a response, ``ACK`` marks an ack."""

    ACK = 1
    NO_BROADCAST = 2


class JoinIntent(msgspec.Struct, frozen=True, kw_only=True):
    ltime: int
    node: str


class LeaveIntent(msgspec.Struct, frozen=True, kw_only=True):
    ltime: int
    node: str
    prune: bool = False
    """Whether the member is to be removed from the member list, instead of being listed as left."""


class UserEvent(msgspec.Struct, frozen=True, kw_only=True):
    ltime: int
    name: str
    payload: bytes
    coalesce: bool = False


class Query(msgspec.Struct, frozen=True, kw_only=True):
    ltime: int
    query_id: int
    ip: bytes
    port: int
    source_node: str
    filters: tuple[bytes, ...]
    flags: int
    relay_factor: int
    timeout_ns: int
    name: str
    payload: bytes


class QueryResponse(msgspec.Struct, frozen=True, kw_only=True):
    ltime: int
    query_id: int
    responder: str
    flags: int
    payload: bytes = b""


class Relay(msgspec.Struct, frozen=True, kw_only=True):
    """Requests that the receiver forwards ``message`` (an encoded Serf message) unchanged to the destination."""

    ip: bytes
    port: int
    node: str
    message: bytes


class KeyRequest(msgspec.Struct, frozen=True, kw_only=True):
    key: bytes = b""


class KeyResponse(msgspec.Struct, frozen=True, kw_only=True):
    """The response to a key query. Keys are in base64."""

    result: bool
    message: str = ""
    keys: tuple[str, ...] = ()
    primary_key: str = ""


class ConflictResponse(msgspec.Struct, frozen=True, kw_only=True):
    """The member that the sender knows under the contested name."""

    name: str
    ip: bytes
    port: int
    tags: Mapping[str, str]
    status: int
    protocol_min: int = 1
    protocol_max: int = 5
    protocol_current: int = 2
    delegate_min: int = 2
    delegate_max: int = 5
    delegate_current: int = 4


class PastEvents(msgspec.Struct, frozen=True):
    """The user events of one Lamport time, each with name and payload. A push-pull does not transmit ``coalesce``."""

    ltime: int
    events: tuple[tuple[str, bytes], ...]


class SerfState(msgspec.Struct, frozen=True, kw_only=True):
    """Serf's part of a push-pull. ``ltime``, ``event_ltime`` and ``query_ltime`` are the sender's three Lamport clocks. ``status_ltimes``
    has the Lamport time of each member's last intent."""

    ltime: int
    status_ltimes: Mapping[str, int]
    left_members: tuple[str, ...]
    event_ltime: int
    events: tuple[PastEvents | None, ...]
    query_ltime: int


type SerfMessage = JoinIntent | LeaveIntent | UserEvent | Query | QueryResponse | Relay
type QueryPayload = KeyRequest | KeyResponse | ConflictResponse

_LTIME: Final = Field("LTime", uint64)
_ID: Final = Field("ID", uint32)


def _tags(value: object) -> dict[str, str]:
    return {} if value is None else {text(key): text(content) for key, content in msgpack.as_map(value).items()}


_RECORDS: Final[dict[int, Record[Any]]] = {
    SerfType.LEAVE: Record(LeaveIntent, ltime=_LTIME, node=Field("Node", name), prune=Field("Prune", boolean)),
    SerfType.JOIN: Record(JoinIntent, ltime=_LTIME, node=Field("Node", name)),
    SerfType.USER_EVENT: Record(
        UserEvent, ltime=_LTIME, name=Field("Name", text), payload=Field("Payload", octets, nil_when_empty), coalesce=Field("CC", boolean)
    ),
    SerfType.QUERY: Record(
        Query,
        ltime=_LTIME,
        query_id=_ID,
        ip=Field("Addr", octets),
        port=Field("Port", uint16),
        source_node=Field("SourceNode", name),
        filters=Field("Filters", array_of(octets), nil_when_empty),
        flags=Field("Flags", uint32),
        relay_factor=Field("RelayFactor", uint8),
        timeout_ns=Field("Timeout", int64),
        name=Field("Name", text),
        payload=Field("Payload", octets, nil_when_empty),
    ),
    SerfType.QUERY_RESPONSE: Record(
        QueryResponse,
        ltime=_LTIME,
        query_id=_ID,
        responder=Field("From", name),
        flags=Field("Flags", uint32),
        payload=Field("Payload", octets, nil_when_empty),
    ),
    SerfType.KEY_REQUEST: Record(KeyRequest, key=Field("Key", octets, nil_when_empty)),
    SerfType.KEY_RESPONSE: Record(
        KeyResponse,
        result=Field("Result", boolean),
        message=Field("Message", text),
        keys=Field("Keys", array_of(text), nil_when_empty),
        primary_key=Field("PrimaryKey", text),
    ),
    SerfType.CONFLICT_RESPONSE: Record(
        ConflictResponse,
        name=Field("Name", name),
        ip=Field("Addr", octets),
        port=Field("Port", uint16),
        tags=Field("Tags", _tags),
        status=Field("Status", int64),
        protocol_min=Field("ProtocolMin", uint8),
        protocol_max=Field("ProtocolMax", uint8),
        protocol_current=Field("ProtocolCur", uint8),
        delegate_min=Field("DelegateMin", uint8),
        delegate_max=Field("DelegateMax", uint8),
        delegate_current=Field("DelegateCur", uint8),
    ),
}

_TYPES: Final[dict[type, SerfType]] = {
    LeaveIntent: SerfType.LEAVE,
    JoinIntent: SerfType.JOIN,
    UserEvent: SerfType.USER_EVENT,
    Query: SerfType.QUERY,
    QueryResponse: SerfType.QUERY_RESPONSE,
    KeyRequest: SerfType.KEY_REQUEST,
    KeyResponse: SerfType.KEY_RESPONSE,
    ConflictResponse: SerfType.CONFLICT_RESPONSE,
}

_GOSSIPED: Final = (SerfType.LEAVE, SerfType.JOIN, SerfType.USER_EVENT, SerfType.QUERY, SerfType.QUERY_RESPONSE)
_IN_QUERIES: Final = (SerfType.KEY_REQUEST, SerfType.KEY_RESPONSE, SerfType.CONFLICT_RESPONSE)


def encode_serf(message: SerfMessage | QueryPayload) -> bytes:
    if isinstance(message, Relay):
        header = {"DestAddr": {"IP": message.ip, "Port": message.port, "Zone": ""}, "DestName": message.node}
        return bytes((SerfType.RELAY,)) + msgpack.encode(header) + message.message
    kind = _TYPES[type(message)]
    return bytes((kind,)) + _RECORDS[kind].encode(message)


def decode_serf(data: bytes) -> SerfMessage:
    """Decodes the payload of a memberlist user message."""
    if data[:1] == bytes((SerfType.RELAY,)):
        return _decode_relay(data[1:])
    message: SerfMessage = _decode(data, _GOSSIPED)
    return message


def decode_query_payload(data: bytes) -> QueryPayload:
    """Decodes the payload of an internal query or of a response to one."""
    payload: QueryPayload = _decode(data, _IN_QUERIES)
    return payload


def _decode(data: bytes, allowed: tuple[SerfType, ...]) -> Any:
    if not data:
        raise WireError(Reason.EMPTY, "serf message")
    if data[0] not in allowed:
        raise WireError(Reason.UNKNOWN_TYPE, f"serf {data[0]}")
    return _RECORDS[data[0]].decode(data[1:])


def _decode_relay(data: bytes) -> Relay:
    reader = msgpack.Reader.of(data)
    try:
        header = reader.map()
    except msgpack.NeedMore:
        raise WireError(Reason.TRUNCATED, "relay") from None
    destination = msgpack.as_map(header.get(b"DestAddr"))
    return Relay(
        ip=octets(destination.get(b"IP")), port=uint16(destination.get(b"Port")), node=name(header.get(b"DestName")), message=reader.rest()
    )


def encode_status_ltime(node: str, ltime: int) -> bytes:
    """Encodes one entry of ``StatusLTimes``."""
    return msgpack.encode(node) + msgpack.encode(ltime)


def encode_serf_state(state: SerfState, status_ltimes: Collection[bytes] | None = None) -> bytes:
    """Encodes Serf's part of a push-pull. If ``status_ltimes`` is given, these encoded entries replace the status times in ``state``."""
    if status_ltimes is None:
        status_ltimes = [encode_status_ltime(node, ltime) for node, ltime in state.status_ltimes.items()]
    events = [
        past and {"Events": [{"Name": event, "Payload": payload or None} for event, payload in past.events], "LTime": past.ltime}
        for past in state.events
    ]
    body = {
        "EventLTime": state.event_ltime,
        "Events": events,
        "LTime": state.ltime,
        "LeftMembers": state.left_members,
        "QueryLTime": state.query_ltime,
    }
    parts = [msgpack.encode(part) for pair in body.items() for part in pair]
    counts = msgpack.map_header(len(body) + 1), msgpack.encode("StatusLTimes"), msgpack.map_header(len(status_ltimes))
    return b"".join([bytes((SerfType.PUSH_PULL,)), counts[0], *parts, *counts[1:], *status_ltimes])


def serf_state_steps(data: bytes) -> CooperativeTask[SerfState]:
    """Decodes Serf's part of a push-pull, in steps. The lists grow with the pool, so they are read entry by entry and have their own
    limits."""
    if data[:1] != bytes((SerfType.PUSH_PULL,)):
        raise WireError(Reason.UNKNOWN_TYPE, "serf state")
    reader = msgpack.Reader.of(data[1:])
    try:
        return (yield from _read_serf_state(reader))
    except msgpack.NeedMore:
        raise WireError(Reason.TRUNCATED, "serf state") from None


def _read_serf_state(reader: msgpack.Reader) -> CooperativeTask[SerfState]:
    clocks: dict[object, int] = {}
    status_ltimes: dict[str, int] = {}
    left_members: list[str] = []
    events: list[PastEvents | None] = []
    room = limits.PAST_EVENTS
    for _ in range(reader.map_pairs(limits.COLLECTION_ITEMS)):
        match reader.value():
            case b"StatusLTimes":
                for count in groups(reader.map_pairs(limits.PUSH_PULL_ROWS)):
                    for _ in range(count):
                        node, ltime = reader.value(), uint64(reader.value())
                        if (readable := _readable(node)) is not None:
                            status_ltimes[readable] = ltime
                    yield count
            case b"LeftMembers":
                for count in groups(reader.array_items(limits.PUSH_PULL_ROWS)):
                    names = [_readable(reader.value()) for _ in range(count)]
                    left_members += [node for node in names if node is not None]
                    yield count
            case b"Events":
                for _ in range(reader.array_items(limits.PAST_EVENTS)):
                    events.append(past := (yield from _read_past_events(reader, room)))
                    room -= len(past.events) if past is not None else 0
                    yield 1
            case (b"LTime" | b"EventLTime" | b"QueryLTime") as key:
                clocks[key] = uint64(reader.value())
            case _:
                reader.value()
    return SerfState(
        ltime=clocks.get(b"LTime", 0),
        status_ltimes=status_ltimes,
        left_members=tuple(left_members),
        event_ltime=clocks.get(b"EventLTime", 0),
        events=tuple(events),
        query_ltime=clocks.get(b"QueryLTime", 0),
    )


def _readable(value: object) -> str | None:
    """Returns the node name, or None if it is invalid, so that one invalid member does not prevent the others from being read."""
    try:
        return name(value)
    except WireError:
        return None


def _read_past_events(reader: msgpack.Reader, room: int) -> CooperativeTask[PastEvents | None]:
    """Reads the events of one Lamport time. There may be many; only the first ``room`` events are kept."""
    ltime = 0
    events: list[tuple[str, bytes]] = []
    pairs = reader.map_pairs(limits.COLLECTION_ITEMS)
    for _ in range(pairs):
        match reader.value():
            case b"Events":
                for count in groups(reader.array_items(limits.USER_STATE_BYTES)):
                    group = [msgpack.as_map(reader.value()) for _ in range(count)]
                    events += [(text(event.get(b"Name")), octets(event.get(b"Payload"))) for event in group[: room - len(events)]]
                    yield count
            case b"LTime":
                ltime = uint64(reader.value())
            case _:
                reader.value()
    return PastEvents(ltime, tuple(events)) if pairs else None


def encode_empty_conflict_response() -> bytes:
    """Encodes the conflict response of a member that knows no member with the contested name."""
    return bytes((SerfType.CONFLICT_RESPONSE,)) + msgpack.encode(None)
