"""Determines whether a response about keys or sessions may have been filtered by ACLs. Their views do not record that, so it is derived
from the token's rules."""

from collections.abc import Sequence

from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide, may_hide_keys
from rostra.common.access.levels import Resource
from rostra.common.model.keys import key_bytes
from rostra.common.model.topics import Topic, TopicKind, prefix_and_separator
from rostra.views.view import View


def restricted_topics(caller: Caller, topics: Sequence[Topic], node: str) -> tuple[bool, ...]:
    """Returns, for each topic, whether the caller's rules could hide some of its entries. Returns an empty tuple if that holds for no
    topic. ``node`` is the name as spelled in the request, because a topic has it only in lower case."""
    restricted = tuple([_is_restricted(caller, topic, node) for topic in topics])
    return restricted if any(restricted) else ()


def may_lack_entries(restricted: Sequence[bool], views: Sequence[View]) -> bool:
    """Whether the response may lack entries, given the result of ``restricted_topics``. A response shows the first view that has entries,
    or else the last one. A single session that was found is always complete."""
    if not restricted:
        return False
    for is_restricted, view in zip(restricted, views, strict=True):
        if len(view):
            return is_restricted and view.topic.kind is not TopicKind.SESSION
    return restricted[-1]


def _is_restricted(caller: Caller, topic: Topic, node: str) -> bool:
    match topic.kind:
        case TopicKind.KEYS | TopicKind.KEY_NAMES:
            return may_hide_keys(caller, key_bytes(prefix_and_separator(topic)[0]))
        case TopicKind.SESSIONS | TopicKind.SESSION:
            return may_hide(caller, Resource.SESSION)
        case TopicKind.NODE_SESSIONS:
            return may_hide(caller, Resource.SESSION, node)
        case _:
            return False
