"""Builds the web console's list of locked keys, with the sessions that hold them."""

import math
from collections.abc import Callable

from msgspec import Struct

from rostra.catalog.console.window import row_limit
from rostra.catalog.store.store import Store, fold
from rostra.common.model.keys import KeyValue
from rostra.common.model.sessions import Session, SessionBehavior
from rostra.common.text.durations import parse_duration


class Lock(Struct, frozen=True):
    """A locked key. ``session`` is None if the caller may not see it."""

    record: KeyValue
    session: Session | None

    @property
    def ttl_ms(self) -> int:
        """The session's TTL, or 0 if it has none."""
        return math.ceil(parse_duration(self.session.ttl) * 1000) if self.session is not None and self.session.ttl else 0

    @property
    def deletes(self) -> bool:
        return self.session is not None and self.session.behavior is SessionBehavior.DELETE

    @property
    def text(self) -> str:
        """The lowercase text that a search is matched against."""
        words = () if self.session is None else (self.session.name, self.session.node)
        return "\0".join((self.record.key.decode(errors="replace"), *words)).lower()


class LockList:
    """One page of the list. Add the locked keys in sorted order. Raises ``BadRequest`` for an invalid limit."""

    def __init__(self, query: str, after: bytes, limit: int) -> None:
        self.rows: list[Lock] = []
        self.total = 0
        self.next = b""
        """The last key of this page if more follow, otherwise empty."""
        self._query = query.lower()
        self._after = after
        self._limit = row_limit(limit)

    def add(self, store: Store, key: bytes, sees_session: Callable[[Session], bool]) -> None:
        """Adds the key if it is still locked and matches."""
        record = store.keys.get(key)
        if record is None or not record.session:
            return
        session = store.sessions.get(fold(record.session))
        lock = Lock(record, session if session is not None and sees_session(session) else None)
        if self._query and self._query not in lock.text:
            return
        self.total += 1
        if key > self._after or not self._after:
            if len(self.rows) < self._limit:
                self.rows.append(lock)
            else:
                self.next = self.rows[-1].record.key
