"""Tags in the meta of a member (gossip-wire section 12.1): the byte ``ff`` and a map. Before Serf protocol 3, meta was only the role."""

from collections.abc import Mapping
from typing import Final

from rostra.errors import BadRequest
from rostra.gossip.wire import limits, msgpack
from rostra.gossip.wire.errors import WireError
from rostra.gossip.wire.records import text

_MAGIC: Final = b"\xff"


def encode_tags(tags: Mapping[str, str]) -> bytes:
    meta = _MAGIC + msgpack.encode(dict(tags))
    if len(meta) > limits.META_BYTES:
        raise BadRequest(f"encoded tags are {len(meta)} bytes, which exceeds the limit of {limits.META_BYTES}", field="tags")
    return meta


def decode_tags(meta: bytes) -> dict[str, str]:
    """Decodes the tags of a member. An invalid meta gives no tags, so that the member is still accepted."""
    if not meta.startswith(_MAGIC):
        return {"role": meta.decode(errors="replace")}
    try:
        return {text(key): text(value) for key, value in msgpack.decode_map(meta[1:]).items()}
    except WireError:
        return {}


def same_id(meta: bytes, other: bytes) -> bool:
    """Whether both have the same tag ``id``: the node ID, stored in the data directory. Consul's and rostra's agents send this tag."""
    node_id = decode_tags(meta).get("id", "")
    return node_id != "" and node_id == decode_tags(other).get("id")
