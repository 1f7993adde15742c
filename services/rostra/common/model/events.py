"""A user event, and its encoding in a Serf user event. Consul and rostra agents in one pool read each other's events.

Consul's events are Serf user events whose name starts with ``consul:event:`` and whose payload is a msgpack map. Serf's own events have
other names.
"""

import re
from typing import Any, Final

import msgpack
from msgspec import Struct

from rostra.errors import BadRequest

PREFIX: Final = "consul:event:"
VERSION: Final = 1
EVENT_BYTES: Final = 512
"""Serf's limit on the name and the payload of a user event together, and on the whole message."""
RECEIVED_BYTES: Final = 9 * 1024
"""Largest payload of a received event. A Serf agent can be configured to send events of this size."""
_MESSAGE_BYTES: Final = 30
"""The minimum overhead that Serf's message adds to the name and the payload."""

_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE | re.ASCII)
_KEYS: Final = {"ID": "id", "n": "name", "nf": "node_filter", "p": "payload", "sf": "service_filter", "tf": "tag_filter", "v": "version"}
"""Maps each key of the msgpack map, in Consul's order, to its field in ``Event``."""


class Event(Struct, frozen=True):
    """A user event. ``id`` is a UUID. The filters are regular expressions (``rostra.common.filters.events``); an empty one matches
    everything. ``ltime`` is the Lamport time, which is 0 until the event is sent."""

    id: str
    name: str
    payload: bytes = b""
    node_filter: str = ""
    service_filter: str = ""
    tag_filter: str = ""
    version: int = VERSION
    ltime: int = 0


def is_event_id(text: str) -> bool:
    return _ID.fullmatch(text) is not None


def encode_event(event: Event) -> tuple[str, bytes]:
    """Returns the name and payload of the Serf user event. Raises ``BadRequest`` with Consul's text if they are too large."""
    fields = {key: getattr(event, field) for key, field in _KEYS.items()}
    payload: bytes = msgpack.packb({key: value for key, value in fields.items() if value})
    name = PREFIX + event.name
    size = len(name.encode()) + len(payload)
    if size > EVENT_BYTES:
        raise BadRequest(f"user event exceeds configured limit of {EVENT_BYTES} bytes before encoding", field="payload")
    if size + _MESSAGE_BYTES > EVENT_BYTES:
        raise BadRequest(f"encoded user event exceeds configured limit of {EVENT_BYTES} bytes after encoding", field="payload")
    return name, payload


def decode_event(payload: bytes, ltime: int) -> Event:
    """Decodes the payload of a Serf user event. Raises ``ValueError`` if it is not a Consul event.

    Accepts the raw type of the old msgpack specification, and keys from newer versions. As in Consul, the event's name is taken from the
    payload, not from the Serf event.
    """
    if len(payload) > RECEIVED_BYTES:
        raise ValueError(f"more than {RECEIVED_BYTES} bytes")
    try:
        fields = msgpack.unpackb(payload, raw=True, strict_map_key=False)
    except (ValueError, TypeError, RecursionError, msgpack.UnpackException) as error:
        raise ValueError(f"invalid msgpack: {type(error).__name__}") from None
    if not isinstance(fields, dict):
        raise ValueError("not a map")
    found: dict[str, Any] = {field: fields[key.encode()] for key, field in _KEYS.items() if key.encode() in fields}
    version, data = found.pop("version", VERSION), found.pop("payload", None) or b""
    if not isinstance(version, int) or not 0 <= version < 1 << 32 or not all(isinstance(value, bytes) for value in (data, *found.values())):
        raise ValueError("a field has the wrong type")
    texts = {field: value.decode(errors="replace") for field, value in found.items()}
    if not is_event_id(texts.get("id", "")) or not texts.get("name"):
        raise ValueError("missing UUID or name")
    return Event(**texts, payload=data, version=version, ltime=ltime)
