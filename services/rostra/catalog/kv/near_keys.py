"""Keys for the roles of this process, by a call. Messages to the servicer would take longer than the read."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rostra.catalog.serving.key_reads import get_keys
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import CONFIRMED
from rostra.catalog.store.visibility import sees_key
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_answers import FoundKeys
from rostra.common.rpc.caller import TOKEN

MAX_BYTES: Final = 2 * 1024 * 1024
"""Most bytes of values in one answer; one value may come on top."""


class NearKeys:
    """Implements ``NearKeyReader``, for the token of the present task."""

    def __init__(self, parts: CatalogParts) -> None:
        self._access = parts.access
        self._driver = parts.driver
        self._reads = parts.reads

    def index_now(self, consistency: Consistency) -> int:
        """The log index of the state, if a read of this consistency may use it now; else 0. The token must be known."""
        if consistency is Consistency.STALE or not self._driver.cluster_id:
            return 0
        if self._access.is_on and self._access.caller_now(TOKEN.get()) is None:
            return 0
        return self._driver.state.applied_index if self._reads.fresh_index_now(consistency) else 0

    def get_at_once(self, keys: Sequence[bytes], consistency: Consistency) -> FoundKeys | None:
        """The first of the keys, as many as do not take long. None if another server has to be asked, or if the token may not read one of
        them: the servicer says so."""
        index = self.index_now(consistency)
        if not index:
            return None
        if self._access.is_on:
            caller = self._access.caller_now(TOKEN.get())
            if caller is None or not all(sees_key(caller, key) for key in keys):
                return None
        found, size = [], 0
        for each in get_keys(self._driver.state, keys):
            found.append(each)
            size += 0 if each.record is None else len(each.record.value)
            if size > MAX_BYTES:
                break
        return FoundKeys(found, CONFIRMED, index)
