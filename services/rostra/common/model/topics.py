"""Topics: the parts of the catalog that clients can watch, and their entries (docs/architecture.md, "A read")."""

import enum
from typing import Final

from msgspec import Struct, msgpack

from rostra.common.model.access import TokenGrants
from rostra.common.model.catalog import Check, Node, Service, ServiceInstance, ServiceSummary
from rostra.common.model.keys import KeyValue, key_text
from rostra.common.model.sessions import Session

SEPARATOR: Final = "\0"
"""Joins the parts of an entry's key. NUL sorts before all other characters, so keys sort by their parts."""

MAX_NAME: Final = 65_536
"""A longer name is not sent to the server. No name of over 1,024 characters can be registered, but a backup of Consul may have one."""


class TopicKind(enum.IntEnum):
    """The type of a topic. The value is the number in the protobuf enum."""

    NODES = 1
    SERVICES = 2
    SERVICE = 3
    NODE = 4
    CHECKS = 5
    KEY = 6
    KEYS = 7
    SESSIONS = 8
    ACCESS = 9
    QUERIES = 10
    KEY_NAMES = 11
    SESSION = 12
    NODE_SESSIONS = 13
    ADDRESS = 14

    __hash__ = object.__hash__  # faster: Enum's own is a Python function, and each read looks up by topic


KEY_KINDS: Final = frozenset({TopicKind.KEY, TopicKind.KEYS, TopicKind.KEY_NAMES})
SOME_SESSIONS: Final = frozenset({TopicKind.SESSION, TopicKind.NODE_SESSIONS})
SHARED_INDEX: Final = SOME_SESSIONS | {TopicKind.ADDRESS}
"""These topics share the index of a larger topic, so their index can rise although they have not changed."""
KEYS_AND_SESSIONS: Final = KEY_KINDS | SOME_SESSIONS | {TopicKind.SESSIONS}
"""Applications can watch any number of these topics, of any size. They therefore have their own limits, so that they cannot affect
discovery."""
_BEFORE_SEPARATOR: Final = "\u0100"
"""Joins prefix and separator in the name of a topic. No key has this character, because ``key_text`` maps each byte to a character up to
U+00FF."""


class Topic(Struct, frozen=True, gc=False):
    """A watchable part of the catalog.

    Depending on ``kind``, ``name`` is a service, a node, a check state ("any" for all), a key or prefix as ``key_text``, a session, a
    normalized address (``canonical_address``), or the digest of a token's secret. It is empty for lists.

    ``visible_set`` identifies what the reader's token may see, so that tokens with the same read permissions share a view. If it is empty,
    the topic has what everybody may see.
    """

    kind: TopicKind
    name: str = ""
    visible_set: str = ""


NAMED: Final = (TopicKind.SERVICE, TopicKind.NODE, TopicKind.ADDRESS)
"""The kinds of topics that discovery requests by name."""
NO_NAME: Final = SEPARATOR
"""A name that no node and no service has."""

NODES: Final = Topic(TopicKind.NODES)
SERVICES: Final = Topic(TopicKind.SERVICES)
SERVICES_WITH_INSTANCES: Final = Topic(TopicKind.SERVICES, "instances")
"""The same entries as ``SERVICES``, but an entry also changes whenever an instance of its service does. It is a separate topic, because
readers of the plain list need only the names."""
ANY_CHECKS: Final = Topic(TopicKind.CHECKS, "any")
SESSIONS_TOPIC: Final = Topic(TopicKind.SESSIONS)
ACCESS_TOPIC: Final = Topic(TopicKind.ACCESS)
"""A topic without entries, because no reader may see all ACL records. Its index rises whenever one of them changes."""
QUERIES_TOPIC: Final = Topic(TopicKind.QUERIES)
"""A topic without entries, because queries contain tokens. Its index rises whenever a query changes."""

type Value = Node | ServiceSummary | ServiceInstance | Service | Check | KeyValue | Session | TokenGrants


class Entry(Struct, frozen=True, gc=False):
    """One entry of a topic. ``index`` is the log index of its last change that this topic shows. ``value`` is None if it was removed."""

    key: str
    index: int
    value: Value | None


ENTRY_BYTES: Final = 400
"""The memory of an entry without its value: its objects, and its slots in a view."""
_encode: Final = msgpack.Encoder(enc_hook=repr).encode


def weight(entry: Entry) -> int:
    """Estimates how many bytes of memory an entry takes in a view, including its JSON."""
    value = entry.value
    if isinstance(value, KeyValue):
        return ENTRY_BYTES + 3 * len(value.key) + len(value.value) * 7 // 3
    return ENTRY_BYTES + 4 * len(_encode(value))


def token_topic(digest: bytes) -> Topic:
    """Returns the topic with a token's permissions. Its only entry has the empty key."""
    return Topic(TopicKind.ACCESS, digest.hex())


def key_topic(key: bytes) -> Topic:
    """Returns the topic of one key."""
    return Topic(TopicKind.KEY, key_text(key))


def keys_topic(prefix: bytes) -> Topic:
    """Returns the topic of all keys with that prefix."""
    return Topic(TopicKind.KEYS, key_text(prefix))


def key_names_topic(prefix: bytes, separator: bytes) -> Topic:
    """Returns the topic of the names of all keys with that prefix. Each name is cut after the first separator that follows the prefix, if
    there is one."""
    return Topic(TopicKind.KEY_NAMES, f"{key_text(prefix)}{_BEFORE_SEPARATOR}{key_text(separator)}")


def prefix_and_separator(topic: Topic) -> tuple[str, str]:
    """Returns the key or prefix of a KV topic, and its separator, both as ``key_text``."""
    prefix, _, separator = topic.name.partition(_BEFORE_SEPARATOR)
    return prefix, separator


def node_key(name: str) -> str:
    """Returns a node's key in the topic of all nodes. It is in lower case, because names are compared case-insensitively."""
    return name.lower()


def instance_key(node: str, service_id: str) -> str:
    """Returns an instance's key in the topic ``service:NAME``."""
    return f"{node}{SEPARATOR}{service_id}"


def check_key(node: str, check_id: str) -> str:
    """Returns a check's key in the topic ``checks:STATE``."""
    return f"{node}{SEPARATOR}{check_id}"


NODE_ENTRY_KEY: Final = "node"
"""The key of the node itself in the topic ``node:NAME``. Sorted by key, the checks come first, then the node, then the services."""


def node_service_key(service_id: str) -> str:
    """Returns a service's key in the topic ``node:NAME``."""
    return f"service{SEPARATOR}{service_id}"


def node_check_key(check_id: str) -> str:
    """Returns a check's key in the topic ``node:NAME``."""
    return f"check{SEPARATOR}{check_id}"
