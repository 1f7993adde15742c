"""Encodes and decodes catalog records as frames: length-prefixed ``StateFrame`` messages. rostra's own backups, the log's snapshots and
restores all use this format. No I/O."""

import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from google.protobuf.message import DecodeError
from msgspec.structs import astuple, replace

from rostra.common.backup.records import Record, ServiceOnNode
from rostra.common.model import key_history, proto, proto_access, proto_keys, proto_queries
from rostra.common.model.access import AuthMethod, BindingRule, Bootstrap, Policy, Role, Token
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import Check, Node
from rostra.common.model.keys import MAX_VALUE_BYTES, KeyValue
from rostra.common.model.links import ClusterLink, link_from_proto, link_to_proto
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session
from rostra.errors import Conflict
from rostra.v1 import catalog_pb2, command_pb2

MAX_FRAME_SIZE: Final = MAX_VALUE_BYTES + 4 * 1024 * 1024
"""The largest valid frame. A record comes from one command, and a check also carries the tags of its service."""
LENGTH: Final = struct.Struct(">I")

_BATCH_FIELDS: Final = ("keys", "values", "flags", "sessions", "lock_indexes", "create_indexes", "modify_indexes")
"""The columns of a ``KeyBatch``, in the order of the fields of ``KeyValue``."""


def _check_to_proto(check: Check) -> catalog_pb2.Check:
    message = proto.check_to_proto(check)
    message.status_since_ns = check.status_since_ns
    return message


_FRAMES: Final[Mapping[str, tuple[type, Callable[[Any], Any], Callable[[Any], Record]]]] = {
    "node": (Node, proto.node_to_proto, proto.node_from_proto),
    "service": (
        ServiceOnNode,
        lambda record: command_pb2.ServiceRecord(node=record.node, service=proto.service_to_proto(record.service)),
        lambda message: ServiceOnNode(message.node, proto.service_from_proto(message.service)),
    ),
    "check": (Check, _check_to_proto, lambda message: replace(proto.check_from_proto(message), status_since_ns=message.status_since_ns)),
    "session": (Session, proto_keys.session_to_proto, proto_keys.session_from_proto),
    "key": (KeyValue, proto_keys.key_value_to_proto, proto_keys.key_value_from_proto),
    "policy": (Policy, proto_access.policy_to_proto, proto_access.policy_from_proto),
    "role": (Role, proto_access.role_to_proto, proto_access.role_from_proto),
    "auth_method": (AuthMethod, proto_access.auth_method_to_proto, proto_access.auth_method_from_proto),
    "binding_rule": (BindingRule, proto_access.binding_rule_to_proto, proto_access.binding_rule_from_proto),
    "token": (Token, proto_access.token_to_proto, proto_access.token_from_proto),
    "access_bootstrap": (Bootstrap, proto_access.bootstrap_to_proto, proto_access.bootstrap_from_proto),
    "query": (PreparedQuery, proto_queries.query_to_proto, proto_queries.query_from_proto),
    "history_prefix": (key_history.HistoryPrefix, key_history.prefix_to_proto, key_history.prefix_from_proto),
    "past_change": (key_history.PastChange, key_history.past_to_proto, key_history.past_from_proto),
    "link": (ClusterLink, link_to_proto, link_from_proto),
    "autopilot": (AutopilotConfiguration, proto.autopilot_to_proto, proto.autopilot_from_proto),
}
_OF_TYPE: Final = {kind: (name, to_proto) for name, (kind, to_proto, _) in _FRAMES.items()}
FRAME_KINDS: Final = tuple(_FRAMES)
"""The kinds of frames in the order in which a backup has them. A reader thus always finds a node before its services and checks."""


def to_frame(record: Record) -> command_pb2.StateFrame:
    """Returns the frame for a record of one of the kinds in ``FRAME_KINDS``."""
    name, to_proto = _OF_TYPE[type(record)]
    return command_pb2.StateFrame(**{name: to_proto(record)})


def from_frame(frame: command_pb2.StateFrame, kind: str) -> Record:
    """Returns the record in a frame. ``kind`` is the frame's kind, one of ``FRAME_KINDS``."""
    return _FRAMES[kind][2](getattr(frame, kind))


def to_batch(keys: Sequence[KeyValue]) -> command_pb2.StateFrame:
    """Returns a single frame for all keys. There must be at least one."""
    frame = command_pb2.StateFrame()
    for name, column in zip(_BATCH_FIELDS, zip(*map(astuple, keys), strict=True), strict=True):
        getattr(frame.key_batch, name).extend(column)
    return frame


def from_batch(batch: command_pb2.KeyBatch) -> list[KeyValue]:
    """Returns the keys of a batch. Raises ``Conflict``."""
    columns = [getattr(batch, name)[:] for name in _BATCH_FIELDS]
    if len(set(map(len, columns))) != 1:
        raise Conflict("the catalog's snapshot has a batch of keys whose lists differ in length")
    return list(map(KeyValue, *columns, strict=True))


def decode_keys(frames: Iterable[bytes]) -> list[KeyValue] | None:
    """Returns the key in each frame, or None if any frame is corrupt or of another kind. Reusing one message saves its allocation."""
    frame = command_pb2.StateFrame()
    parse, keys = frame.ParseFromString, []
    try:
        for data in frames:
            parse(data)
            key = frame.key
            if not (name := key.key):
                return None
            keys.append(KeyValue(name, key.value, key.flags, key.session, key.lock_index, key.create_index, key.modify_index))
    except DecodeError:
        return None
    return keys


def encode_frame(frame: command_pb2.StateFrame) -> bytes:
    """Encodes a frame with its length before it."""
    data = frame.SerializeToString(deterministic=True)
    return LENGTH.pack(len(data)) + data


class FrameReader:
    """Splits a stream of bytes into frames. Raises ``Conflict`` for an invalid frame."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    @property
    def is_empty(self) -> bool:
        """Whether no part of a frame is left."""
        return not self._buffer

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def take(self, limit: int) -> list[bytes]:
        """Returns up to ``limit`` complete frames, without their length prefixes."""
        frames: list[bytes] = []
        offset, size, head, length_at = 0, len(self._buffer), LENGTH.size, LENGTH.unpack_from
        with memoryview(self._buffer) as buffer:
            for _ in range(limit):
                start = offset + head
                if start > size:
                    break
                (length,) = length_at(buffer, offset)
                if length > MAX_FRAME_SIZE:
                    raise Conflict(f"the catalog's snapshot has a frame of {length} bytes")
                if start + length > size:
                    break
                offset = start + length
                frames.append(buffer[start:offset].tobytes())
        del self._buffer[:offset]
        return frames


def decode_frame(data: bytes) -> command_pb2.StateFrame:
    """Decodes a frame. Raises ``Conflict`` for invalid bytes."""
    try:
        return command_pb2.StateFrame.FromString(data)
    except DecodeError:
        raise Conflict("the catalog's snapshot has a frame that cannot be decoded") from None
