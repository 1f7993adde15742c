"""The KV store's records, operations and transactions (https://developer.hashicorp.com/consul/api-docs/kv).

Keys are bytes, because a key need not be valid text, and bytes sort as Consul sorts keys. Topic names are strings, so there each byte
becomes one character (``key_text`` and ``key_bytes``).
"""

import codecs
import enum
import posixpath
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import Check, Node, Service

MAX_VALUE_BYTES: Final = 8 << 20
"""The largest value of a key, regardless of ``limits.kv_max_value_size``."""
SMALL_VALUE_BYTES: Final = 512 * 1024
"""The default of that setting."""
SMALL_COMMAND_BYTES: Final = (1 << 20) - 16 * 1024
"""The largest encoded command, not counting its KV values."""
MAX_COMMAND_BYTES: Final = MAX_VALUE_BYTES + SMALL_COMMAND_BYTES
"""The largest encoded command."""


class KeyValue(Struct, frozen=True, gc=False):
    """A key with its value. ``session`` is the session that holds its lock, or empty. ``lock_index`` counts the acquisitions, and never
    decreases while the key exists."""

    key: bytes
    value: bytes = b""
    flags: int = 0
    session: str = ""
    lock_index: int = 0
    create_index: int = 0
    modify_index: int = 0


class KeyVerb(enum.Enum):
    """What an operation does with a key. The value is Consul's word in transactions."""

    SET = "set"
    CAS = "cas"
    LOCK = "lock"
    UNLOCK = "unlock"
    GET = "get"
    GET_OR_EMPTY = "get-or-empty"
    GET_TREE = "get-tree"
    CHECK_INDEX = "check-index"
    CHECK_SESSION = "check-session"
    CHECK_NOT_EXISTS = "check-not-exists"
    DELETE = "delete"
    DELETE_TREE = "delete-tree"
    DELETE_CAS = "delete-cas"

    __hash__ = object.__hash__  # Enum's own is a function in Python, and each write needs it several times

    @property
    def writes(self) -> bool:
        """Whether the verb can change a key."""
        return self in _WRITING


_WRITING: Final = frozenset(
    {KeyVerb.SET, KeyVerb.CAS, KeyVerb.LOCK, KeyVerb.UNLOCK, KeyVerb.DELETE, KeyVerb.DELETE_TREE, KeyVerb.DELETE_CAS}
)


class KeyOperation(Struct, frozen=True):
    """One operation on a key or prefix. ``index`` is the modify index that the verb compares. Outside a transaction, it must be a write."""

    verb: KeyVerb
    key: bytes
    value: bytes = b""
    flags: int = 0
    index: int = 0
    session: str = ""


class CatalogVerb(enum.Enum):
    """What an operation of a transaction does with a node, service or check."""

    SET = "set"
    CAS = "cas"
    GET = "get"
    DELETE = "delete"
    DELETE_CAS = "delete-cas"

    @property
    def writes(self) -> bool:
        """Whether the verb can change a record."""
        return self is not CatalogVerb.GET


class NodeOperation(Struct, frozen=True):
    """An operation on a node. ``cas`` and ``delete-cas`` compare the modify index in the record."""

    verb: CatalogVerb
    node: Node
    name_first: bool = False
    """Whether the node is looked up by name before it is looked up by ID. The catalog sets it when it proposes the operation."""


class ServiceOperation(Struct, frozen=True):
    """An operation on a service of ``node``."""

    verb: CatalogVerb
    node: str
    service: Service


class CheckOperation(Struct, frozen=True):
    """An operation on a check."""

    verb: CatalogVerb
    check: Check


type Operation = KeyOperation | NodeOperation | ServiceOperation | CheckOperation


class Transaction(Struct, frozen=True):
    """Several operations that take effect together, or not at all. Each sees the effect of the earlier ones."""

    operations: tuple[Operation, ...]


class OperationError(Struct, frozen=True):
    """The error of the operation at this position in the transaction."""

    operation: int
    message: str


class TransactionResult(Struct, frozen=True):
    """The records that the operations returned, or the errors of a transaction that changed nothing."""

    results: tuple[KeyValue | Node | Service | Check, ...] = ()
    errors: tuple[OperationError, ...] = ()


def key_text(key: bytes) -> str:
    """Converts a key or prefix to the string that names its topic or topic entry. The string sorts like the key."""
    return key.decode("latin-1")


def normalized_key(key: bytes) -> bytes:
    """Returns the key or prefix without a leading slash, and without empty, ``.`` and ``..`` segments. A trailing slash stays. Returns
    ``key`` itself if ``..`` leads above the root, or if nothing but a ``.`` would remain."""
    if b"//" not in key and b"/." not in key and not key.startswith((b"/", b".")):
        return key
    name, is_prefix = posixpath.normpath(key.lstrip(b"/")), key.endswith(b"/")
    if name == b".":
        return b"" if is_prefix else key
    if name == b".." or name.startswith(b"../"):
        return key
    return name + b"/" if is_prefix else name


def rule_name(key: bytes) -> str:
    """Converts a key or prefix to the name that ACL rules match."""
    return key.decode(errors="surrogateescape")


def key_bytes(text: str) -> bytes:
    """The reverse of ``key_text``."""
    return text.encode("latin-1")


def rule_prefix(prefix: bytes) -> str:
    """Converts a prefix to the name that ACL rules match, for checks on all keys that start with it. An incomplete character at its end is
    dropped, because keys with the whole character also start with the prefix."""
    return codecs.utf_8_decode(prefix, "surrogateescape", False)[0]
