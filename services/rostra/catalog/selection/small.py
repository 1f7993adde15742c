"""Serves reads that are small enough for one step: a key, a short list of keys, a service with few instances, a node, or a session.

The gateway in this process calls this module directly. Other processes reach it through ``GetKeys`` and the one-shot reads on Watch
streams. A result of None means that the read is too large, or that its token is unknown or lacks a permission. The caller must then use the
ordinary read, which handles these cases.
"""

from collections.abc import Sequence
from typing import Final

from rostra.catalog.serving.key_reads import get_key, list_few_keys
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.topic_types import topic_entries
from rostra.catalog.store.topic_walks import count_entries
from rostra.catalog.store.visibility import entry_as_seen, limited, sees_key, shows
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import FoundKey, FoundKeys, KeyPrefix
from rostra.common.model.keys import rule_prefix
from rostra.common.model.small_reads import Found, FoundEntries, ReadTarget
from rostra.common.model.topics import Topic, TopicKind

MAX_RESPONSE_BYTES: Final = 2 * 1024 * 1024
"""Maximum size of the values in one response, unless it has only one. A client that accepts only 4 MiB can then get every value that
fits."""
MAX_SHARED_BYTES: Final = 64 * 1024
"""Maximum size of one result. A larger value or list would delay the other clients that share the request."""
MAX_LISTED: Final = 64
"""Maximum number of keys in a short list, and of entries in a small service or node."""
MAX_SCANNED_KEYS: Final = 512
"""A response is complete when its lists have scanned this many keys, which takes about a millisecond."""
LIST_COST_IN_KEYS: Final = 8
"""Locating a list takes as long as scanning this many keys."""


class SmallReads:
    """Serves small reads directly from the catalog's state. Implements ``InProcessReads``."""

    def __init__(self, parts: CatalogParts) -> None:
        self._access = parts.access
        self._driver = parts.driver
        self._reads = FreshReads(parts)

    def fresh_now(self, consistency: Consistency) -> Contact | None:
        """Returns how fresh the state is, or None if a read with this consistency would have to wait."""
        return self._reads.contact_after_wait(consistency) if self._reads.is_fresh(consistency) else None

    def select(self, wanted: ReadTarget, secret: str) -> Found | None:
        """Reads a topic, a key or a prefix from the current state, with the permissions of the token ``secret``."""
        caller = self._access.caller_now(secret)
        if caller is None:
            return None
        return self.entries(wanted, caller) if isinstance(wanted, Topic) else self._keys(wanted, caller)

    async def find(
        self, wanted: Sequence[bytes | KeyPrefix], tokens: Sequence[str], consistency: Consistency, timeout_s: float | None
    ) -> FoundKeys:
        """Waits until the state is fresh enough, and reads each key or prefix with its own token. Stops early at a limit, so there may be
        fewer results than requests."""
        await self._reads.wait(consistency, timeout_s)
        total = scanned = 0
        results: list[FoundKey | None] = []
        for each, caller in zip(wanted, map(self._access.caller_now, tokens), strict=True):
            found = None if caller is None else self._keys(each, caller)
            total += 0 if found is None else _size(found)
            if total > MAX_RESPONSE_BYTES:
                break
            results.append(found)
            if isinstance(each, KeyPrefix):
                scanned += LIST_COST_IN_KEYS + (MAX_LISTED if found is None else len(found.listed))
                if scanned >= MAX_SCANNED_KEYS:
                    break
        return FoundKeys(results, self._reads.contact_after_wait(consistency))

    def entries(self, topic: Topic, caller: Caller) -> FoundEntries | None:
        """Returns the visible entries of a service, node, address or session, or None if there are too many."""
        state, name = self._driver.state, topic.name
        store = state.store
        is_node = topic.kind is TopicKind.NODE
        if (len(store.services_on(name)) + len(store.checks_on(name)) if is_node else count_entries(store, topic)) > MAX_LISTED:
            return None
        entries = shown = topic_entries(store, state.topics, topic)
        if self._access.is_on and limited(topic, caller).visible_set:
            shown = [entry_as_seen(entry, caller, store) for entry in entries if shows(topic, entry, caller, store)]
        hides = len(shown) < len(entries) and topic.kind is not TopicKind.SESSION  # a hidden session looks like an unknown one
        return FoundEntries(state.topics.of(topic), tuple(shown), hides=hides)

    def _keys(self, wanted: bytes | KeyPrefix, caller: Caller) -> FoundKey | None:
        state, is_open = self._driver.state, not self._access.is_on
        if isinstance(wanted, bytes):
            found = get_key(state, wanted) if is_open or sees_key(caller, wanted) else None
        else:
            found = list_few_keys(state, wanted, MAX_LISTED) if is_open or self._may_list_all(caller, wanted.prefix) else None
        return found if found is not None and _size(found) <= MAX_SHARED_BYTES else None

    def _may_list_all(self, caller: Caller, prefix: bytes) -> bool:
        """Whether the caller's rules permit listing every key with this prefix.

        Existing keys play no part in this. Otherwise, a response that the list is too long would reveal hidden keys.
        """
        level = Level.LIST if self._access.key_list_policy else Level.READ
        return caller.permissions[Resource.KEY].allows_all(rule_prefix(prefix), level)


def _size(found: FoundKey) -> int:
    if found.record is not None:
        return len(found.record.key) + len(found.record.value)
    return sum([len(record.key) + len(record.value) for record in found.listed])
