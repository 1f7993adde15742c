"""Sessions, which hold locks on keys (https://developer.hashicorp.com/consul/api-docs/session)."""

import enum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.text.durations import parse_duration

DEFAULT_LOCK_DELAY_NS: Final = 15 * 10**9


class SessionBehavior(enum.Enum):
    """What happens to the locked keys when a session is invalidated. The value is Consul's word."""

    RELEASE = "release"
    DELETE = "delete"


class Session(Struct, frozen=True, gc=False):
    """A session on ``node``. It is invalidated when a check in ``node_checks`` or ``service_checks`` becomes critical or is removed.
    ``ttl`` is the text that the client wrote. ``checks`` has the IDs from the old field of Consul's API; see ``with_bound_checks``."""

    id: str
    node: str
    name: str = ""
    lock_delay_ns: int = DEFAULT_LOCK_DELAY_NS
    behavior: SessionBehavior = SessionBehavior.RELEASE
    ttl: str = ""
    node_checks: tuple[str, ...] = ()
    service_checks: tuple[str, ...] = ()
    checks: tuple[str, ...] = ()
    create_index: int = 0
    modify_index: int = 0
    owns_node: bool = False
    """Whether the session was created together with its node, whose ID it shares. The node is removed when the session is invalidated, and
    such a session expires exactly after its TTL."""


class CreateSession(Struct, frozen=True):
    """Creates a session. The catalog that proposes the command has chosen the ID."""

    session: Session


class DestroySession(Struct, frozen=True):
    """Destroys a session. An unknown one is ignored."""

    id: str


def on_node(session: Session, node: str) -> Session:
    """Returns the session bound to a node and to its gossip health, as is the default for a session that names no node."""
    return replace(session, node=node, node_checks=tuple(dict.fromkeys((SERF_HEALTH, *session.node_checks))))


def with_bound_checks(session: Session) -> Session:
    """Returns the session with its ``checks`` added to the ``node_checks``. The state machine stores ``checks``, but does not act on
    them."""
    bound = {*session.node_checks, *session.service_checks}
    return replace(session, node_checks=(*session.node_checks, *(check for check in session.checks if check not in bound)))


def has_ttl(session: Session) -> bool:
    try:
        return parse_duration(session.ttl or "0") > 0
    except ValueError:  # a backup can contain any text
        return False
