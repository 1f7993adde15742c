"""Key history, which keeps earlier versions of the keys below chosen prefixes: its records and its command, with their protobuf conversions
and limits.

History is disabled by default, because Vault and locks write constantly, and a deleted secret must not be retained. Each change stores the
key's *previous* state, so enabling history copies no key.

Consul ignores the history when it restores a backup.
"""

from typing import Final

from msgspec import Struct
from msgspec.structs import asdict

from rostra.common.model.keys import KeyValue
from rostra.errors import BadRequest
from rostra.v1 import command_pb2, common_pb2, keys_pb2

HISTORY_LEVEL: Final = 4
"""The version of the command format that all servers must understand before key history is used."""
DEFAULT_KEEP: Final = 20
MAX_KEEP: Final = 1000
MAX_VERSIONS: Final = 1000
"""The maximum number of versions in a response."""
MAX_PREFIX_BYTES: Final = 1024
NUMBER_BYTES: Final = 8


class HistoryChange(Struct, frozen=True):
    """Enables or disables the history for a prefix, or purges the history of a key. ``keep`` is the number of versions to keep of each
    key."""

    verb: keys_pb2.HistoryVerb.ValueType
    key: bytes
    keep: int = 0


class HistoryPrefix(Struct, frozen=True):
    """A prefix whose keys have a history. The sequence number of a change is its log index plus ``base``, which is the same for all
    prefixes. Changes with numbers up to ``base`` came from a backup."""

    prefix: bytes
    keep: int
    """The number of versions that are kept of each key."""
    complete_from: int
    """The log index from which the history is available. ``complete_from_ns`` is the leader's clock at that index."""
    complete_from_ns: int
    base: int = 0
    create_index: int = 0
    modify_index: int = 0


class VersionStamp(Struct, frozen=True, gc=False):
    """When and by whom a version was created. ``author_kind`` is an ``AuthorKind``."""

    index: int
    time_ns: int = 0
    author_kind: int = common_pb2.AUTHOR_KIND_UNKNOWN
    accessor_id: str = ""
    author_name: str = ""
    author_account: str = ""


class PastChange(Struct, frozen=True, gc=False):
    """A change of a key, with the key's record before the change. ``key`` is the sort key from ``sort_key_of``. ``is_first`` is true if the
    versions before it have been dropped."""

    key: bytes
    before: KeyValue | None
    made: VersionStamp
    modify_index: int
    is_first: bool = False
    create_index: int = 0


def escaped(prefix: bytes) -> bytes:
    """Returns the prefix that the sort keys of all keys with this prefix start with."""
    return prefix.replace(b"\0", b"\0\1")


def sort_key_of(key: bytes, number: int) -> bytes:
    """Returns the sort key of a change: bytes that sort by key, and then by sequence number."""
    return escaped(key) + b"\0\0" + number.to_bytes(NUMBER_BYTES)


def key_at(sort_key: bytes) -> bytes:
    return sort_key[: -NUMBER_BYTES - 2].replace(b"\0\1", b"\0")


def number_at(sort_key: bytes) -> int:
    return int.from_bytes(sort_key[-NUMBER_BYTES:])


def check_history_change(change: HistoryChange) -> None:
    if change.verb == keys_pb2.HISTORY_VERB_ENABLE:
        if not 1 <= change.keep <= MAX_KEEP:
            raise BadRequest(f"keep must be between 1 and {MAX_KEEP}", field="keep")
        if len(change.key) > MAX_PREFIX_BYTES:
            raise BadRequest(f"the key history prefix exceeds the limit of {MAX_PREFIX_BYTES} bytes", field="key")
    elif change.verb not in (keys_pb2.HISTORY_VERB_DISABLE, keys_pb2.HISTORY_VERB_PURGE):
        raise BadRequest("verb must be enable, disable or purge", field="verb")
    elif change.verb == keys_pb2.HISTORY_VERB_PURGE and not change.key:
        raise BadRequest("Must provide key", field="key")


def history_change_to_proto(change: HistoryChange) -> keys_pb2.HistoryChange:
    return keys_pb2.HistoryChange(**asdict(change))


def history_change_from_proto(message: keys_pb2.HistoryChange) -> HistoryChange:
    return HistoryChange(message.verb, message.key, message.keep)


def prefix_to_proto(record: HistoryPrefix) -> command_pb2.PrefixRecord:
    return command_pb2.PrefixRecord(**asdict(record))


def prefix_from_proto(message: command_pb2.PrefixRecord) -> HistoryPrefix:
    return HistoryPrefix(*(getattr(message, name) for name in HistoryPrefix.__struct_fields__))


def past_to_proto(change: PastChange) -> command_pb2.PastChange:
    old, made = change.before, keys_pb2.KeyVersion(**asdict(change.made))
    before = None if old is None else keys_pb2.KeyValue(value=old.value, flags=old.flags, modify_index=old.modify_index)
    return command_pb2.PastChange(place=change.key, before=before, made=made, is_first=change.is_first, modify_index=change.modify_index)


def past_from_proto(message: command_pb2.PastChange) -> PastChange:
    old, made = message.before, VersionStamp(*(getattr(message.made, name) for name in VersionStamp.__struct_fields__))
    before = KeyValue(b"", old.value, old.flags, modify_index=old.modify_index) if message.HasField("before") else None
    return PastChange(message.place, before, made, message.modify_index, message.is_first)
