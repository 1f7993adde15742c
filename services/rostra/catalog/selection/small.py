"""Keys and short lists for several clients at once, each with its own token. None of them may fail or hold up the others."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rostra.catalog.serving.key_reads import few_keys, get_key
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.visibility import sees_key
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_answers import FoundKey, FoundKeys, KeyPrefix
from rostra.common.model.keys import rule_prefix

MAX_ANSWER_BYTES: Final = 2 * 1024 * 1024
"""Most bytes of values in one answer, unless it has only one. So a client that takes only 4 MiB gets all values that it can take."""
MAX_SHARED_BYTES: Final = 64 * 1024
"""A larger value or list would hold up the other clients."""
MAX_LISTED: Final = 64
"""Most keys of a short list."""
MAX_LOOKED_AT: Final = 512
"""An answer ends when its lists have looked at so many keys, which takes about a millisecond."""
LIST_AS_KEYS: Final = 8
"""Finding a list takes as long as looking at so many keys."""


class SmallReads:
    """Answers ``GetKeys`` with tokens, and implements ``NearKeys`` for the gateway of this process."""

    def __init__(self, parts: CatalogParts) -> None:
        self._access = parts.access
        self._driver = parts.driver
        self._reads = FreshReads(parts)

    async def find(
        self, wanted: Sequence[bytes | KeyPrefix], tokens: Sequence[str], consistency: Consistency, timeout_s: float | None
    ) -> FoundKeys:
        await self._reads.wait(consistency, timeout_s)
        state, total, looked_at = self._driver.state, 0, 0
        results: list[FoundKey | None] = []
        for each, caller in zip(wanted, map(self._access.caller_now, tokens), strict=True):
            found: FoundKey | None = None
            size = 0
            if isinstance(each, bytes):
                if caller is not None and sees_key(caller, each):
                    found = get_key(state, each)
                    size = 0 if found.record is None else len(each) + len(found.record.value)
            elif caller is not None and self._lists_all(caller, each.prefix):
                found = few_keys(state, each, MAX_LISTED)
                looked_at += LIST_AS_KEYS + (MAX_LISTED if found is None else len(found.listed))
                size = 0 if found is None else sum([len(record.key) + len(record.value) for record in found.listed])
            if size > MAX_SHARED_BYTES:
                found, size = None, 0
            total += size
            if total > MAX_ANSWER_BYTES:
                break
            results.append(found)
            if looked_at >= MAX_LOOKED_AT:
                break
        return FoundKeys(results, self._reads.contact_after_wait(consistency))

    def _lists_all(self, caller: Caller, prefix: bytes) -> bool:
        """Only the rules decide. Otherwise the answer that a list is long would tell of hidden keys."""
        level = Level.LIST if self._access.key_list_policy else Level.READ
        return caller.permissions[Resource.KEY].allows_all(rule_prefix(prefix), level)
