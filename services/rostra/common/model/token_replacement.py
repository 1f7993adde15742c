"""The replacement of a token by a successor, and the query for what depends on a token (docs/design/access-control.md#replacing-a-token).

An agent stores the secret with which an instance was registered. When that token has ended, the agent presents a *sync secret*, which joins
the old secret and the agent's own. It permits only changes of services and checks on the agent's node, with the successor's permissions.
"""

import enum
from collections.abc import Collection
from typing import Final

from msgspec import Struct

from rostra.common.model.maintenance import notice_for

MAX_REPLACED: Final = 1000
"""The number of earlier secrets that a token remembers."""
USES_NOTICE: Final = "rostra:token-uses"
"""The name of the gossip event that notifies agents to report their tokens."""
USES_WAIT_S: Final = 5.0
"""How long the leader waits for these reports."""
MAX_NOTICE_NODES: Final = 48
NODE_DIGEST_BYTES: Final = 8
_SYNC_PREFIX: Final = "replaced:"


class UseKind(enum.StrEnum):
    """How something depends on a token (``TokenUse`` in acl.proto), the most urgent first."""

    RENEWAL = "renewal"
    UNKNOWN = "unknown"
    REGISTRATION = "registration"


class TokenUse(Struct, frozen=True):
    """An instance or a session that depends on a token, or may do so."""

    kind: UseKind
    node: str
    service_id: str = ""
    session_id: str = ""


class TokenUses(Struct, frozen=True):
    """What depends on a token. ``omitted`` counts the uses that are not listed. ``is_replaced`` says that the token has a successor.
    ``related_tokens`` are the accessor IDs of its predecessor and its successor, as far as they are valid."""

    uses: tuple[TokenUse, ...]
    omitted: int
    is_replaced: bool
    related_tokens: tuple[str, ...]


class InstanceTokens(Struct, frozen=True):
    """The digests of the secrets with which an agent registers an instance, and of those without which one of its checks would fail."""

    service_id: str
    registered_with: tuple[bytes, ...]
    renewed_with: tuple[bytes, ...]


def sync_secret(old_secret: str, agent_secret: str) -> str:
    return f"{_SYNC_PREFIX}{old_secret.encode().hex()}:{agent_secret}"


def split_sync_secret(text: str) -> tuple[str, str] | None:
    """Returns the old secret and the agent's, or None if the text is no sync secret."""
    if not text.startswith(_SYNC_PREFIX):
        return None
    encoded, _, agent_secret = text.removeprefix(_SYNC_PREFIX).partition(":")
    try:
        return None if agent_secret.startswith(_SYNC_PREFIX) else (bytes.fromhex(encoded).decode(), agent_secret)
    except ValueError:
        return None


def uses_notice(nodes: Collection[str]) -> bytes:
    """Returns the payload of ``USES_NOTICE`` for these nodes. If they are too many for an event, it is empty, which means all nodes."""
    return b"" if len(nodes) > MAX_NOTICE_NODES else b"".join(notice_for(node)[:NODE_DIGEST_BYTES] for node in nodes)


def is_notified(node: str, payload: bytes) -> bool:
    """Whether this payload of ``USES_NOTICE`` is for the node."""
    return not payload or notice_for(node)[:NODE_DIGEST_BYTES] in payload
