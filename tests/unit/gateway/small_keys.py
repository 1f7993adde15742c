"""Keys and sessions of a small hub: the real state of the catalog in this process, without servers."""

from __future__ import annotations

import uuid
from collections.abc import AsyncGenerator, Sequence
from typing import Any

from msgspec.structs import replace

from rostra.catalog.serving.key_reads import get_keys, is_read_only, list_keys, read_transaction, read_transaction_in_parts
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_answers import FoundKey, FoundKeys, ListedKeys
from rostra.common.model.keys import KeyValue, Transaction, TransactionResult
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.errors import NoLeader, NoPath, NotFound


class SmallKeys:
    """``asked`` are the keys of each request. ``most`` is how many a request returns."""

    def __init__(self, hub: Any) -> None:
        self.hub = hub
        self.most = 1024
        self.asked: list[tuple[bytes, ...]] = []
        self.datacenters = {""}
        """Those that have these keys."""

    async def find(self, keys: Sequence[bytes], consistency: Consistency, datacenter: str = "") -> FoundKeys:
        self._check(consistency, datacenter)
        return self._get(keys)

    def _get(self, keys: Sequence[bytes]) -> FoundKeys:
        self.asked.append(tuple(keys))
        found = [FoundKey(each.record, each.index) for each in get_keys(self.hub.state, keys[: self.most])]
        return FoundKeys(found, self.hub.contact)

    async def list(
        self,
        prefix: bytes,
        consistency: Consistency,
        datacenter: str = "",
        *,
        names_only: bool = False,
        separator: bytes = b"",
        after: bytes = b"",
        limit: int = 0,
    ) -> ListedKeys:
        self._check(consistency, datacenter)
        found = list_keys(self.hub.state, prefix, names_only=names_only, separator=separator, after=after, limit=limit)

        async def parts() -> AsyncGenerator[Sequence[KeyValue], None]:
            for part in found.parts():
                yield part

        return ListedKeys(found.index, self.hub.contact, parts())

    async def transact(self, transaction: Transaction, consistency: Consistency, datacenter: str = "") -> tuple[int, TransactionResult]:
        self._check(consistency, datacenter)
        if is_read_only(transaction):
            return 0, read_transaction(self.hub.state, transaction)
        result = self.hub.apply_outcome(transaction).transaction
        assert result is not None
        return self.hub.state.applied_index, result

    async def read(self, transaction: Transaction, consistency: Consistency, datacenter: str = ""):
        self._check(consistency, datacenter)
        yield TransactionResult()
        for part in read_transaction_in_parts(self.hub.state, transaction):
            yield part

    def _check(self, consistency: Consistency, datacenter: str) -> None:
        if datacenter not in self.datacenters:
            raise NoPath
        if not self.hub.leader and consistency is not Consistency.STALE:
            raise NoLeader


class SmallSessions:
    """Sessions do not end by themselves."""

    def __init__(self, hub: Any) -> None:
        self.hub = hub

    async def create(self, session: Session, datacenter: str = "") -> tuple[str, int]:
        self._check(datacenter)
        session = replace(session, id=str(uuid.uuid4()))
        self.hub.apply(CreateSession(session))
        return session.id, self.hub.state.applied_index

    async def destroy(self, session_id: str, datacenter: str = "") -> None:
        self._check(datacenter)
        self.hub.apply(DestroySession(session_id))

    async def renew(self, session_id: str, datacenter: str = "") -> tuple[Session, float | None]:
        self._check(datacenter)
        session = self.hub.state.store.sessions.get(session_id)
        if session is None:
            raise NotFound(session_id)
        return session, 20.0 if session.ttl else None

    def _check(self, datacenter: str) -> None:
        if datacenter:
            raise NoPath
        if not self.hub.leader:
            raise NoLeader
