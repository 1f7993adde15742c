"""The author of a log command: the token or component that caused it. The author is only recorded; the outcome of a command never depends
on it.

Only the server that receives a write knows its token, so it adds the author to the command, which grows by up to 42 bytes.
"""

import enum
from functools import lru_cache
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.access import ANONYMOUS_TOKEN
from rostra.v1 import command_pb2, common_pb2

AUTHOR_LEVEL: Final = 3
CACHE_SIZE: Final = 256
"""The number of cached authors. The same few authors write again and again."""


class AuthorKind(enum.IntEnum):
    """The kind of an author. The numbers match ``AuthorKind`` in the protobuf contract."""

    UNKNOWN = 1
    ANONYMOUS = 2
    TOKEN = 3
    AGENT = 4
    LEADER = 5
    EXPIRY = 6


class EarlierCheck(Struct, frozen=True, gc=False):
    """A reference to the change of a check in an earlier log entry."""

    index: int
    node: str
    check_id: str


class Author(Struct, frozen=True, gc=False):
    """The author of a command. ``accessor_id`` identifies the token that the server authorized. If ``ordered`` is set, an agent made that
    earlier change on this author's order.

    ``name`` and ``account`` are those of the token when the command was applied. They are not in the log, because each server has the
    token.
    """

    kind: AuthorKind
    accessor_id: str = ""
    ordered: EarlierCheck | None = None
    name: str = ""
    account: str = ""


UNKNOWN: Final = Author(AuthorKind.UNKNOWN)
AGENT: Final = Author(AuthorKind.AGENT)
LEADER: Final = Author(AuthorKind.LEADER)
EXPIRY: Final = Author(AuthorKind.EXPIRY)
_KINDS: Final = {kind.value: kind for kind in AuthorKind}


@lru_cache(CACHE_SIZE)
def client_author(accessor_id: str, is_agent: bool = False) -> Author:
    """Returns the author of a client's write. ``accessor_id`` is empty without access control. ``is_agent`` means that an agent is syncing
    its own node."""
    accessor_id = "" if accessor_id == ANONYMOUS_TOKEN else accessor_id
    return Author(AuthorKind.AGENT if is_agent else AuthorKind.TOKEN if accessor_id else AuthorKind.ANONYMOUS, accessor_id)


@lru_cache(CACHE_SIZE)
def with_token_name(author: Author, name: str, account: str) -> Author:
    """Returns the author with the name and the account of its token."""
    return replace(author, name=name, account=account)


@lru_cache(CACHE_SIZE)
def encode_author(author: Author) -> bytes:
    """Encodes a ``Command`` that has only the author. Appending the result to an encoded command sets that field."""
    message = command_pb2.Author(kind=common_pb2.AuthorKind.ValueType(author.kind), accessor_id=author.accessor_id)
    if (ordered := author.ordered) is not None:
        message.ordered.MergeFrom(command_pb2.EarlierCheck(index=ordered.index, node=ordered.node, check_id=ordered.check_id))
    return command_pb2.Command(author=message).SerializeToString()


def author_from_proto(message: command_pb2.Author) -> Author:
    """Decodes an author. A missing author, or a kind from a newer version, gives ``UNKNOWN``."""
    author = _cached_author(message.kind, message.accessor_id)
    if not message.HasField("ordered"):
        return author
    return Author(author.kind, author.accessor_id, EarlierCheck(message.ordered.index, message.ordered.node, message.ordered.check_id))


@lru_cache(CACHE_SIZE)
def _cached_author(kind: int, accessor_id: str) -> Author:
    return Author(_KINDS[kind], accessor_id) if kind in _KINDS else UNKNOWN
