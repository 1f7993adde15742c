"""Determines whether a response is incomplete because its request has no token.

Such a response gets the header ``NEEDS_TOKEN``. Watching clients hold it back if it is empty. A view ``hides`` if the token's permissions
have removed entries from it.
"""

import enum
from collections.abc import Sequence
from typing import Final

from rostra.common.access.caller import Caller, ReportingCaller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import ANONYMOUS_TOKEN
from rostra.common.model.keys import key_bytes, rule_prefix
from rostra.common.model.topics import Topic, TopicKind
from rostra.gateway.http.response import Header
from rostra.views.access.callers import EVERYBODY, TokenPermissions
from rostra.views.view import View

NEEDS_TOKEN: Final[Header] = (b"X-Rostra-Needs-Token", b"true")


class TokenNeed(enum.IntEnum):
    """The condition under which a read's response gets the header ``NEEDS_TOKEN``."""

    NEVER = 0
    IF_HIDDEN = 1
    """If its views have entries that the anonymous token may not read."""
    IF_EMPTY_OR_HIDDEN = 2
    """Also if its views are empty: the anonymous token may not read what would appear there."""


def token_need(permissions: TokenPermissions, topics: Sequence[Topic], *, has_filter: bool) -> TokenNeed:
    """Returns the condition for a read of these topics. A filter may select only what the anonymous token may read, so with a filter,
    hidden entries prove nothing."""
    if permissions is EVERYBODY:  # the catalog may enforce access control before this process knows it
        return TokenNeed.IF_HIDDEN
    if not is_anonymous(permissions.caller):
        return TokenNeed.NEVER
    if any(_lacks_permission(permissions.caller, topic) for topic in topics):
        return TokenNeed.IF_EMPTY_OR_HIDDEN
    return TokenNeed.NEVER if has_filter else TokenNeed.IF_HIDDEN


def token_need_headers(need: TokenNeed, views: Sequence[View]) -> tuple[Header, ...]:
    is_needed = need and any(view.hides or (need is TokenNeed.IF_EMPTY_OR_HIDDEN and not len(view)) for view in views)
    return (NEEDS_TOKEN,) if is_needed else ()


def needs_token_for_prefix(caller: Caller, prefix: bytes) -> bool:
    """Whether the request has no token, and may not read all keys with this prefix."""
    return is_anonymous(caller) and not caller.allows_all(Resource.KEY, Level.READ, rule_prefix(prefix))


def is_anonymous(caller: Caller) -> bool:
    """Whether access control is enforced, and neither the request nor the agent has given a token."""
    return caller.accessor_id == ANONYMOUS_TOKEN and not isinstance(caller, ReportingCaller)


def _lacks_permission(caller: Caller, topic: Topic) -> bool:
    match topic.kind:
        case TopicKind.SERVICE:
            return not (caller.allows(Resource.SERVICE, Level.READ, topic.name) and caller.allows_any(Resource.NODE, Level.READ))
        case TopicKind.SERVICES:
            return not caller.allows_any(Resource.SERVICE, Level.READ)
        case TopicKind.NODES | TopicKind.CHECKS:
            return not caller.allows_any(Resource.NODE, Level.READ)
        case TopicKind.KEYS:
            return needs_token_for_prefix(caller, key_bytes(topic.name))
        case _:
            return False
